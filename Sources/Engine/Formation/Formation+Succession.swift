import GrepvineDistCore
import GrepvineGossip

/// A node that comes to a cluster which was formed without it. It takes the place of a dead member:
/// of the one that its operator names, or else of the one that had its name (S1).
///
/// The place is the member's id. Under it the node begins a later life with an empty memory, so the
/// other owners fill it before it votes (R5), and whatever an earlier life still says is refused.
extension Formation {
    /// Looks at the members of a cluster that this node does not belong to.
    mutating func meet(_ cluster: Topology, _ context: inout NodeContext) {
        guard context.topology == nil else { return }
        foreign = cluster
        // Those of whom nobody has heard lately are looked for, or one might be taken for dead.
        context.gossip.remember(cluster.members.map(Self.unheard), now: context.now.instant)
    }

    /// The member whose place this node is to have, dead or alive.
    func namesake(_ context: borrowing NodeContext) -> Member? {
        guard let members = foreign?.members else { return nil }
        for name in [context.configuration.replaces, context.configuration.name].compactMap(\.self)
        {
            // Who replaced another one before has a name of its own since.
            let found =
                members.first { context.gossip.member($0.id)?.name == name }
                ?? members.first { $0.name == name }
            if let found { return found }
        }
        return nil
    }

    /// The member whose place is free.
    private func predecessor(_ context: borrowing NodeContext) -> Member? {
        let now = context.now.instant
        guard let member = namesake(context), let seen = context.gossip.member(member.id) else {
            return nil
        }
        // Where this node listens nobody else does.
        guard seen.address != context.configuration.address else { return member }
        let isGone = seen.liveness == .dead || seen.liveness == .left
        return isGone && seen.since + context.configuration.gossip.probeInterval * 2 <= now
            ? member : nil
    }

    /// The state with which this node is to begin anew in a dead member's place; nil while no
    /// place is free.
    func considerSucceeding(_ context: inout NodeContext) -> PersistentState? {
        guard let member = predecessor(context) else { return nil }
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
        return PersistentState(id: member.id, bootEpoch: max(started, known + 1), topology: foreign)
    }
}
