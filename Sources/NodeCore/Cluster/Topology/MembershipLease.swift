package import GrepvineDistCore
import GrepvineGossip

/// The time for which a disposable member knows that its partitions have not been reset (rule M7).
///
/// Two owners in the minority of a network partition still form a quorum. They must stop counting
/// towards it before the majority removes them and gives the partition to other members. The lease
/// holds while every majority of the council has a member that has granted it recently.
package struct MembershipLease {
    /// Whether the node holds the lease, or needs none.
    package var isHeld: Bool { if case .held = state { true } else { false } }
    private var state = State.held
    /// When this node sent the latest request that received each grant.
    private var renewedAt: [Grant: Instant] = [:]

    private enum State {
        case held
        case suspended(LeaseGap)
        /// The next lease begins as soon as the node has dropped its records.
        case dropping
    }

    /// A change of the lease that the other components must follow.
    package enum Change {
        case expired
        /// The member continues as after a pause.
        case resumed
        /// The member may have been removed, and must continue as after a restart.
        case replaced
    }

    /// A voter's extension of the lease.
    package struct Grant: Hashable {
        let voter: NodeID
        let bootEpoch: UInt64
        /// The council of a proposal that the voter has accepted; empty without one. That council
        /// may be in office already, so the grant counts only beside grants of its members.
        var nextCouncil: [NodeID] = []
    }

    /// The length of the members' leases, which is the removal delay; nil if they have none.
    package static func length(_ context: NodeContext) -> Duration? {
        let settings = context.configuration.rebalance
        guard settings.autoRemoveQuorum == .majority, context.limits.eviction == .s3fifo,
            context.gossip.metadata.isDiskless, let members = context.topology?.members
        else { return nil }
        // The nodes of one process are paused together, and no network separates them.
        let isOneProcess = members.allSatisfy {
            !$0.process.isEmpty && $0.process == context.configuration.process
        }
        if context.knowsMemberWithDisk || isOneProcess { return nil }
        return settings.autoRemoveAfter.duration(isDisposable: true)
    }

    mutating func renew(_ grant: Grant, requestedAt: Instant) {
        let latest = max(renewedAt[grant] ?? requestedAt, requestedAt)
        renewedAt = renewedAt.filter { earlier, _ in
            earlier.voter != grant.voter
                || earlier.bootEpoch == grant.bootEpoch
                    && (grant.nextCouncil.isEmpty || earlier.nextCouncil.isEmpty)
        }
        renewedAt[grant] = latest
    }

    /// Applies a topology. A new member has had no time to ask or to be asked, so its admission
    /// counts as a grant in both directions. A restart does not.
    package mutating func adopt(_ new: Topology, after old: Topology?, _ context: NodeContext) {
        renewedAt = renewedAt.filter { new.member($0.key.voter) != nil }
        if old == nil ? new.member(context.id)?.bootEpoch == context.bootEpoch : isHeld {
            for member in new.members where old?.member(member.id) == nil {
                let admission = Grant(voter: member.id, bootEpoch: member.bootEpoch)
                renew(admission, requestedAt: context.now.instant)
            }
        }
        guard let old else {
            guard let length = missingLength(context) else { return }
            state = .suspended(LeaseGap(length: length, boots: [:], council: new.council))
            return
        }
        if case .suspended(var gap) = state {
            gap.adopt(new, after: old)
            state = .suspended(gap)
        }
        update(context)
    }

    /// Must be called periodically, and after a pause of the process.
    package mutating func update(_ context: NodeContext) {
        guard let topology = context.topology else { return }
        switch state {
        case .held:
            guard let length = missingLength(context) else { return }
            var boots = [context.id: context.bootEpoch]
            for grant in renewedAt.keys where grant.voter != context.id {
                boots[grant.voter] = grant.bootEpoch
            }
            state = .suspended(LeaseGap(length: length, boots: boots, council: topology.council))
            context.log(.warning, "membership-expired")
            context.emit(.leaseChanged(.expired))
        case .suspended(var gap):
            let verdict = verdict(on: &gap, in: topology, context)
            guard verdict != .wait else {
                state = .suspended(gap)
                return
            }
            let keeps = verdict == .keep
            state = keeps ? .held : .dropping
            context.log(
                keeps || gap.boots.isEmpty ? .info : .warning, "membership-renewed",
                ["keeps_records": .flag(keeps)])
            context.emit(.leaseChanged(keeps ? .resumed : .replaced))
        case .dropping: break
        }
    }

    /// Begins the lease that `Change.replaced` has announced, once the records are gone.
    mutating func finishDropping() {
        guard case .dropping = state else {
            invariantFailure(rule: "M7", "a member drops its records without a new lease")
        }
        state = .held
    }

    private func verdict(
        on gap: inout LeaseGap, in topology: Topology, _ context: NodeContext
    ) -> LeaseGap.Verdict {
        guard missingLength(context) == nil else {
            gap.cancelWait()
            return .wait
        }
        if context.configuration.plantedBugs.contains(.renewedLease) { return .keep }
        let running = grants(within: Self.length(context) ?? gap.length, context)
        let restarted = renewedAt.keys.filter { $0.voter != context.id && !gap.trusts($0) }
            .map(\.voter)
        return gap.verdict(
            trusting: Self.valid(running.filter(gap.trusts)).map(\.voter),
            isLost: { restarted.contains($0) || topology.member($0) == nil },
            at: context.now.instant)
    }

    /// The length of the lease that this node needs and lacks; nil if it has one or needs none.
    private func missingLength(_ context: NodeContext) -> Duration? {
        guard let length = Self.length(context), let topology = context.topology,
            topology.member(context.id) != nil
        else { return nil }
        let council = topology.council
        // In a small cluster, the majority has a quorum of every partition's owners.
        let owners = topology.ownersPerPartition
        let mayHaveBeenRemoved =
            Self.canDecide(council, without: Self.valid(grants(within: length, context)))
            && topology.members.count - GrepvineConsistency.quorum.required(of: council.count)
                > owners - GrepvineConsistency.quorum.required(of: owners)
        return mayHaveBeenRemoved ? length : nil
    }

    /// The grants that are still running, including this node's own.
    private func grants(within length: Duration, _ context: NodeContext) -> [Grant] {
        var grants = renewedAt.compactMap { grant, time in
            grant.voter != context.id && context.now.instant < time + length ? grant : nil
        }
        if let own = context.votes?.grant(to: context.id, context) { grants.append(own) }
        return grants
    }

    /// Leaves out the grants whose next council can decide without the others.
    private static func valid(_ grants: [Grant]) -> [Grant] {
        grants.filter { !canDecide($0.nextCouncil, without: grants) }
    }

    /// Whether the members of a council that have made none of these grants are a majority.
    private static func canDecide(_ council: [NodeID], without grants: [Grant]) -> Bool {
        council.count { member in !grants.contains { $0.voter == member } }
            >= GrepvineConsistency.quorum.required(of: council.count)
    }
}

/// The membership leases that this node has granted as a voter of the `TopologyRegister`. It
/// accepts an automatic removal only after its grants to those members have run out (rule M7).
struct LeaseGrants {
    /// The latest grant to each member. Its admission counts as one, and so does the start of this
    /// node, whose previous boot may have made one.
    private var grantedAt: [NodeID: Instant] = [:]
    /// Until when a member gets no grant, because a proposal waits to remove it.
    private var withheldUntil: [NodeID: Instant] = [:]

    /// The time that a member may need to notice the end of its lease.
    private static let margin = Duration.seconds(1)

    mutating func adopt(_ topology: Topology, now: Instant) {
        grantedAt = grantedAt.filter { topology.member($0.key) != nil }
        for member in topology.members where grantedAt[member.id] == nil {
            grantedAt[member.id] = now
        }
        withheldUntil = [:]
    }

    /// Extends a member's lease, unless this node has forgotten its votes, has voted to remove the
    /// member, or is about to. A member that accepts no connection would never get the grant.
    mutating func grant(to member: NodeID, _ context: NodeContext) -> MembershipLease.Grant? {
        if context.configuration.plantedBugs.contains(.renewedLease) {
            return MembershipLease.Grant(voter: context.id, bootEpoch: context.bootEpoch)
        }
        guard let grant = context.votes?.grant(to: member, context),
            context.topology?.member(member) != nil, context.unconnectableSince(member) == nil,
            withheldUntil[member] ?? .start <= context.now.instant
        else { return nil }
        grantedAt[member] = context.now.instant
        return grant
    }

    /// Stops granting leases to the members that a proposal removes, and returns whether the
    /// earlier grants have run out. A member that leaves has given up its partitions already.
    mutating func revoke(outside next: Topology, _ context: NodeContext) -> Bool {
        guard let length = MembershipLease.length(context), let topology = context.topology else {
            return true
        }
        let now = context.now.instant
        let removed = topology.members.map(\.id).filter {
            next.member($0) == nil && !topology.partitions(ownedBy: $0).isEmpty
        }
        for member in removed { withheldUntil[member] = now + context.timeouts.operation * 2 }
        return removed.allSatisfy {
            $0 != context.id && (grantedAt[$0] ?? now) + length + Self.margin <= now
        }
    }

    /// Checks a proposal that this voter accepts against the leases that it has granted.
    func assertExpired(outside next: Topology, _ context: NodeContext) {
        guard let length = MembershipLease.length(context) else { return }
        for (member, time) in grantedAt where next.member(member) == nil {
            invariant(
                time + length <= context.now.instant
                    || context.topology?.partitions(ownedBy: member).isEmpty != false, rule: "M7",
                "a voter accepts the removal of \(member), which still holds its lease")
        }
    }
}

extension RegisterVotes {
    /// The grant that these votes allow; nil if they include a proposal that removes the member.
    fileprivate func grant(to member: NodeID, _ context: NodeContext) -> MembershipLease.Grant? {
        let next = accepted?.topology
        if let next, next.member(member) == nil { return nil }
        return MembershipLease.Grant(
            voter: context.id, bootEpoch: context.bootEpoch, nextCouncil: next?.council ?? [])
    }
}

extension NodeContext {
    /// Whether the cluster is a cache that may lose any key (docs/design/topology.md).
    package var areMembersDisposable: Bool {
        limits.eviction == .s3fifo
            && topology?.members.allSatisfy { gossip.member($0.id)?.metadata.isDiskless == true }
                == true
    }

    /// Like `areMembersDisposable`, but also true while gossip has yet to describe another member.
    var mayMembersBeDisposable: Bool {
        limits.eviction == .s3fifo && gossip.metadata.isDiskless && !knowsMemberWithDisk
    }

    /// Whether gossip has shown that a member has a data directory. A node that has just started
    /// has not heard of every member yet.
    package var knowsMemberWithDisk: Bool {
        (topology?.members ?? []).contains { member in
            guard let known = gossip.member(member.id) else { return false }
            return known.metadataVersion > 0 && !known.metadata.isDiskless
        }
    }
}
