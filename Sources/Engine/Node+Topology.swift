import GrepvineDistCore
import GrepvineGossip
import GrepvineStorage

/// Takes what `Formation` has decided to the other parts.
extension Node {
    /// With a stored topology the node comes back as itself; without seeds it forms a cluster of
    /// one; otherwise it looks for others.
    mutating func start(with stored: Topology?) {
        if let topology = stored ?? formation.formAlone(&context) { adopt(topology) }
        if context.topology == nil { context.timers.add(.formation, due: context.now.instant) }
        formation.updateMetadata(&context, replica)
        gossiped { $0.start(now: $1, into: &$2) }
        context.persist()
    }

    /// Replaces the topology if the new one is a later one of the same cluster.
    mutating func adopt(_ new: Topology) {
        guard formation.accepts(new, &context) else { return }
        writes.resumeAll(&context)
        reads.resumeAll(&context, &replica)
        formation.adopt(new, &context, &replica)
        recovery.adopt(new, &context, &replica)
        formation.updateMetadata(&context, replica)
        for peer in context.peers.all where peer.isLinked {
            context.sendTopology(to: peer.id)
            repair.start(with: peer.id, &context)
        }
    }

    /// Forms a cluster, or asks a member that knows a newer topology for it.
    mutating func seekTopology() {
        if let formed = formation.considerForming(&context, replica) { adopt(formed) }
        formation.followTopology(&context)
    }

    /// While there is no topology, looks again every retry interval.
    mutating func formationDue() {
        guard context.topology == nil else { return }
        seekTopology()
        if let state = formation.considerSucceeding(&context) { return restart(as: state) }
        formation.sayWaiting(&context)
        context.timers.add(.formation, due: context.now.instant + context.timeouts.retry)
    }

    /// Begins anew under another member's id, with an empty store.
    private mutating func restart(as state: PersistentState) {
        // The id that nobody needs any more says goodbye, and connections made under it end.
        gossiped { $0.leave(now: $1, into: &$2) }
        context.effects.append(.peers([]))
        var configuration = configuration
        configuration.keyring = keyring.ring
        let earlier = (context.effects, context.metrics, gossipGuard)
        let retired = replica.retire()
        self = Node(
            configuration: configuration, state: state, seed: formation.generator.next(),
            now: context.now, keeper: replica.store.keeper)
        replica.succeed(retired)
        context.effects = earlier.0 + context.effects
        (context.metrics, gossipGuard) = (earlier.1, earlier.2)
    }
}
