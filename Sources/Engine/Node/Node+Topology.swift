import GrepvineDistCore
import GrepvineGossip
import GrepvineQueries
import GrepvineReplication
import GrepvineServices
import GrepvineStorage

/// Applies the decisions of `ClusterFormation` to the other components.
extension Node {
    /// Starts the node. It adopts the stored topology if there is one, forms a single-node cluster
    /// if it has no seeds, and otherwise looks for other nodes.
    mutating func start(with stored: Topology?) {
        guard !configuration.staysOut else {
            return context.log(.warning, "staying-out", ["hint": .text(notReadyFailure.message)])
        }
        if let topology = stored ?? formation.formAlone(&context) { adopt(topology) }
        if context.topology == nil {
            // A node that has left a cluster starts as a new one.
            (context.votes, context.topologyVerifiedAt) = (nil, nil)
            context.timers.add(.formation, due: context.now.instant)
        }
        formation.updateMetadata(&context, replica)
        stepGossip { $0.start(now: $1, into: &$2) }
        context.persist()
    }

    /// Adopts `new` if it is a newer topology of this node's cluster.
    mutating func adopt(_ new: Topology) {
        guard !configuration.staysOut, formation.accepts(new, &context) else { return }
        let old = context.topology
        let changed = old.map(new.partitionsChanged) ?? PartitionSet()
        // The masters of the old topology publish the events that were collected under it.
        distributeChanges()
        pubSub.publishKeyEvents(&context, &replica)
        keyspaceQueries.recordMasters(of: changed, context, replica)
        writes.fallBack(in: changed, &context)
        for peer in context.peers.all { peer.outbox.closeFrame() }
        if old != nil { register.adopt(&context) }
        formation.adopt(new, &context, &replica)
        // Peers get the topology before any request that was routed by it (rule M1).
        let message = TopologyMessage(new).encoded()
        for peer in context.peers.all where peer.isConnected {
            _ = context.send(.topology, context.nextID(), message, to: peer.id)
            // A comparison in every epoch of a plan would keep any from finishing.
            if old == nil || new.plan == nil { antiEntropy.linkUp(peer.id, &context) }
        }
        journalService.adopt(after: old, context, replica)
        context.applySettings(of: new, after: old, &replica)
        recovery.adopt(new, after: old, changed: changed, &context, &replica)
        rebalancer.adopt(new, after: old, &context)
        reroute(changed)
        access.adopt(new, after: old, &context)
        formation.updateMetadata(&context, replica)
        reporter.broadcastIfChanged(&context, replica)
        context.events.append(.transfersAdvanced)
    }

    /// Continues the work in flight on partitions whose owners have changed.
    private mutating func reroute(_ changed: PartitionSet) {
        tombstoneGC.reroute(changed, &context)
        antiEntropy.reroute(changed, &context)
        handoff.reroute(changed, &context)
        writes.reroute(changed, &context, &replica)
        reads.reroute(changed, &context, &replica)
        atomicCommands.reroute(changed, &context, &replica)
        greps.reroute(&context, replica)
        keyspaceQueries.reroute(&context, replica)
        flushes.reroute(&context, &replica)
        tracker.reroute(changed)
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
        let previous = (context.effects, context.metrics, gossipFilter, context.slice.clock)
        let (retired, previousAccess, previousTracker) = (replica.retire(), access, tracker)
        self = Node(
            configuration: configuration, state: state, seed: formation.generator.next(),
            now: context.now, segmentLog: replica.store.segmentLog)
        replica.inheritFiles(retired)
        (access, tracker) = (previousAccess, previousTracker)
        context.effects = previous.0 + context.effects
        (context.metrics, gossipFilter, context.slice.clock) = (previous.1, previous.2, previous.3)
    }
}
