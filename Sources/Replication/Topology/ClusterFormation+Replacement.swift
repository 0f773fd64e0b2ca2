import GrepvineDistCore
import GrepvineGossip

/// Member replacement. A node that finds a cluster formed without it replaces a dead member: the
/// one named by `--replace`, or else the one with the same name (rule S1).
///
/// The node takes over the member's ID with a higher boot epoch and an empty store. It recovers
/// from the other owners before it counts towards a quorum (rule R5), and messages from the
/// previous boot are rejected.
extension ClusterFormation {
    /// Records the topology of a cluster that this node is not a member of.
    mutating func observeCluster(_ cluster: Topology, _ context: inout NodeContext) {
        guard context.topology == nil else { return }
        foreignTopology = cluster
        // Probe the members that gossip has not heard from, so that a live one is not mistaken for
        // dead.
        context.gossip.restoreMembers(
            cluster.members.map(Self.placeholderUpdate), now: context.now.instant)
    }

    /// The member that this node would replace, whether it is dead or alive.
    func replacementTarget(_ context: borrowing NodeContext) -> Member? {
        guard let members = foreignTopology?.members else { return nil }
        for name in [context.configuration.replaces, context.configuration.name].compactMap(\.self)
        {
            // Prefer the gossiped name: a member that was replaced before may have a different name
            // than the topology records.
            let found =
                members.first { context.gossip.member($0.id)?.name == name }
                ?? members.first { $0.name == name }
            if let found { return found }
        }
        return nil
    }

    /// The member that this node would replace, once it has been dead or departed for two gossip
    /// probe intervals; nil until then.
    private func replaceableMember(_ context: borrowing NodeContext) -> Member? {
        let now = context.now.instant
        guard let member = replacementTarget(context), let seen = context.gossip.member(member.id)
        else {
            return nil
        }
        // A member at this node's own address cannot still be running.
        guard seen.address != context.configuration.address else { return member }
        let isGone = seen.liveness == .dead || seen.liveness == .left
        return isGone && seen.since + context.configuration.gossip.probeInterval * 2 <= now
            ? member : nil
    }

    /// The state with which this node must restart to replace a dead member; nil if no member can
    /// be replaced yet.
    package func replacementState(_ context: inout NodeContext) -> PersistedNodeState? {
        guard let member = replaceableMember(context) else { return nil }
        let known = max(member.bootEpoch, context.gossip.member(member.id)?.bootEpoch ?? 0)
        let started = UInt64(max(1, context.now.wall.milliseconds))
        context.log(
            .warning, "member-replaced",
            [
                "member": .text(context.gossip.member(member.id)?.name ?? member.name),
                "id": .of(member.id),
                "address": .of(context.gossip.member(member.id)?.address ?? member.address),
                "by": .text(context.configuration.name),
            ])
        return PersistedNodeState(
            id: member.id, bootEpoch: max(started, known + 1), topology: foreignTopology)
    }
}
