package import GrepvineDistCore
import GrepvineGossip

/// The time for which a disposable member knows that its partitions have not been reset (rule M7).
///
/// Two owners in the minority of a network partition still form a quorum. They must stop counting
/// towards it before the majority removes them and gives the partition to other members. The lease
/// holds while every majority of the council has a member that has granted it recently.
package struct MembershipLease {
    /// Whether the node holds the lease, or needs none.
    package private(set) var isHeld = true
    /// When this node sent the latest request that each member has granted.
    private var renewedAt: [NodeID: Instant] = [:]

    /// The length of the members' leases, which is the removal delay; nil if they have none.
    package static func length(_ context: borrowing NodeContext) -> Duration? {
        let settings = context.configuration.rebalance
        guard settings.autoRemoveQuorum == .majority, context.limits.eviction == .s3fifo,
            context.gossip.metadata.isDiskless, let members = context.topology?.members
        else { return nil }
        // A node that has just started has not heard of every member yet.
        let hasDisk = members.contains { member in
            context.gossip.member(member.id).map {
                $0.metadataVersion > 0 && !$0.metadata.isDiskless
            } ?? false
        }
        // The nodes of one process are paused together, and no network separates them.
        let isOneProcess = members.allSatisfy {
            !$0.process.isEmpty && $0.process == context.configuration.process
        }
        if hasDisk || isOneProcess { return nil }
        return settings.autoRemoveAfter.duration(isDisposable: true)
    }

    mutating func renew(by member: NodeID, requestedAt: Instant) {
        renewedAt[member] = max(renewedAt[member] ?? requestedAt, requestedAt)
    }

    /// Applies a topology. A new member has had no time to ask or to be asked, so its admission
    /// counts as a grant in both directions. A restart does not.
    package mutating func adopt(
        _ new: Topology, after old: Topology?, _ context: inout NodeContext
    ) {
        renewedAt = renewedAt.filter { new.member($0.key) != nil }
        if old == nil ? new.member(context.id)?.bootEpoch == context.bootEpoch : isHeld {
            for member in new.members where old?.member(member.id) == nil {
                renew(by: member.id, requestedAt: context.now.instant)
            }
        }
        if old == nil { isHeld = !mayHaveBeenRemoved(context) } else { update(&context) }
    }

    /// Must be called periodically, and after a pause of the process.
    package mutating func update(_ context: inout NodeContext) {
        guard context.topology != nil, isHeld == mayHaveBeenRemoved(context) else { return }
        isHeld.toggle()
        context.log(isHeld ? .info : .warning, isHeld ? "membership-renewed" : "membership-expired")
        context.events.append(.leaseChanged)
    }

    private func mayHaveBeenRemoved(_ context: borrowing NodeContext) -> Bool {
        guard let length = Self.length(context), let topology = context.topology,
            topology.member(context.id) != nil
        else { return false }
        let (council, now) = (topology.council, context.now.instant)
        let majority = Consistency.quorum.required(of: council.count)
        let granting = council.count { member in
            guard member != context.id else { return context.votes?.keeps(member) == true }
            return renewedAt[member].map { now < $0 + length } ?? false
        }
        // In a small cluster, the majority has a quorum of every partition's owners.
        let owners = topology.ownersPerPartition
        return council.count - granting >= majority
            && topology.members.count - majority > owners - Consistency.quorum.required(of: owners)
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

    /// Returns whether this node extends the member's lease. It cannot if it has forgotten its
    /// votes, or if it has voted for a topology in which others would decide on the member.
    mutating func grant(to member: NodeID, _ context: borrowing NodeContext) -> Bool {
        if context.configuration.plantedBugs.contains(.renewedLease) { return true }
        guard let votes = context.votes, votes.keeps(member), let topology = context.topology,
            topology.member(member) != nil, withheldUntil[member] ?? .start <= context.now.instant,
            votes.accepted.map({ Set($0.topology.council) == Set(topology.council) }) ?? true
        else { return false }
        grantedAt[member] = context.now.instant
        return true
    }

    /// Stops granting leases to the members that a proposal removes, and returns whether the
    /// earlier grants have run out. A member that leaves has given up its partitions already.
    mutating func revoke(outside next: Topology, _ context: borrowing NodeContext) -> Bool {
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
}

extension RegisterVotes {
    /// Whether these votes include no proposal that removes the member.
    fileprivate func keeps(_ member: NodeID) -> Bool {
        accepted.map { $0.topology.member(member) != nil } ?? true
    }
}

extension NodeContext {
    /// Whether the cluster is a cache that may lose any key (docs/design/topology.md).
    package var areMembersDisposable: Bool {
        limits.eviction == .s3fifo
            && topology?.members.allSatisfy { gossip.member($0.id)?.metadata.isDiskless == true }
                == true
    }
}
