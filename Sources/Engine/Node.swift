package import GrepvineDistCore
import GrepvineGossip
package import GrepvineStorage
import GrepvineTransport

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
    var writes: Writes
    /// Coordinates reads.
    var reads: Reads
    /// Serves Swift clients that contact the owners of a key directly.
    let directClients = DirectClients()
    /// Runs atomic commands, scripts and transactions with Paxos (C1–C5).
    var operations = Operations()
    /// Coordinates FLUSHALL.
    var flushes = Flushes()
    /// Delivers Pub/Sub messages and keyspace notifications.
    package var publishing = Publishing()
    /// Coordinates DBSIZE and SCAN.
    package var keyQueries = KeyQueries()
    /// Coordinates greps for clients and searches this node's data (G1–G4).
    package var greps = Greps()
    /// Builds the trigram indexes for grep.
    var indexing = Indexing()
    /// Stores and replays writes that other owners missed (H1, H2).
    var hints = Hints()
    /// Compares partitions with their other owners and exchanges the differences (A1–A3).
    var repair: Repair
    /// Copies partitions from their other owners after this node has lost data (R5).
    var recovery: Recovery
    /// Advances the purge horizon and purges tombstones that all owners hold (T1–T5).
    var fences: Fences
    /// Compares the wall clocks of the members (decision 0031).
    var clocks = Clocks()
    /// Keeps the gossip encryption keys in sync across the cluster (S6).
    var keyring = Keyrings()
    /// Forms or joins a cluster and adopts new topologies (P5).
    var formation: Formation
    /// Applies encryption and replay checks to incoming gossip (S6).
    package internal(set) var gossipGuard: GossipGuard
    /// Tracks whether the memory limit is causing writes to be rejected.
    var memory = MemoryWatch()
    /// Scripts, by the SHA-1 hash that EVALSHA uses.
    package var scripts = ScriptCache()

    /// Set while more requests are about to follow. Atomic commands are held back meanwhile, so
    /// that those on the same key share one Paxos round.
    package var isGathering = false
    private var nextUpkeep = Instant.start
    /// Keys of other owners at which this node has recently seen chunked collections.
    var longElsewhere: Set<KeyHash> = []

    /// Creates and starts a node.
    ///
    /// - Parameters:
    ///   - state: The state persisted by the previous boot, with the boot epoch already raised.
    ///   - seed: The seed for all of the node's randomness.
    ///   - segmentLog: The on-disk log of the node's records; nil for an in-memory node.
    ///   - persisted: The records persisted by the previous boot.
    package init(
        configuration: NodeConfiguration, state: PersistentState, seed: UInt64, now: Moment,
        keeper: (any SegmentKeeper)? = nil, kept: KeptRecords? = nil
    ) {
        var generator = SeededGenerator(seed: seed)
        let store = RecordStore(
            configuration: StoreConfiguration(
                memoryLimit: configuration.limits.memory,
                evicts: configuration.limits.eviction == .s3fifo, cools: keeper != nil,
                evictionsRemembered: configuration.limits.evictionsRemembered,
                seed: generator.next()))
        let timeouts = configuration.timeouts
        formation = Formation(generator: SeededGenerator(seed: generator.next()))
        recovery = Recovery(settled: now.instant + timeouts.operation + timeouts.retry)
        let firstID = generator.next() >> 8
        let gossip = Membership(
            identity: Identity(id: state.id, bootEpoch: state.bootEpoch),
            name: configuration.name, address: configuration.address,
            cluster: configuration.cluster, metadata: Metadata(),
            configuration: configuration.gossip, seeds: configuration.seeds,
            seed: generator.next(), isSealed: configuration.gossipEncryption.seals)
        context = NodeContext(
            configuration: configuration, id: state.id, bootEpoch: state.bootEpoch, gossip: gossip,
            firstID: firstID, now: now)
        replica = LocalReplica(store: store, keeper: keeper, timeouts: timeouts)
        started = now.instant
        writes = Writes(firstID: firstID)
        reads = Reads(firstID: firstID, now: now.instant)
        repair = Repair(
            generator: SeededGenerator(seed: firstID ^ 0x5eed), settings: configuration.repair,
            now: now.instant)
        fences = Fences(now: now.instant)
        gossipGuard = GossipGuard(
            configuration.gossipEncryption, senders: configuration.gossip.maximumMembers)
        keyring.ring = configuration.keyring
        if let kept { replica.restore(kept, &context) }
        start(with: state.topology)
    }

    /// Handles one event, leaving the resulting output in `effects` and the outboxes.
    package mutating func handle(_ event: Event, at now: Moment) {
        replica.advance(to: now, &context)
        switch event {
        case .request(let request, let id, let deadline):
            onRequest(request, id, deadline: deadline)
        case .frame(let header, let body, let peer):
            onFrame(header, body, from: peer)
        case .datagram(let bytes, let address):
            guard gossipGuard.admits(bytes, from: address, &context) else { break }
            gossiped { $0.receive(bytes, from: address, now: $1, into: &$2) }
        case .opened(let opened, let address):
            guard let datagram = gossipGuard.admit(opened, from: address, &context) else { break }
            gossiped { $0.receive(datagram, size: opened.size, from: address, now: $1, into: &$2) }
        case .unopened(let datagram, let address):
            gossipGuard.onUnopened(datagram, from: address, &context)
        case .keyring(let event): keyring.onKeyring(event, &context)
        case .linkUp(let peer, let version): linkUp(peer, speaking: version)
        case .linkDown(let peer): linkDown(peer)
        case .searched(let report): greps.onSearched(report, &context, &replica)
        case .indexed(let report): indexing.onIndexed(report, &context, &replica)
        case .sessionClosed(let session):
            greps.close(of: session, &context)
            operations.endAll(of: session, &context, &replica)
            publishing.subscriptions.removeAll(of: session)
        case .resolved(let name, let addresses):
            gossiped { $0.resolved(name, to: addresses, now: $1, into: &$2) }
        case .inquired(let findings): formation.onInquired(findings, &context)
        case .dataPlane(let isHealthy):
            gossiped { membership, now, _ in membership.update(isHealthy: isHealthy, now: now) }
        case .leaving: gossiped { $0.leave(now: $1, into: &$2) }
        case .wake: wake()
        }
        passOn()
        if !isGathering { startReady() }
        replica.tellDecisions(&context)
    }

    /// Ends a batch of requests and starts the atomic commands that were held back.
    package mutating func endGathering() {
        let hasGathered = isGathering || !operations.ready.isEmpty
        isGathering = false
        if hasGathered { startReady() }
    }

    /// Starts the atomic commands and requests that were held back for batching or for an earlier
    /// request on their key.
    private mutating func startReady() {
        // Finishing one request can unblock others, which may also finish immediately.
        repeat {
            while let key = operations.ready.popLast() {
                operations.startRound(on: key, &context, &replica)
                passOn()
            }
            if context.replies.order.hasReady { startWaiting() }
        } while !operations.ready.isEmpty
    }

    /// Delivers the queued internal events depth-first: all events caused by one are handled before
    /// the next.
    ///
    /// - Parameter start: Index of the first event to deliver. Earlier events belong to an
    ///   enclosing call.
    mutating func passOn(from start: Int = 0) {
        guard start < context.events.count else { return }
        var next = start
        while next < context.events.count {
            let event = context.events[next]
            next += 1
            let told = context.events.count
            pass(event)
            if context.events.count > told { passOn(from: told) }
        }
        context.events.removeLast(context.events.count - start)
    }

    private mutating func pass(_ event: InternalEvent) {
        switch event {
        case .dirty(let partition, let owner): repair.markDirty(partition, at: owner, &context)
        case .missed(let write, let owners): hints.keep(of: write, for: owners, &context)
        case .silent(let owner): gossiped { $0.suspect(owner, now: $1, into: &$2) }
        case .lost:
            recovery.goOn(&context, replica)
            formation.updateMetadata(&context, replica)
        case .forgot(let partition):
            recovery.restart(partition)
            recovery.goOn(&context, replica)
        case .flushed(let number, let peer): flushes.flushed(number, for: peer, &context, &replica)
        case .metadata: formation.updateMetadata(&context, replica)
        case .message(let message, let envelope): message.deliver(envelope, to: &self)
        case .searchLost(let search): greps.fail(search: search, &context, replica)
        case .read(let order):
            reads.read(
                order.key, level: .quorum, atLeast: order.atLeast, ballot: order.ballot,
                purpose: order.purpose, deadline: order.deadline, &context, &replica)
        case .write(let write): writes.write(write, &context, &replica)
        case .change(let mutation, let level, let purpose, let deadline):
            writes.write(
                mutation, level: level, purpose: purpose, deadline: deadline, &context, &replica)
        case .hasRead(_, .opposed(let id), let outcome):
            writes.hasRead(outcome, of: id, &context, &replica)
        case .hasRead(let key, let purpose, let outcome):
            operations.hasRead(key, purpose, outcome, &context, &replica)
        case .hasWritten(.readRepair(let repair), let partition, let outcome):
            reads.onRepaired(repair, partition, with: outcome, &context, &replica)
        case .hasWritten(let purpose, _, let outcome):
            operations.hasWritten(purpose, outcome, &context, &replica)
        case .arrived(let key): operations.onArrival(at: key, &context)
        case .publish(let payload, let channel):
            publishing.publish(payload, to: channel, nil, &context)
        }
    }

    /// When the runtime must next deliver `.wake`. Any event can change this time.
    package var nextWake: Instant {
        // Compare in pairs, because `min` with more than three arguments allocates.
        var next = min(context.gossip.nextWake, context.timers.next)
        next = min(next, reads.hedging.next)
        next = min(next, min(recovery.nextRound, repair.nextDue))
        return min(min(next, nextUpkeep), min(replica.upkeep.next, nextOrdinary))
    }

    /// When the oldest pending fast-path read or write reaches the retry timeout.
    private var nextOrdinary: Instant {
        let write = writes.ordinary.oldest.map { writes.ordinary[$0].began } ?? .distantFuture
        let read = reads.ordinary.oldest.map { reads.ordinary[$0].began } ?? .distantFuture
        let oldest = min(write, read)
        return oldest == .distantFuture ? oldest : oldest + context.timeouts.retry
    }

    private mutating func wake() {
        if context.gossip.nextWake <= context.now.instant {
            gossiped { $0.wake(now: $1, into: &$2) }
        }
        writes.ordinaryDue(&context)
        reads.ordinaryDue(&context, &replica)
        passOn()
        for deadline in context.timers.takeDue(at: context.now.instant) {
            pass(deadline)
            passOn()
        }
        reads.hedgeDue(&context, &replica)
        clocks.compare(&context, &replica)
        passOn()
        if recovery.nextRound <= context.now.instant { recovery.retry(&context, replica) }
        if repair.nextDue <= context.now.instant { repair.due(&context, replica) }
        if replica.upkeep.next <= context.now.instant { replica.continueUpkeep(context) }
        if nextUpkeep <= context.now.instant {
            nextUpkeep = context.now.instant + .milliseconds(100)
            replica.beginUpkeep(context)
            replica.noteClock(context)
            indexing.look(&context, &replica)
            memory.watch(&context, replica)
            if let larger = formation.considerAdmitting(&context, replica) { adopt(larger) }
            hints.tend(&context)
            passOn()
            replica.noteIsolation(context)
            repair.tellBehind(&context)
            repair.catchUp(&context, &replica)
            writes.giveBackRoom()
            reads.giveBackRoom()
            context.replies.order.giveBackRoom()
            operations.endOldPromises(&context, &replica)
            operations.tendPieces(&context, &replica)
            replica.keptAnswers.tend(now: context.now.instant)
            operations.noteAwaited(&replica)
            publishing.invalidateCaches(&context)
            publishing.tellOfKeys(&context, &replica)
            passOn()
            repair.sweepExchanges(&context, replica)
            fences.sweepRounds(&context, &replica)
            if fences.isSurveyDue(&context, replica) {
                fences.survey(from: watermark, &context, &replica)
            }
            if context.configuration.plantedBug == .ageBasedPurge {
                fences.purgeByAge(&context, &replica)
            }
            repair.scrub(&context, &replica)
        }
    }

    private mutating func pass(_ deadline: Deadline) {
        switch deadline {
        case .write(let id): writes.due(id, &context, &replica)
        case .read(let id): reads.due(id, &context, &replica)
        case .askAgain(let id): writes.askAgainDue(id, &context, &replica)
        case .operation(let key): operations.operationDue(key)
        case .program(let id): operations.programDue(id, &context, &replica)
        case .handed(let number): operations.handedDue(number, &context, &replica)
        case .publication(let number): publishing.due(number, &context)
        case .flush(let number): flushes.due(number, &context, &replica)
        case .pull(let id): recovery.pullDue(id, &context, replica)
        case .fetch(let name): repair.fetchDue(name, &context, replica)
        case .stream(let id): greps.due(id, &context, replica)
        case .resting(let search): greps.restDue(search, &context, replica)
        case .search(let id): greps.searchDue(id, &context)
        case .keys(let id): keyQueries.due(id, &context, replica)
        case .keyring(let id): keyring.due(id, &context)
        case .formation: formationDue()
        case .recovery: recovery.goOn(&context, replica)
        }
    }
}

extension Moment {
    /// The wall time minus one second. An expiry before this time has passed on every clock that is
    /// accurate to half a second. Reads treat a value as missing as soon as it expires, but it is
    /// discarded only after this margin.
    var certainlyPast: WallTime { wall + .seconds(-1) }
}

/// Identifies the work to resume when a timer fires. Timers are never cancelled, so that work may
/// already have finished.
enum Deadline {
    case write(UInt64)
    case read(UInt64)
    /// Queries a write's replicas again, since they may now be able to reply.
    case askAgain(UInt64)
    /// Retries the atomic commands on a key after they were preempted.
    case operation(Key)
    /// Restarts a transaction.
    case program(UInt64)
    case handed(UInt64)
    case flush(UInt64)
    case publication(UInt64)
    case pull(UInt64)
    case fetch(ExchangeName)
    case stream(UInt64)
    case resting(UInt64)
    case search(UInt64)
    case keys(UInt64)
    case keyring(UInt64)
    case formation
    case recovery
}
