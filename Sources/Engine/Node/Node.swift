package import GrepvineDistCore
import GrepvineGossip
package import GrepvineNodeCore
package import GrepvineQueries
package import GrepvineServices
package import GrepvineStorage
import GrepvineTransport

/// One cluster node as a deterministic state machine: it takes an event and the time, and produces
/// effects. It never blocks, reads a clock, uses unseeded randomness or performs I/O, so the server
/// and the simulator run the same code.
///
/// Effects accumulate in `effects`, and frames in the peers' outboxes, until the runtime takes
/// them.
///
/// This type, `NodeContext` and `LocalReplica` are classes, because noncopyable structs with so
/// many fields are slow to compile.
package final class Node {
    /// State shared by the components: identity, clocks, peers, timers and pending output.
    let context: NodeContext
    /// The data that this node stores as an owner.
    let replica: LocalReplica
    package let started: Instant
    /// Whether the node knew its cluster when it started.
    private let hasStoredTopology: Bool

    // The components. Each changes its own state, the context and the replica, and notifies the
    // others through `context.emit`. Each has a row in `visitComponents`.

    package internal(set) var writes: WritePath
    package internal(set) var reads: ReadPath
    var deletePacer = DeletePacer()
    /// Serves Swift clients that contact the owners of a key directly.
    var directClientHandler = DirectClientHandler()
    /// Serves the batched replica requests of peers.
    var peerBatches = PeerBatchHandler()
    /// Runs atomic commands with Paxos (rules C1–C6).
    package internal(set) var atomicCommands: AtomicCommandCoordinator
    /// Runs MULTI blocks, scripts and commands on several keys.
    var transactions = TransactionCoordinator()
    /// Ends the promises and transactions of failed proposers (rule C4).
    var promiseResolver = PromiseResolver()
    var orphanChunks = OrphanChunkCollector()
    var fieldExpiry = FieldExpirySweep()
    /// Coordinates batches of documents.
    package var ingest = IngestQueue()
    /// Estimates the memory that replies will take.
    var replySizes = ReplySizeEstimator()
    var flushes = FlushCoordinator()
    package var pubSub: PubSub
    /// The two sides of client-side caching: for this node's clients, and as an owner (rule I2).
    var tracker = KeyTracker()
    var trackingTable = TrackingTable()
    /// Runs blocking commands, and wakes them when their keys change.
    var blocked = BlockedClients()
    /// Brings the replica up to a read quorum before a grep, a count or a listing (rule G5).
    package internal(set) var barrier = ReadBarrier()
    package internal(set) var keyspaceQueries = KeyspaceQueryCoordinator()
    /// Collects the pages of KEYS, and of the listings that transactions need.
    package internal(set) var listings = KeyListings()
    package internal(set) var databaseFlushes = DatabaseFlushes()
    /// Asks members for their status.
    var statusQueries = StatusQueries()
    /// Coordinates greps for clients (rules G1–G4).
    package var greps = GrepCoordinator()
    /// Searches this node's data for the greps of any coordinator.
    package var searches = LocalSearches()
    /// Keeps the journal of changed keys, and serves it to the coordinators of change feeds.
    package internal(set) var journalService = JournalService()
    /// Coordinates the change feeds and followed greps of clients (rules F1–F5).
    package internal(set) var feeds = FeedCoordinator()
    /// Serves requests about jobs, and works on their parts.
    var jobs = JobCoordinator()
    /// Builds the trigram indexes for grep.
    var indexer = SegmentIndexer()
    /// Stores and replays writes that other owners missed (rules H1, H2).
    package internal(set) var handoff: HintedHandoff
    /// Compares partitions with their other owners and exchanges the differences (rules A1–A3).
    package internal(set) var antiEntropy: AntiEntropy
    /// Copies partitions from their other owners after this node has lost data (rule R5).
    package internal(set) var recovery: ReplicaRecovery
    /// Agrees with the other owners on which tombstones they all hold, and purges those (rules
    /// T1–T5).
    package internal(set) var tombstoneGC: TombstoneGC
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
    /// Reports other clusters of the same name, and defers to a larger half of this one (rule P5).
    var splitBrain = SplitBrainResolver()
    /// Applies encryption and replay checks to incoming gossip (rule S6).
    package internal(set) var gossipFilter: GossipFilter
    /// Expires, compacts, compresses and evicts in the background.
    var maintenance = StoreMaintenance()
    /// Detects that this node was paused or cut off (rule G2).
    var absences = AbsenceDetector()
    /// Tracks whether the memory limit is causing writes to be rejected.
    var memoryMonitor = OutOfMemoryMonitor()
    var readWindow = ReadWindow()
    /// Authenticates clients, and holds the users and tokens (rules U1–U3).
    package var access = AccessControl()
    /// Scripts, by the SHA-1 hash that EVALSHA uses.
    package var scripts = ScriptCache()
    /// Set by the runtime when it begins to close its connections. The node is then not ready.
    package var isShuttingDown = false

    /// Set while more requests are about to follow. Atomic commands are held back meanwhile, so
    /// that those on the same key share one Paxos round.
    package var isBatching = false
    /// Whether front ends keep all logins and commands waiting, as `startupWait` has decided.
    package internal(set) var isHoldingRequests = false
    var startupWait: StartupWait?
    /// The results that `continueKeyspaceWork` has yet to handle; nil unless it is running.
    var finishedKeyspaceSteps: [(KeyspaceStepResult, RequestID)]?
    private var nextMaintenance = Instant.start

    /// Creates and starts a node.
    ///
    /// - Parameters:
    ///   - state: The state persisted by the previous boot, with the boot epoch already raised.
    ///   - seed: The seed for all of the node's randomness, except its secrets.
    ///   - segmentLog: The on-disk log of the node's records; nil for an in-memory node.
    ///   - persisted: The records persisted by the previous boot.
    package init(
        configuration: NodeConfiguration, state: PersistedNodeState, seed: UInt64,
        now: MonotonicAndWallTime,
        segmentLog: (any WriteAheadLogStorage)? = nil, persisted: PersistedLogContents? = nil
    ) {
        var generator = SeededGenerator(seed: seed)
        let tableSecret = configuration.secret.derived(for: "tables \(generator.next())")
        // The eviction policy decides how the persisted records are loaded.
        let applied = configuration.applying(state.topology?.settings)
        let store = applied.makeStore(
            in: state.topology, spills: segmentLog != nil, seed: tableSecret.low)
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
        gossip.addedSeeds = configuration.addedSeeds
        context = NodeContext(
            configuration: configuration, state: state, gossip: gossip, firstID: firstID, now: now)
        context.replies.order.secret = tableSecret.high
        replica = LocalReplica(store: store, log: segmentLog, timeouts: timeouts)
        started = now.instant
        hasStoredTopology = state.topology != nil
        writes = WritePath(firstID: firstID)
        atomicCommands = AtomicCommandCoordinator(seed: tableSecret.high)
        reads = ReadPath(firstID: firstID)
        handoff = HintedHandoff(seed: tableSecret.high)
        pubSub = PubSub(stream: firstID)
        antiEntropy = AntiEntropy(
            random: SeededGenerator(seed: firstID ^ 0x5eed), settings: configuration.repair,
            now: now.instant)
        tombstoneGC = TombstoneGC(now: now.instant)
        gossipFilter = GossipFilter(
            configuration.gossipEncryption, senders: configuration.gossip.maxMembers)
        keyring.ring = configuration.keyring
        var persisted = persisted
        if configuration.startsInRecovery, let topology = state.topology {
            context.distrust(&persisted, in: topology)
        }
        persisted?.discardAfterLostRecords(
            in: state.topology, plantedBugs: configuration.plantedBugs)
        if let persisted { replica.restoreLog(persisted, context) }
        start(with: state.topology)
        dispatchEvents()
    }

    /// Handles one event, leaving the resulting output in `effects` and the outboxes.
    package func handle(_ event: NodeEvent, at now: MonotonicAndWallTime) {
        AbsenceDetector.advance(to: now, context, replica)
        switch event {
        case .request(let request, let id, let deadline):
            handleRequest(request, id, deadline: deadline)
        case .frame(let header, let body, let peer):
            handleFrame(header, body, from: peer)
        case .datagram(let bytes, let address):
            guard gossipFilter.admits(bytes, from: address, context) else { break }
            stepGossip { $0.receive(bytes, from: address, now: $1, into: &$2) }
        case .decrypted(let decrypted, let address):
            guard let datagram = gossipFilter.admit(decrypted, from: address, context) else {
                break
            }
            stepGossip {
                $0.receive(datagram, size: decrypted.size, from: address, now: $1, into: &$2)
            }
        case .decryptionFailed(let datagram, let address):
            gossipFilter.handleDecryptionFailure(datagram, from: address, context)
        case .keyring(let event): keyring.handleKeyring(event, context)
        case .linkUp(let peer): if context.linkUp(peer) { callComponents(.linkUp(peer)) }
        case .linkDown(let peer): linkDown(peer)
        case .searched(let report): searches.handleSearched(report, context, replica)
        case .matched(let reports): journalService.record(reports, context, replica)
        case .indexed(let report): indexer.handleIndexed(report, context, replica)
        case .executed(let execution, let id):
            transactions.finishLongRun(execution, of: id, context, replica)
        case .compressed(let result): maintenance.compress(after: result, context, replica)
        case .credentials(let result):
            if let change = access.handle(result, context) { propose(change) }
        case .sessionClosed(let session): sessionClosed(session)
        case .resolved(let name, let addresses):
            stepGossip { $0.resolved(name, to: addresses, now: $1, into: &$2) }
        case .seedsDiagnosed(let diagnoses): formation.handleSeedsDiagnosed(diagnoses, context)
        case .dataPlane(let isHealthy):
            stepGossip { membership, now, _ in membership.update(isHealthy: isHealthy, now: now) }
        case .leaving: stepGossip { $0.leave(now: $1, into: &$2) }
        case .wake: wake()
        }
        dispatchEvents()
        if startupWait != nil { updateStartupWait(after: event) }
        if !isBatching {
            startReady()
            publishChanges()
        }
        EvictionExchange.sendNotices(context, replica)
        costlyInvariant(!context.hasEvents, "an event outlives the call that has caused it")
    }

    /// Ends a batch of requests and starts the atomic commands that were held back.
    package func endBatch() {
        // A read that was answered from the local replica may have to be repeated.
        dispatchEvents()
        let hasBatched =
            isBatching || atomicCommands.proposer.hasReady || context.replies.order.hasReady
            || transactions.hasReady
        isBatching = false
        if hasBatched || replica.store.hasChangedCollections { startReady() }
        publishChanges()
        if replica.store.mayHaveCompressionJob {
            maintenance.compress(after: nil, context, replica)
        }
    }

    /// Starts the atomic commands and requests that were held back for batching or for an earlier
    /// request on their key.
    private func startReady() {
        let outer = context.enter(nil)
        defer { context.enter(outer) }
        // Finishing one request can unblock others, which may also finish immediately.
        repeat {
            if replica.promises.hasFreedKeys { resumeDeferredReads() }
            if transactions.hasReady { startQueuedTransactions() }
            if atomicCommands.proposer.hasReady { startRounds() }
            if replica.store.hasChangedCollections {
                orphanChunks.checkChangedCollections(context, replica)
                dispatchEvents()
            }
            if context.replies.order.hasReady { startQueuedRequests() }
        } while atomicCommands.proposer.hasReady || context.replies.order.hasReady
            || replica.promises.hasFreedKeys
            || transactions.hasReady
    }

    /// Delivers the events that the components have emitted. No component may be running.
    @inline(__always)
    func dispatchEvents() {
        if context.hasNewEvents { context.deliverEvents { dispatch($0) } }
    }

    /// Makes a call within a span, and delivers the events that it causes.
    @inline(__always)
    func call(in span: OpenSpan?, _ body: () -> Void) {
        let outer = context.enter(span)
        body()
        dispatchEvents()
        context.enter(outer)
    }

    private func dispatch(_ event: ComponentEvent) {
        switch event {
        case .partitionDirty(let partition, let owner):
            antiEntropy.markDirty(partition, at: owner, context)
        case .writesMissed:
            for (owner, records) in writes.takeMissed().peers {
                records.withUnsafeBytes { handoff.storeHints($0, for: owner, context) }
            }
        case .hintAnswered(let id, let reply, let owner):
            handoff.handleWriteReply(reply, of: id, from: owner, context, replica)
        case .peerUnresponsive(let owner):
            stepGossip { $0.reportUnreachable(owner, now: $1, into: &$2) }
        case .peerDeleted(let peer): stopWaiting(for: peer)
        case .transfersAdvanced: rebalancer.scheduleWake(context)
        case .topologyDecided(let topology): adopt(topology)
        case .accountChangeDecided(let id, let response):
            access.changes.handleDecision(on: id, response, reports: rebalancer.reports, context)
        case .topologyVerified: recovery.resume(context, replica)
        case .dataLost:
            recovery.resume(context, replica)
            formation.updateMetadata(context, replica)
        case .leaseChanged(let change): leaseChanged(change)
        case .partitionReset(let partition):
            recovery.cancelPulls(PartitionSet([partition]), context)
            recovery.resume(context, replica)
        case .journalBypassed(let partition): journalService.raiseFloor(of: partition, context)
        case .flushPersisted(let number, let peer):
            flushes.acknowledge(number, for: peer, context, replica)
        case .metadataChanged:
            formation.updateMetadata(context, replica)
            reporter.broadcastIfChanged(context, replica)
        case .message(let kind, let message, let envelope):
            IncomingMessage(kind, local: message, envelope).deliver(to: self)
        case .grepMemoryGranted(let stream): greps.requestBatches(stream, context)
        case .barrierRequested(let request): barrier.begin(request, context, replica)
        case .barrierPassed(.search(let id), let missing):
            searches.resumeSearch(id, without: missing, greps, context, replica)
        case .barrierPassed(.keyspace(let id), let missing):
            keyspaceQueries.resumeAnswer(id, without: missing, context, replica)
        case .keyspaceStepFinished where context.slice.isOver: context.postpone(event)
        case .keyspaceStepFinished(let result, let id): continueKeyspaceWork(of: id, after: result)
        case .listingNeeded(let selection, let transaction, let id):
            listings.begin(selection, for: transaction, id, &keyspaceQueries, context, replica)
        case .chunksNeeded(let command, let key, let id): repeatRead(id, as: command, on: key)
        case .searchSendFailed(let search): greps.fail(search: search, context, replica)
        case .read(let request): reads.begin(request, context, replica)
        case .readKeys(let step): read(step)
        case .localCopyConfirmed(let queue):
            atomicCommands.proposer.confirmLocalCopy(of: queue, context, replica)
        case .roundDue(let queue): startRound(of: queue)
        case .stepDue(let id): transactions.takeNextStep(id, context, replica)
        case .baseMissed(let key): atomicCommands.proposer.prepareNextRound(on: key)
        case .roundBlocked(let queue):
            atomicCommands.proposer.fenceBlockedRound(of: queue, context, replica)
        case .accept(let requests):
            for request in requests {
                writes.beginAccept(request, context, replica)
                dispatchEvents()
            }
        case .repair(let repair, let record, let span):
            writes.beginRepair(repair, with: record, span: span, context, replica)
        case .mutate(let mutation, let client):
            writes.beginPlainWrite(mutation, for: client, context, replica)
        case .execute(let queued, let key):
            atomicCommands.execute(queued, on: key, context, replica)
        case .commandFinished(let requester, let response): deliver(response, to: requester)
        case .feedMemoryGranted(let id): _ = feeds.recipient(of: id)
        case .trackedWritesBegan(let keys, let session):
            tracker.beginOwnWrites(of: keys, by: session, now: context.now.instant)
        case .trackedTransactionFinished(let transaction):
            tracker.finish(transaction, context, replica)
        // A single node takes no locks, so it must not pause between a read and its write.
        case .readFinished(_, .transaction, _) where !context.isSoleOwner && context.slice.isOver:
            context.postpone(event)
        case .readFinished(let key, let purpose, let outcome):
            deliver(outcome, of: key, for: purpose)
        case .writeFinished(let purpose, let partition, let outcome, let mayBeStored):
            deliver(outcome, in: partition, mayBeStored: mayBeStored, for: purpose)
        case .attempt where context.slice.isOver: context.postpone(event)
        case .attempt(let transaction, let id):
            transactions.run(transaction, id, context, replica)
        case .attemptFinished(let id, let response):
            blocked.finishAttempt(id, response, &tracker, context)
        case .publish(let payload, let channel):
            pubSub.publish(payload, to: channel, nil, context)
        case .publicationsDue: pubSub.resume(context)
        case .pollSubscribers(let query, let id):
            pubSub.pollSubscribers(query, for: .transaction(id), context)
        case .subscribersPolled(let query, let counts, let id):
            transactions.handleSubscriberCounts(counts, query, for: id, context, replica)
        }
    }
}

// Delivers the outcomes of reads, writes and atomic commands to the components that requested them.
extension Node {
    private func read(_ step: TransactionReads) {
        var step = step
        let results = ReadPath.finishAtOnce(&step, context, replica)
        if !results.isEmpty { transactions.handleReads(results, for: step.id, context, replica) }
        for index in 0..<step.count {
            reads.begin(step.request(at: index), context, replica)
            dispatchEvents()
        }
    }

    private func deliver(
        _ outcome: ReadCoordinator.Outcome, of key: GrepvineKey, for purpose: PendingRead.Purpose
    ) {
        switch purpose {
        case .atomic(let rewrites):
            atomicCommands.proposer.handleRead(
                outcome, of: key, rewrites: rewrites, context, replica)
        case .chunk(let collection, let name):
            atomicCommands.proposer.handleChunkRead(name, of: collection, outcome, context, replica)
        case .transaction(let id, _, _):
            transactions.handleRead(outcome, of: key, for: id, context, replica)
        case .commitPart(let id):
            promiseResolver.handleCommitPart(outcome, of: id, context, replica)
        case .deltaBase(let id, let owner):
            promiseResolver.handleDeltaBase(
                outcome, of: key, from: owner, for: id, context, replica)
        case .zone(.reply(let response, let id)): context.reply(response, to: id)
        case .zone(.transaction(let id)): transactions.handleWrite(nil, for: id, context, replica)
        case .writeConflict(let id): writes.handleConflictRead(outcome, of: id, context, replica)
        case .trackedGet(let client):
            client.count(outcome, of: key, context, replica)
            tracker.finishTrackedRead(key, client.readers[0], outcome, context, replica)
        case .feed(let id): feeds.finishRead(id, outcome, context)
        case .get, .watch, .delete: break
        }
    }

    private func deliver(
        _ outcome: WriteCoordinator.Outcome, in partition: Partition, mayBeStored: Bool,
        for purpose: PendingWrite.Purpose
    ) {
        switch purpose {
        case .atomic(let queue):
            if mayBeStored { atomicCommands.proposer.recordLostAttempt(of: queue, context) }
            atomicCommands.proposer.handleWrite(outcome, of: queue, context, replica)
        case .chunk(let chunk, let ballot):
            atomicCommands.proposer.handleChunkWrite(ballot, of: chunk, outcome, context, replica)
        case .transaction(let id, _):
            if mayBeStored { transactions.recordLostAttempt(of: id, context) }
            transactions.handleWrite(outcome, for: id, context, replica)
        case .transactionRecovery(let id):
            promiseResolver.handleRecoveryWrite(outcome, of: id, context, replica)
        case .readRepair(let repair, _):
            reads.handleRepairOutcome(repair, partition, with: outcome, context, replica)
        case .client, .cleanup: break
        }
    }

    private func deliver(_ response: Response, to requester: QueuedCommand.Requester) {
        switch requester {
        case .fence(let id): atomicCommands.handleFence(response, of: id, context, replica)
        case .transactionRecovery(let id):
            promiseResolver.handleCommitRecord(response, of: id, context, replica)
        case .orphanCheck(let key):
            orphanChunks.deleteOrphanChunks(key, holding: response, context, replica)
        case .client, .clients, .peer, .write, .systemRecord, .lease, .none: break
        }
    }
}

/// Timers and periodic work.
extension Node {
    /// When the runtime must next deliver `.wake`. Any event can change this time.
    package var nextWake: Instant {
        guard context.slice.deferred.isEmpty else { return context.now.instant }
        // Compare in pairs, because `min` with more than three arguments allocates.
        var earliest = EarliestWake(time: min(context.gossip.nextWake, context.timers.next))
        visitComponents(with: &earliest)
        return min(earliest.time, min(nextMaintenance, maintenance.nextSliceAt))
    }

    private func wake() {
        let now = context.now.instant
        if nextMaintenance != .start, nextMaintenance <= now {
            context.updateGossip { $0.recordSchedulingDelay($1 - nextMaintenance, now: $1) }
        }
        if context.gossip.nextWake <= now { stepGossip { $0.wake(now: $1, into: &$2) } }
        dispatchEvents()
        // Postponed work comes before new work, which could use up every time slice.
        resumePostponed()
        var wake = WakeCall()
        visitComponents(with: &wake)
        // Timers come after the components, which add timers that are already due.
        for timer in context.timers.takeDue(at: now) { call(in: nil) { dispatch(timer) } }
        if maintenance.nextSliceAt <= now { maintenance.continueCycle(context, replica) }
        if nextMaintenance <= now { tick() }
        if isBatching, hasFeedWork { stepFeeds() }
    }

    /// The periodic work. The context and the replica come first, so that the components see the
    /// current load, lease and changes.
    private func tick() {
        nextMaintenance = context.now.instant + .milliseconds(100)
        context.tick(lastServed: antiEntropy.lastServed)
        maintenance.tick(context, replica)
        replica.tick(context)
        absences.checkIsolation(context, replica)
        distributeChanges()
        dispatchEvents()
        callComponents(.tick)
    }

    private func dispatch(_ deadline: TimerEvent) {
        switch deadline {
        case .write(let id): writes.handleTimer(id, context, replica)
        case .read(let id): reads.handleTimer(id, context, replica)
        case .writeRetry(let id): writes.handleResendTimer(id, context, replica)
        case .atomicCommandRetry(let key): atomicCommands.proposer.endBackoff(key)
        case .intentReleases: transactions.continueReleases(context, replica)
        case .transactionRetry(let id): transactions.resumeTransaction(id, context, replica)
        case .pubSub(let number): pubSub.handleTimeout(number, context)
        case .flush(let number): flushes.handleTimeout(number, context, replica)
        case .grepStream(let id): greps.handleStreamTimer(id, context, replica)
        case .deferredSearch(let search): greps.resumeDeferredSearch(search, context, replica)
        case .localSearch(let id): searches.handleSearchTimer(id, context)
        case .keyspaceStep(let id): keyspaceQueries.handleTimeout(id, context, replica)
        case .statusQuery(let id): statusQueries.handleTimeout(id, context)
        case .keyring(let id): keyring.handleTimeout(id, context)
        case .formation: handleFormationTimer()
        case .recovery:
            register.tick(context, replica)
            if context.topologyVerifiedAt != nil { recovery.resume(context, replica) }
        }
    }
}

/// Frames from peers.
extension Node {
    /// Handles a frame from a peer. A malformed or unknown frame is counted and dropped.
    func handleFrame(_ header: FrameHeader, _ body: UnsafeRawBufferPointer, from peer: NodeID) {
        context.metrics.frames += 1
        if let index = context.peers.position(of: peer) {
            context.peers.all[index].lastFrameAt = context.now.instant
        }
        guard let kind = PeerMessageKind(rawValue: header.kind) else {
            context.metrics.invalidFrames += 1
            return
        }
        if kind.isClientTraffic { antiEntropy.lastServed = context.now.instant }
        // A timestamp too far in the future is counted and ignored (rule V3), but the frame is
        // still processed.
        _ = context.clock.observe(HybridTimestamp(rawValue: header.clock), at: context.now.wall)
        if let epoch = context.topology?.epoch, header.epoch > epoch {
            formation.pullTopology(from: peer, context)
        }
        let deadline =
            header.deadline == 0 ? nil : context.now.instant + .milliseconds(Int(header.deadline))
        let envelope = MessageEnvelope(header: header, sender: peer, deadline: deadline)
        let isValid =
            header.trace.span != 0 || context.spans.hasCalls
            ? receiveTraced(kind, body, envelope)
            : IncomingMessage(kind, body, envelope).deliver(to: self)
        if !isValid { context.metrics.invalidFrames += 1 }
    }

    /// Handles a frame within the span to which it belongs, if any: a new server span for a traced
    /// request, and the span of the caller for a reply. Returns false if the body is malformed.
    @inline(never)
    private func receiveTraced(
        _ kind: PeerMessageKind, _ body: UnsafeRawBufferPointer, _ envelope: MessageEnvelope
    ) -> Bool {
        context.spans.now = context.now.instant
        let server = context.beginServerSpan(kind, envelope)
        guard let span = server ?? context.spans.caller(ofReply: kind, body, envelope) else {
            return IncomingMessage(kind, body, envelope).deliver(to: self)
        }
        var isValid = false
        call(in: span) { isValid = IncomingMessage(kind, body, envelope).deliver(to: self) }
        if let server, !server.isKept { server.end(isValid ? nil : .badRequest) }
        return isValid
    }
}

/// Connections that open and close.
extension Node {
    /// Restarts anti-entropy and hinted handoff for a peer that was considered dead and is alive
    /// again on the same connection. It was paused or partitioned, and has missed writes just as
    /// after a disconnect.
    private func peerReturned(_ peer: NodeID) {
        if let index = context.peers.position(of: peer) {
            context.peers.all[index].health = PeerHealth()
        }
        antiEntropy.linkDown(peer, context, replica)
        antiEntropy.linkUp(peer, context, replica)
        handoff.linkUp(peer, context, replica)
    }

    /// Marks a peer as disconnected and immediately fails or reroutes everything that is waiting
    /// for it.
    func linkDown(_ peer: NodeID) {
        guard context.linkDown(peer) else { return }
        stepGossip { $0.reportUnreachable(peer, now: $1, into: &$2) }
        stopWaiting(for: peer)
    }

    /// Fails or reroutes everything that is waiting for a peer.
    func stopWaiting(for peer: NodeID) {
        callComponents(.linkDown(peer))
        context.spans.linkDown(peer)
    }

    private func sessionClosed(_ session: UInt64) {
        context.spans.sessionClosed(session)
        context.noTouchSessions.remove(session)
        context.replies.forgetLostAttempts(of: session)
        callComponents(.sessionClosed(session))
        // This comes last, because it also releases what the components have not.
        context.releaseMemory(of: session)
    }
}

/// Connects the membership protocol to the rest of the node.
extension Node {
    /// Runs one step of the membership state machine and applies its effects.
    func stepGossip(_ step: (Membership, Instant, inout [GossipEffect]) -> Void) {
        var effects: [GossipEffect] = []
        context.updateGossip { step($0, $1, &effects) }
        var changed = false
        var hasSeenStranger = false
        for effect in effects {
            switch effect {
            case .send(let bytes, let address):
                context.perform(.datagram(bytes, to: address))
            case .changed(let event):
                changed = true
                context.handleMemberEvent(event)
            case .strangerSeen: hasSeenStranger = true
            case .sourceChanged(let advertised, let source):
                context.perform(.peerSource(source, advertised: advertised))
            case .rejected(let rejection): gossipFilter.log(rejection, context)
            case .bootEpochBehind(let known):
                guard known >= context.bootEpoch else { break }
                context.adopt(bootEpoch: known + 1)
                context.log(
                    .warning, "boot-epoch-raised", ["boot_epoch": .count(Int(clamping: known + 1))])
                guard context.topology != nil else { break }
                register.forgetVotes(context)
                recovery.start(context, replica)
            case .stream(let bytes, let peer):
                _ = context.send(.membership, context.nextID(), bytes, to: peer)
            case .broadcast(let broadcast): formation.handle(broadcast, context)
            case .resolve(let name): context.perform(.resolve(name))
            case .displaced(let address): context.haltAsDuplicate(of: address)
            }
        }
        if hasSeenStranger { formation.chooseCluster(context) }
        if changed { membersChanged() }
    }

    /// Updates the peers, cluster formation and topology after a member's liveness or metadata has
    /// changed.
    private func membersChanged() {
        let unreachable = context.peers.all.filter { $0.isConnected && !$0.isReachable }.map(\.id)
        context.updatePeers()
        for peer in unreachable where context.isReachable(peer) { peerReturned(peer) }
        seekTopology()
    }
}

/// Applies the decisions of `ClusterFormation` to the other components.
extension Node {
    /// Starts the node. It adopts the stored topology if there is one, forms a single-node cluster
    /// if it has no seeds, and otherwise looks for other nodes.
    func start(with stored: Topology?) {
        guard !configuration.staysOut else {
            return context.log(.warning, "staying-out", ["hint": .text(notReadyFailure.message)])
        }
        formation.updateMetadata(context, replica)
        if let topology = stored ?? formation.formAlone(context) { adopt(topology) }
        if context.topology == nil {
            // A node that has left a cluster starts as a new one.
            context.forgetVotes()
            context.timers.add(.formation, due: context.now.instant)
        }
        stepGossip { $0.start(now: $1, into: &$2) }
        context.persist()
    }

    /// Adopts `new` if it is a newer topology of this node's cluster.
    func adopt(_ new: Topology) {
        guard !configuration.staysOut, formation.accepts(new, context) else { return }
        let old = context.topology
        if old == nil, !hasStoredTopology { replica.checkForLostDirectory(in: new, context) }
        let changed = old.map(new.partitionsChanged) ?? PartitionSet()
        // The masters of the old topology publish the events that were stored under it.
        distributeChanges()
        keyspaceQueries.recordMasters(of: changed, context, replica)
        // Tallies and batch frames belong to the old owners and the old epoch.
        writes.prepareToReroute(changed, context)
        reads.prepareToReroute(changed, context, replica)
        for peer in context.peers.all { peer.outbox.closeFrame() }
        replica.setDigestSecret(new.settings.digestSecret)
        formation.switchTopology(to: new, context, replica)
        // Peers get the topology before any request that was routed by it (rule M1).
        let message = TopologyMessage(new).encoded()
        for peer in context.peers.all where peer.isConnected {
            _ = context.send(.topology, context.nextID(), message, to: peer.id)
        }
        journalService.switchTopology(after: old, context, replica)
        let emptied = replica.applyResets(of: new, after: old, context)
        for partition in emptied { journalService.raiseFloor(of: partition, context) }
        if !emptied.isEmpty { tracker.invalidateAll() }
        let eviction = context.limits.eviction
        context.applySettings(of: new, after: old)
        if context.limits.eviction != eviction { maintenance.beginCycle(context, replica) }
        replica.partitions.lease.adopt(new, after: old, context)
        // Work continues only when all components know the new owners.
        callComponents(.adopt(new, after: old))
        callComponents(.reroute(changed))
        formation.updateMetadata(context, replica)
        reporter.broadcastIfChanged(context, replica)
        context.emit(.transfersAdvanced)
    }

    /// Forms a cluster if possible, and requests the topology from members that have a newer one.
    func seekTopology() {
        if let formed = formation.formIfReady(context, replica) { adopt(formed) }
        formation.pullNewerTopology(context)
    }

    /// Retries cluster formation every retry interval until the node has a topology.
    private func handleFormationTimer() {
        guard context.topology == nil else { return }
        seekTopology()
        if let state = formation.replacementState(context) {
            return context.perform(.restart(as: state))
        }
        formation.logStatusIfDue(context)
        context.timers.add(.formation, due: context.now.instant + context.timeouts.retry)
    }

    /// Returns the successor of this node, which has no data and joins the cluster of the nodes at
    /// `addresses`. The runtime must have closed all connections.
    package func rejoining(through addresses: [GrepvineAddress]) -> Node {
        let seeds = configuration.seeds
        let added = addresses.prefix(3).filter { !seeds.contains($0) }
        context.reconfigure {
            $0.seeds += added
            // If that cluster disappears, a node without seeds of its own continues alone.
            if seeds.isEmpty { $0.expectedNodes = 1 }
        }
        access = AccessControl()
        tracker = KeyTracker()
        let next = restarting(as: PersistedNodeState(id: id, bootEpoch: context.bootEpoch + 1))
        next.context.reconfigure { $0.seeds = seeds }
        next.formation.temporarySeeds = added
        if next.topology == nil, let cluster = splitBrain.rival?.id ?? topology?.clusterID {
            next.formation.follow(cluster, next.context)
            next.formation.updateMetadata(next.context, next.replica)
        }
        return next
    }

    /// Returns the successor of this node: another boot or another member, with an empty store. It
    /// takes over the pending effects and the clients, and this node must not be used again.
    package func restarting(as state: PersistedNodeState) -> Node {
        // Announce that the old identity leaves, and close the connections made under it.
        stepGossip { $0.leave(now: $1, into: &$2) }
        context.perform(.peers([]))
        for peer in context.peers.all { pubSub.linkDown(peer.id, context, replica) }
        var configuration = configuration
        configuration.keyring = keyring.ring
        let retired = replica.retire()
        let next = Node(
            configuration: configuration, state: state, seed: formation.generator.next(),
            now: context.now, segmentLog: replica.store.segmentLog)
        next.replica.inheritFiles(retired)
        next.access = access
        swap(&next.tracker, &tracker)
        next.pubSub = pubSub
        next.context.keyEventNames.wanted = context.keyEventNames.wanted
        next.effects = effects + next.effects
        next.context.metrics = context.metrics
        next.gossipFilter = gossipFilter
        next.context.slice.clock = context.slice.clock
        next.context.budget.smallBufferBytes = context.budget.smallBufferBytes
        next.pubSub.resume(next.context)
        return next
    }
}

/// Connects the rebalancer to the topology register and the transfers.
extension Node {
    /// Requests a change of the topology. The reply is the topology that starts it, or a failure.
    package func submit(_ change: TopologyChange, _ request: RequestID) {
        guard requireTopology(request) else { return }
        rebalancer.submit(.topology(change, request), context)
        stepRebalance()
        dispatchEvents()
    }

    /// Tells the members that this node is shutting down. It is not ready from now on.
    package func announceStop() {
        rebalancer.isStopping = true
        stepRebalance()
        dispatchEvents()
    }

    package var isStopping: Bool { rebalancer.isStopping }

    /// This node's view of the members; nil without a topology.
    package var clusterView: ClusterView? { rebalancer.view(context) }

    package func topologyReport(after change: TopologyChange?) -> Response {
        rebalancer.report(after: change, context, replica) ?? .failure(notReadyFailure)
    }

    /// The reasons why the current rebalance cannot proceed; empty if none is known.
    package var rebalanceObstacles: [String] {
        guard case .topologyReport(let report) = topologyReport(after: nil) else { return [] }
        return report.obstacles
    }

    /// Suspends, resumes or gives up the records and all that stems from them (rule M7).
    private func leaseChanged(_ change: MembershipLease.Change) {
        recovery.handle(change, context, replica)
        if change == .replaced { handoff = HintedHandoff(seed: store.configuration.seed) }
        // No exchange of records outlasts the lease under which it began.
        for peer in context.peers.all.filter(\.isConnected).map(\.id) where change == .expired {
            antiEntropy.linkDown(peer, context, replica)
            antiEntropy.linkUp(peer, context, replica)
        }
        for partition in Partition.all { journalService.raiseFloor(of: partition, context) }
        tracker.invalidateAll()
    }

    /// Advances the change of the topology, and ends the last stage of a shrinking cluster.
    func tickRebalancing() {
        call(in: nil) { stepRebalance() }
        if context.mayBecomeSoleOwner(replica), !hasRequestsInFlight { context.becomeSoleOwner() }
        let mayShutDown = rebalancer.mayShutDown(hasGreps: !greps.streams.isEmpty, context)
        guard mayShutDown, replica.moves.dropCount == 0, let members = topology?.members else {
            return
        }
        let rejoins = rebalancer.hasInheritedLeave && !replica.isPersistent
        context.perform(rejoins ? .rejoin(through: members.map(\.address)) : .shutDown)
    }

    /// Reports this node's progress, and proposes the next topology if there is one.
    func stepRebalance() {
        var flags = recovery.reportFlags(replica)
        if formation.wantsToJoin(context) { flags.insert(.wantsToJoin) }
        if isStopping { flags.insert(.isStopping) }
        rebalancer.announce(
            RebalanceReport(flags, context, replica), watermark: { watermark }, context)
        defer { access.changes.confirm(by: rebalancer.reports, context) }
        guard register.isIdle(context), let next = rebalancer.nextTopology(context) else { return }
        guard next.epoch != context.epoch + 1 else {
            return register.propose(next, awaitsLeases: rebalancer.awaitsLeases, context)
        }
        context.log(.warning, "council-bypassed", ["epoch": .count(Int(clamping: next.epoch))])
        adopt(next)
    }
}
