import GrepvineDataTypes
import GrepvineDistCore
import GrepvineNodeCore
import GrepvineQueries
import GrepvineServices

extension Node {
    /// The table of components, in the order in which every life-cycle call reaches them.
    ///
    /// It is generic code and not an array, so that `nextWake`, which every iteration of the event
    /// loop calls, compiles to a few comparisons. Work that needs two components is a static method
    /// beside it.
    func visitComponents(with visitor: inout some ComponentVisitor) {
        @inline(__always)
        func visit<Component: NodeComponent & ~Copyable>(_ component: inout Component)
            -> Component.Type
        {
            visitor.visit(&component, context, replica)
            return Component.self
        }
        @inline(__always)
        func leave<Component: NodeComponent & ~Copyable>(_ type: Component.Type) {
            visitor.leave(type, in: self)
        }

        // A new link carries announcements before records: the peer starts its journal, and learns
        // of an old copy and of rewritten versions. The journal also precedes the feeds that read it.
        leave(visit(&journalService))
        leave(visit(&reporter))
        leave(visit(&clockSync))
        leave(visit(&keyring))
        leave(visit(&pubSub))
        leave(visit(&jobs))

        // The topology precedes the pulls and hints that it has routed (rule M1). The rebalancer
        // proposes when the register is idle, and reports what recovery has just done.
        leave(visit(&formation))
        leave(visit(&register))
        leave(visit(&splitBrain))
        leave(visit(&recovery))
        leave(visit(&rebalancer))

        // Dropped hints mark partitions for anti-entropy, whose results tombstone GC awaits.
        leave(visit(&handoff))
        leave(visit(&antiEntropy))
        leave(visit(&tombstoneGC))

        // Quorums precede the rounds and transactions that consist of them. Forwarded commands
        // avoid the peers that `clockSync` has just found silent. A blocked client is marked as gone
        // before its transaction is cancelled, and before `tracker` forgets its session.
        leave(visit(&writes))
        leave(visit(&reads))
        leave(visit(&atomicCommands))
        leave(visit(&promiseResolver))
        leave(visit(&orphanChunks))
        leave(visit(&fieldExpiry))
        leave(visit(&blocked))
        leave(visit(&transactions))
        leave(visit(&ingest))

        // Queries and tracking read through the components above.
        leave(visit(&flushes))
        leave(visit(&barrier))
        leave(visit(&greps))
        leave(visit(&searches))
        leave(visit(&keyspaceQueries))
        leave(visit(&listings))
        leave(visit(&databaseFlushes))
        leave(visit(&statusQueries))
        leave(visit(&feeds))
        leave(visit(&trackingTable))
        leave(visit(&tracker))

        // The order of the rest does not matter.
        leave(visit(&deletePacer))
        leave(visit(&access))
        leave(visit(&indexer))
        leave(visit(&memoryMonitor))
        leave(visit(&readWindow))
        leave(visit(&directClientHandler))
        leave(visit(&peerBatches))
        leave(visit(&replySizes))
        leave(visit(&gossipFilter))
        leave(visit(&scripts))
    }

    @inline(never)
    func callComponents(_ call: LifeCycleCall) {
        var call = call
        visitComponents(with: &call)
    }
}

extension JournalService: NodeComponent {}
extension MemberReporter: NodeComponent {}
extension KeyringSync: NodeComponent {}
extension PubSub: NodeComponent {}
extension ClusterFormation: NodeComponent {
    mutating func tick(_ context: NodeContext, _ replica: LocalReplica) { chooseCluster(context) }
}
extension TopologyRegister: NodeComponent {}
extension SplitBrainResolver: NodeComponent {}
extension ReplicaRecovery: NodeComponent {}
extension AntiEntropy: NodeComponent {}
extension WritePath: NodeComponent {}
extension AtomicCommandCoordinator: NodeComponent {}
extension OrphanChunkCollector: NodeComponent {}
extension FieldExpirySweep: NodeComponent {}
extension TransactionCoordinator: NodeComponent {}
extension FlushCoordinator: NodeComponent {}
extension ReadBarrier: NodeComponent {}
extension GrepCoordinator: NodeComponent {}
extension LocalSearches: NodeComponent {}
extension KeyspaceQueryCoordinator: NodeComponent {}
extension KeyListings: NodeComponent {}
extension DatabaseFlushes: NodeComponent {}
extension StatusQueries: NodeComponent {}
extension FeedCoordinator: NodeComponent {}
extension TrackingTable: NodeComponent {}
extension KeyTracker: NodeComponent {}
extension AccessControl: NodeComponent {}
extension SegmentIndexer: NodeComponent {}
extension OutOfMemoryMonitor: NodeComponent {}
extension DirectClientHandler: NodeComponent {}
extension PeerBatchHandler: NodeComponent {}
extension ReplySizeEstimator: NodeComponent {}
extension GossipFilter: NodeComponent {}
extension ScriptCache: NodeComponent {}

extension ReadWindow: NodeComponent {
    mutating func tick(_ context: NodeContext, _: LocalReplica) {
        tick(context.metrics.reads, at: context.now.instant)
    }
}

extension ClockSkewMonitor: NodeComponent {
    static func tick(in node: Node) {
        let hasRequests = node.context.isServingClients || node.atomicCommands.hasForwarded
        node.clockSync.detectSilentPeers(hasRequests: hasRequests, node.context)
    }
}

extension JobCoordinator: NodeComponent {
    static func wake(in node: Node) {
        if node.jobs.nextWake(node.context) <= node.context.now.instant { node.stepJobs() }
    }

    static func tick(in node: Node) {
        node.jobs.stepCompaction(&node.antiEntropy, node.handoff, node.context, node.replica)
        node.performJobActions()
    }
}

extension Rebalancer: NodeComponent {
    func nextWake(_: NodeContext) -> Instant { nextStep }

    static func wake(in node: Node) {
        if node.rebalancer.nextStep <= node.context.now.instant { node.stepRebalance() }
    }

    static func tick(in node: Node) { node.tickRebalancing() }
}

extension HintedHandoff: NodeComponent {
    static func tick(in node: Node) {
        for (index, peer) in node.context.peers.all.map(\.id).enumerated() {
            node.peers.updateLag(
                at: index, oldestHint: node.handoff.targets[peer]?.oldest,
                awaitsRepair: node.antiEntropy.awaitsRepair(of: peer), now: node.now.instant)
        }
    }
}

extension TombstoneGC: NodeComponent {
    static func tick(in node: Node) {
        node.tombstoneGC.isAwaited = node.context.now.instant < node.jobs.awaitsPurgeUntil
        if node.tombstoneGC.isPollDue(node.context, node.replica) {
            node.tombstoneGC.startPoll(from: node.watermark, node.context, node.replica)
        }
        if node.context.configuration.plantedBugs.contains(.ageBasedPurge) {
            node.tombstoneGC.purgeByAge(node.context, node.replica)
        }
    }
}

extension DeletePacer: NodeComponent {
    static func tick(in node: Node) {
        while let next = node.deletePacer.takeReady(node.context, node.replica) {
            node.call(in: node.context.spans.span(of: next.client.request)) {
                let mutation = Mutation(.delete, level: next.client.level)
                node.begin(mutation, for: next.client, after: next.written)
            }
        }
    }
}

extension ReadPath: NodeComponent {
    static func tick(in node: Node) {
        for read in node.replica.takeOverdueReads(node.context) { node.answer(read) }
    }
}

extension PromiseResolver: NodeComponent {
    static func tick(in node: Node) {
        node.promiseResolver.tick(node.atomicCommands.proposer, node.context, node.replica)
    }
}

extension BlockedClients: NodeComponent {
    static func nextWake(in node: Node) -> Instant {
        node.blocked.nextWake(
            hasWakeUps: !node.tracker.wakeUps.isEmpty, now: node.context.now.instant)
    }

    static func wake(in node: Node) { node.blocked.wake(&node.tracker, node.context) }
    static func tick(in node: Node) { node.blocked.tick(&node.tracker, node.context, node.replica) }

    static func sessionClosed(_ session: UInt64, in node: Node) {
        node.blocked.sessionClosed(session, &node.tracker, node.context)
    }
}

extension IngestQueue: NodeComponent {
    static func nextWake(in node: Node) -> Instant { node.nextIngestStep }
    static func wake(in node: Node) { node.advanceIngest() }
}
