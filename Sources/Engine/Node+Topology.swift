import GrepvineDistCore
import GrepvineGossip
import GrepvineStorage

/// Takes what `Formation` has decided to the other parts.
extension Node {
    /// With a stored topology the node comes back as itself; without seeds it forms a cluster of
    /// one; otherwise it looks for others.
    mutating func start(with stored: Topology?) {
        if let topology = stored ?? formation.formAlone(&ground) { adopt(topology) }
        if ground.topology == nil { ground.deadlines.add(.formation, due: ground.now.instant) }
        formation.updateMetadata(&ground)
        gossiped { $0.start(now: $1, into: &$2) }
        ground.persist()
    }

    /// Replaces the topology if the new one is a later one of the same cluster.
    mutating func adopt(_ new: Topology) {
        guard formation.accepts(new, &ground) else { return }
        writes.resumeAll(&ground)
        reads.resumeAll(&ground)
        formation.adopt(new, &ground)
        recovery.adopt(new, &ground)
        formation.updateMetadata(&ground)
        for peer in ground.peers.all where peer.isLinked {
            ground.sendTopology(to: peer.id)
            repair.start(with: peer.id, &ground)
        }
    }

    /// Forms a cluster, or asks a member that knows a newer topology for it.
    mutating func seekTopology() {
        if let formed = formation.considerForming(&ground) { adopt(formed) }
        formation.followTopology(&ground)
    }

    /// While there is no topology, looks again every retry interval.
    mutating func formationDue() {
        guard ground.topology == nil else { return }
        seekTopology()
        if let state = formation.considerSucceeding(&ground) { return restart(as: state) }
        formation.sayWaiting(&ground)
        ground.deadlines.add(.formation, due: ground.now.instant + ground.timeouts.retry)
    }

    /// Begins anew under another member's id, with an empty store.
    private mutating func restart(as state: PersistentState) {
        // The id that nobody needs any more says goodbye, and connections made under it end.
        gossiped { $0.leave(now: $1, into: &$2) }
        ground.effects.append(.peers([]))
        var configuration = configuration
        configuration.keyring = keyring.ring
        let earlier = (ground.effects, ground.metrics, gossipGuard)
        ground.store.removeAll()
        let (freed, next) = (ground.store.takeFreed(), ground.store.nextSerial)
        self = Node(
            configuration: configuration, state: state, seed: formation.generator.next(),
            now: ground.now, keeper: ground.store.keeper)
        ground.store.succeed(freed: freed, next: next)
        ground.effects = earlier.0 + ground.effects
        (ground.metrics, gossipGuard) = (earlier.1, earlier.2)
    }
}
