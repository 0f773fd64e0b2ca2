package import GrepvineDistCore
import GrepvineGossip
package import GrepvineQueries
package import GrepvineReplication
package import GrepvineServices
package import GrepvineStorage

/// One cluster node as a deterministic state machine: it takes an event and the time, and produces
/// effects. It never blocks, reads a clock, uses unseeded randomness or performs I/O, so the server
/// and the simulator run the same code.
///
/// Effects accumulate in `effects`, and frames in the peers' outboxes, until the runtime takes
/// them.
package struct Node: ~Copyable {
    /// State shared by the components: identity, clocks, peers, timers and pending output.
    package var context: NodeContext
    /// The data that this node stores as an owner. Other modules change it only through `Node`.
    package internal(set) var replica: LocalReplica
    package let started: Instant

    // The components. Each changes its own state, the context and the replica, and notifies the
    // others through `context.events`.

    /// Coordinates writes.
    var writes: WritePath
    /// Coordinates reads.
    var reads: ReadPath
    /// Serves Swift clients that contact the owners of a key directly.
    var directClientHandler = DirectClientHandler()
    /// Serves the batched replica requests of peers.
    var peerBatches = PeerBatchHandler()
    /// Runs atomic commands with Paxos (rules C1–C6).
    var atomicCommands: AtomicCommandCoordinator
    /// Runs MULTI blocks, scripts and commands on several keys.
    var transactions = TransactionCoordinator()
    /// Ends the promises and transactions of failed proposers (rule C4).
    var promiseResolver = PromiseResolver()
    var orphanChunks = OrphanChunkCollector()
    /// Coordinates batches of documents.
    var ingest = IngestQueue()
    /// Estimates the memory that replies will take.
    var replySizes = ReplySizeEstimator()
    /// Coordinates FLUSHALL.
    var flushes = FlushCoordinator()
    /// Delivers Pub/Sub messages and keyspace notifications.
    package var pubSub = PubSub()
    /// The two sides of client-side caching: for this node's clients, and as an owner (rule I2).
    var tracker = KeyTracker()
    var holders = HolderTable()
    /// Coordinates DBSIZE and SCAN.
    package var keyspaceQueries = KeyspaceQueryCoordinator()
    /// Asks members for their status.
    var statusQueries = StatusQueries()
    /// Coordinates greps for clients and searches this node's data (rules G1–G4).
    package var greps = GrepCoordinator()
    /// Keeps the journal of changed keys, and serves it to the coordinators of change feeds.
    var journalService = JournalService()
    /// Coordinates the change feeds and followed greps of clients (rules F1–F5).
    var feeds = FeedCoordinator()
    /// Serves requests about jobs, and works on their parts.
    var jobs = JobCoordinator()
    /// Builds the trigram indexes for grep.
    var indexer = SegmentIndexer()
    /// Stores and replays writes that other owners missed (rules H1, H2).
    var handoff: HintedHandoff
    /// Compares partitions with their other owners and exchanges the differences (rules A1–A3).
    var antiEntropy: AntiEntropy
    /// Copies partitions from their other owners after this node has lost data (rule R5).
    var recovery: ReplicaRecovery
    /// Agrees with the other owners on which tombstones they all hold, and purges those (rules
    /// T1–T5).
    var tombstoneGC: TombstoneGC
    /// Compares the wall clocks of the members (docs/design/membership.md).
    var clockSync = ClockSkewMonitor()
    /// Exchanges settings and progress markers with the peers (docs/design/topology.md).
    var reporter = MemberReporter()
    /// Keeps the gossip encryption keys in sync across the cluster (rule S6).
    var keyring = KeyringSync()
    /// Forms or joins a cluster and adopts new topologies (rule P5).
    var formation: ClusterFormation
    /// Decides the topology of each epoch together with the council (rule P3).
    var register: TopologyRegister
    /// Plans the changes of members and owners, and advances them.
    var rebalancer = Rebalancer()
    /// Applies encryption and replay checks to incoming gossip (rule S6).
    package internal(set) var gossipFilter: GossipFilter
    /// Tracks whether the memory limit is causing writes to be rejected.
    var memoryMonitor = OutOfMemoryMonitor()
    /// Authenticates clients, and holds the users and tokens (rules U1–U3).
    package var access = AccessControl()
    /// Scripts, by the SHA-1 hash that EVALSHA uses.
    package var scripts = ScriptCache()

    /// Set while more requests are about to follow. Atomic commands are held back meanwhile, so
    /// that those on the same key share one Paxos round.
    package var isBatching = false
    /// Set while `startupWait` is, so that the check before each request reads one Bool.
    var isHoldingRequests = false
    var startupWait: StartupWait?
    var nextMaintenance = Instant.start

    /// Creates and starts a node.
    ///
    /// - Parameters:
    ///   - state: The state persisted by the previous boot, with the boot epoch already raised.
    ///   - seed: The seed for all of the node's randomness.
    ///   - segmentLog: The on-disk log of the node's records; nil for an in-memory node.
    ///   - persisted: The records persisted by the previous boot.
    package init(
        configuration: NodeConfiguration, state: PersistedNodeState, seed: UInt64,
        now: MonotonicAndWallTime,
        segmentLog: (any WriteAheadLogStorage)? = nil, persisted: PersistedLogContents? = nil
    ) {
        var generator = SeededGenerator(seed: seed)
        // The eviction policy decides how the persisted records are loaded.
        let applied = configuration.applying(state.topology?.settings)
        let store = applied.makeStore(
            in: state.topology, spills: segmentLog != nil, seed: generator.next())
        let timeouts = configuration.timeouts
        formation = ClusterFormation(generator: SeededGenerator(seed: generator.next()))
        let previousBootDeadline = now.instant + timeouts.operation + timeouts.retry
        recovery = ReplicaRecovery(previousBootDeadline: previousBootDeadline)
        register = TopologyRegister(previousBootDeadline: previousBootDeadline)
        let firstID = generator.next() >> 8
        let gossip = Membership(
            identity: MemberIdentity(id: state.id, bootEpoch: state.bootEpoch),
            name: configuration.name, address: configuration.address,
            cluster: configuration.cluster, metadata: MemberMetadata(),
            configuration: configuration.gossip, seeds: configuration.seeds,
            seed: generator.next(), isEncrypted: configuration.gossipEncryption.encrypts)
        context = NodeContext(
            configuration: configuration, id: state.id, bootEpoch: state.bootEpoch, gossip: gossip,
            firstID: firstID, now: now)
        replica = LocalReplica(store: store, log: segmentLog, timeouts: timeouts)
        started = now.instant
        writes = WritePath(firstID: firstID)
        atomicCommands = AtomicCommandCoordinator(seed: firstID)
        reads = ReadPath(firstID: firstID, now: now.instant)
        handoff = HintedHandoff(seed: firstID)
        antiEntropy = AntiEntropy(
            random: SeededGenerator(seed: firstID ^ 0x5eed), settings: configuration.repair,
            now: now.instant)
        tombstoneGC = TombstoneGC(now: now.instant)
        gossipFilter = GossipFilter(
            configuration.gossipEncryption, senders: configuration.gossip.maxMembers)
        keyring.ring = configuration.keyring
        context.configuration = applied
        context.votes = state.votes
        context.topologyVerifiedAt = state.isTopologyVerified ? .start : nil
        var persisted = persisted
        if configuration.startsInRecovery, let topology = state.topology {
            context.distrust(&persisted, in: topology)
        }
        persisted?.discardAfterLostRecords(
            in: state.topology, plantedBugs: configuration.plantedBugs)
        if let persisted { replica.restore(persisted, &context) }
        start(with: state.topology)
        dispatchEvents()
    }

    /// Handles one event, leaving the resulting output in `effects` and the outboxes.
    package mutating func handle(_ event: NodeEvent, at now: MonotonicAndWallTime) {
        replica.advance(to: now, &context)
        switch event {
        case .request(let request, let id, let deadline):
            handleRequest(request, id, deadline: deadline)
        case .frame(let header, let body, let peer):
            onFrame(header, body, from: peer)
        case .datagram(let bytes, let address):
            guard gossipFilter.admits(bytes, from: address, &context) else { break }
            stepGossip { $0.receive(bytes, from: address, now: $1, into: &$2) }
        case .decrypted(let decrypted, let address):
            guard let datagram = gossipFilter.admit(decrypted, from: address, &context) else {
                break
            }
            stepGossip {
                $0.receive(datagram, size: decrypted.size, from: address, now: $1, into: &$2)
            }
        case .decryptionFailed(let datagram, let address):
            gossipFilter.onDecryptionFailure(datagram, from: address, &context)
        case .keyring(let event): keyring.onKeyring(event, &context)
        case .linkUp(let peer, let version): linkUp(peer, protocolVersion: version)
        case .linkDown(let peer): linkDown(peer)
        case .searched(let report): greps.onSearched(report, &context, &replica)
        case .matched(let reports): journalService.record(reports, &context, replica)
        case .indexed(let report): indexer.onIndexed(report, &context, &replica)
        case .compressed(let result): replica.compress(after: result, &context)
        case .credentials(let result):
            if let change = access.handle(result, &context) { propose(change) }
        case .sessionClosed(let session):
            access.sessionClosed(session)
            context.spans.sessionClosed(session)
            greps.sessionClosed(session, &context)
            feeds.sessionClosed(session, &context)
            context.replies.releaseChunkedReads(of: session)
            ingest.sessionClosed(session)
            keyspaceQueries.sessionClosed(session)
            transactions.sessionClosed(session, &context, &replica)
            pubSub.sessionClosed(session)
            tracker.sessionClosed(session, &context)
            context.releaseMemory(of: session)
        case .resolved(let name, let addresses):
            stepGossip { $0.resolved(name, to: addresses, now: $1, into: &$2) }
        case .seedsDiagnosed(let diagnoses): formation.onSeedsDiagnosed(diagnoses, &context)
        case .dataPlane(let isHealthy):
            stepGossip { membership, now, _ in membership.update(isHealthy: isHealthy, now: now) }
        case .leaving: stepGossip { $0.leave(now: $1, into: &$2) }
        case .wake: wake()
        }
        dispatchEvents()
        if isHoldingRequests { updateStartupWait(after: event) }
        if !isBatching {
            startReady()
            publishChanges()
        }
        replica.sendEvictionNotices(&context)
    }

    /// Ends a batch of requests and starts the atomic commands that were held back.
    package mutating func endBatch() {
        let hasBatched =
            isBatching || atomicCommands.proposer.hasReady || context.replies.order.hasReady
        isBatching = false
        if hasBatched || replica.store.hasChangedCollections { startReady() }
        publishChanges()
    }

    /// Starts the atomic commands and requests that were held back for batching or for an earlier
    /// request on their key.
    private mutating func startReady() {
        let outer = context.enter(nil)
        defer { context.enter(outer) }
        // Finishing one request can unblock others, which may also finish immediately.
        repeat {
            if replica.promises.hasFreedKeys { resumeDeferredReads() }
            if transactions.hasReady { startQueuedTransactions() }
            if atomicCommands.proposer.hasReady { startRounds() }
            if replica.store.hasChangedCollections {
                orphanChunks.checkChangedCollections(&context, &replica)
                dispatchEvents()
            }
            if context.replies.order.hasReady { startQueuedRequests() }
        } while atomicCommands.proposer.hasReady || context.replies.order.hasReady
            || replica.promises.hasFreedKeys
            || transactions.hasReady
    }

    /// Delivers the queued internal events depth-first: all events caused by one are handled before
    /// the next.
    ///
    /// - Parameter start: Index of the first event to deliver. Earlier events belong to an
    ///   enclosing call.
    mutating func dispatchEvents(from start: Int = 0) {
        guard start < context.events.count else { return }
        var next = start
        while next < context.events.count {
            let event = context.events[next]
            next += 1
            let queued = context.events.count
            dispatch(event)
            if context.events.count > queued { dispatchEvents(from: queued) }
        }
        context.events.removeLast(context.events.count - start)
    }

    private mutating func dispatch(_ event: ComponentEvent) {
        switch event {
        case .partitionDirty(let partition, let owner):
            antiEntropy.markDirty(partition, at: owner, &context)
        case .writeMissed(let write, let owners):
            handoff.storeHint(of: write, for: owners, &context)
        case .writesMissed(let records, let owner):
            records.withUnsafeBytes { handoff.storeHints($0, for: owner, &context) }
        case .peerUnresponsive(let owner):
            stepGossip { $0.reportUnreachable(owner, now: $1, into: &$2) }
        case .peerDeleted(let peer): stopWaiting(for: peer)
        case .transfersAdvanced: rebalancer.scheduleWake(context)
        case .topologyDecided(let topology): adopt(topology)
        case .accountChangeDecided(let id, let response):
            access.changes.handleDecision(on: id, response, reports: rebalancer.reports, &context)
        case .topologyVerified: recovery.resume(&context, replica)
        case .dataLost:
            recovery.resume(&context, replica)
            formation.updateMetadata(&context, replica)
        case .partitionReset(let partition):
            recovery.cancelPulls(PartitionSet([partition]))
            recovery.resume(&context, replica)
        case .journalBypassed(let partition): journalService.raiseFloor(of: partition, context)
        case .flushPersisted(let number, let peer):
            flushes.acknowledge(number, for: peer, &context, &replica)
        case .metadataChanged:
            formation.updateMetadata(&context, replica)
            reporter.broadcastIfChanged(&context, replica)
        case .message(let message, let envelope):
            IncomingMessage(message, envelope).deliver(to: &self)
        case .grepMemoryGranted(let stream): greps.requestBatches(stream, &context)
        case .searchSendFailed(let search): greps.fail(search: search, &context, replica)
        case .read(let request): reads.read(request, &context, &replica)
        case .localCopyConfirmed(let queue):
            atomicCommands.proposer.confirmLocalCopy(of: queue, &context, &replica)
        case .roundDue(let queue): startRound(of: queue)
        case .probeDue(let id): transactions.resumeTransaction(id, &context, &replica)
        case .roundAccepted(let queue):
            atomicCommands.proposer.finishAcceptedRound(of: queue, &context, &replica)
        case .accept(let request): writes.write(request, &context, &replica)
        case .write(let write): writes.write(write, &context, &replica)
        case .mutate(let mutation, let client):
            writes.write(mutation, for: client, &context, &replica)
        case .execute(let queued, let key):
            atomicCommands.execute(queued, on: key, &context, &replica)
        case .commandFinished(let requester, let response): deliver(response, to: requester)
        case .feedMemoryGranted(let id): _ = feeds.recipient(of: id)
        case .trackedWritesBegan(let keys, let session):
            tracker.beginOwnWrites(of: keys, by: session, now: context.now.instant)
        case .trackedTransactionFinished(let transaction):
            tracker.finish(transaction, &context, &replica)
        // A single node takes no locks, so it must not pause between a read and its write.
        case .readFinished(_, .transaction, _) where !context.isSoleOwner && context.slice.isOver:
            context.postpone(event)
        case .readFinished(let key, let purpose, let outcome):
            deliver(outcome, of: key, for: purpose)
        case .writeFinished(let purpose, let partition, let outcome):
            deliver(outcome, in: partition, for: purpose)
        case .rewritten(let version, let original):
            jobs.announce(RewriteTable.Rewrite(version: version, original: original), &context)
        case .awaitedKeyWritten(let key): transactions.wakeBlockedClient(at: key, &context)
        case .publish(let payload, let channel):
            pubSub.publish(payload, to: channel, nil, &context)
        case .publicationsDue: pubSub.resume(&context)
        case .pollSubscribers(let query, let id):
            pubSub.pollSubscribers(query, for: .transaction(id), &context)
        case .subscribersPolled(let query, let counts, let id):
            transactions.handleSubscriberCounts(counts, query, for: id, &context, &replica)
        }
    }
}

// Delivers the outcomes of reads, writes and atomic commands to the components that requested them.
extension Node {
    private mutating func deliver(
        _ outcome: ReadCoordinator.Outcome, of key: Key, for purpose: PendingRead.Purpose
    ) {
        switch purpose {
        case .atomic(let rewrites):
            atomicCommands.proposer.handleRead(
                outcome, of: key, rewrites: rewrites, &context, &replica)
        case .chunk(let collection, let name):
            atomicCommands.proposer.handleChunkRead(
                name, of: collection, outcome, &context, &replica)
        case .transaction(let id, _, _):
            transactions.run(id, reading: key, outcome, &context, &replica)
        case .commitPart(let id):
            promiseResolver.handleCommitPart(outcome, of: id, &context, &replica)
        case .writeConflict(let id): writes.handleConflictRead(outcome, of: id, &context, &replica)
        case .trackedGet(let id): tracker.finishTrackedRead(key, id, outcome, &context, &replica)
        case .feed(let id): feeds.finishRead(id, outcome, &context)
        case .get, .watch, .delete: break
        }
    }

    private mutating func deliver(
        _ outcome: WriteCoordinator.Outcome, in partition: Partition,
        for purpose: PendingWrite.Purpose
    ) {
        switch purpose {
        case .atomic(let queue):
            atomicCommands.proposer.handleWrite(outcome, of: queue, &context, &replica)
        case .chunk(let chunk, let ballot):
            atomicCommands.proposer.handleChunkWrite(ballot, of: chunk, outcome, &context, &replica)
        case .transaction(let id, _): transactions.run(id, writing: outcome, &context, &replica)
        case .transactionRecovery(let id):
            promiseResolver.handleRecoveryWrite(outcome, of: id, &context, &replica)
        case .readRepair(let repair):
            reads.handleRepairOutcome(repair, partition, with: outcome, &context, &replica)
        case .client, .cleanup: break
        }
    }

    private mutating func deliver(_ response: Response, to requester: QueuedCommand.Requester) {
        switch requester {
        case .fence(let id): atomicCommands.handleFence(response, of: id, &context, &replica)
        case .transactionRecovery(let id):
            promiseResolver.handleCommitRecord(response, of: id, &context, &replica)
        case .orphanCheck(let key):
            orphanChunks.deleteOrphanChunks(key, holding: response, &context, replica)
        case .client, .clients, .peer, .write, .systemRecord, .computeLease, .none: break
        }
    }
}
