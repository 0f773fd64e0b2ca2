import GrepvineDistCore
import GrepvineGossip
import GrepvineStorage

/// Applies the decisions of `ClusterFormation` to the other components.
extension Node {
    /// Starts the node. It adopts the stored topology if there is one, forms a single-node cluster
    /// if it has no seeds, and otherwise looks for other nodes.
    mutating func start(with stored: Topology?) {
        if let topology = stored ?? formation.formAlone(&context) { adopt(topology) }
        if context.topology == nil { context.timers.add(.formation, due: context.now.instant) }
        formation.updateMetadata(&context, replica)
        stepGossip { $0.start(now: $1, into: &$2) }
        context.persist()
    }

    /// Adopts `new` if it is a newer topology of this node's cluster.
    mutating func adopt(_ new: Topology) {
        guard formation.accepts(new, &context) else { return }
        writes.fallBackAll(&context)
        reads.fallBackAll(&context, &replica)
        formation.adopt(new, &context, &replica)
        recovery.adopt(new, &context, &replica)
        formation.updateMetadata(&context, replica)
        reporter.broadcastIfChanged(&context, replica)
        for peer in context.peers.all where peer.isConnected {
            context.sendTopology(to: peer.id)
            antiEntropy.start(with: peer.id, &context)
        }
    }

    /// Forms a cluster if possible, and requests the topology from members that have a newer one.
    mutating func seekTopology() {
        if let formed = formation.formIfReady(&context, replica) { adopt(formed) }
        formation.pullNewerTopology(&context)
    }

    /// Retries cluster formation every retry interval until the node has a topology.
    mutating func onFormationTimer() {
        guard context.topology == nil else { return }
        seekTopology()
        if let state = formation.replacementState(&context) { return restart(as: state) }
        formation.logStatusIfDue(&context)
        context.timers.add(.formation, due: context.now.instant + context.timeouts.retry)
    }

    /// Restarts the node with an empty store, under the ID of the member that it replaces.
    private mutating func restart(as state: PersistedNodeState) {
        // Announce that the old ID leaves, and close the connections made under it.
        stepGossip { $0.leave(now: $1, into: &$2) }
        context.effects.append(.peers([]))
        var configuration = configuration
        configuration.keyring = keyring.ring
        let previous = (context.effects, context.metrics, gossipFilter)
        let retired = replica.retire()
        self = Node(
            configuration: configuration, state: state, seed: formation.generator.next(),
            now: context.now, segmentLog: replica.store.segmentLog)
        replica.inheritFiles(retired)
        context.effects = previous.0 + context.effects
        (context.metrics, gossipFilter) = (previous.1, previous.2)
    }
}
