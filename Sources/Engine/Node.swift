package import GrepvineDistCore
import GrepvineGossip
package import GrepvineStorage
import GrepvineTransport

/// One node of the cluster as a value: an event and the time go in, effects come out (section 1).
/// It never waits, reads a clock, rolls dice or opens anything; the server's runtime and the
/// simulator drive the very same value.
///
/// Effects gather in `effects` and frames in the outboxes of `peers`, until the runtime takes them.
package struct Node: ~Copyable {
    /// State shared by the components: identity, clocks, peers, timers and pending output.
    package var context: NodeContext
    /// The data that this node stores as an owner. Other modules change it only through `Node`.
    package internal(set) var replica: LocalReplica
    package let started: Instant

    // The components. Each changes its own state, the context and the replica, and notifies the
    // others through `context.events`.

    /// Coordinates writes (section 6).
    var writes: Writes
    /// Coordinates reads (section 7).
    var reads: Reads
    /// Answers Swift clients that ask the owners of a key themselves.
    let directClients = DirectClients()
    /// Atomic operations, scripts and transactions (C1–C5).
    var operations = Operations()
    /// FLUSHALL.
    var flushes = Flushes()
    /// PUBLISH and SUBSCRIBE.
    package var publishing = Publishing()
    /// DBSIZE and SCAN.
    package var keyQueries = KeyQueries()
    /// Greps of clients, and searches of this node's own replicas (G1–G4).
    package var greps = Greps()
    /// Makes the indexes that greps use.
    var indexing = Indexing()
    /// Hinted handoff: writes that other owners missed (H1, H2).
    var hints = Hints()
    /// Anti-entropy: compares partitions with co-owners and exchanges what differs (A1–A3).
    var repair: Repair
    /// Copies partitions from co-owners after this node came back with less than it had (R5).
    var recovery: Recovery
    /// The stability fence: purges tombstones that all owners hold (T1–T5).
    var fences: Fences
    /// Compares the wall clocks of the members (docs/decisions/0031).
    var clocks = Clocks()
    /// The keys that gossip is sealed with (S6).
    var keyring = Keyrings()
    /// How a node without a topology comes to one (P5).
    var formation: Formation
    /// Which datagrams are listened to (S6).
    package internal(set) var gossipGuard: GossipGuard
    /// Whether the memory limit keeps this node from taking writes.
    var memory = MemoryWatch()
    /// Scripts by the hash that clients name them by.
    package var scripts = ScriptCache()

    /// The next request may be about the same key: operations wait for it, to be done in one step.
    package var isGathering = false
    private var nextUpkeep = Instant.start
    /// Keys of other owners at which this node has recently seen chunked collections.
    var longElsewhere: Set<KeyHash> = []

    /// - Parameters:
    ///   - state: what an earlier start left behind; the boot epoch in it is already raised.
    ///   - seed: all the randomness that the node will ever have.
    ///   - keeper: has a copy of the node's records; nil for a node that has them in memory only.
    ///   - kept: the records that an earlier start left behind.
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

    /// The one entrance. What follows from the event lies in `effects` and the outboxes.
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

    /// No further request follows for now.
    package mutating func endGathering() {
        let hasGathered = isGathering || !operations.ready.isEmpty
        isGathering = false
        if hasGathered { startReady() }
    }

    /// Begins what waits for others that have ended, or for more of its kind.
    private mutating func startReady() {
        // What ends lets others begin, which may end at once.
        repeat {
            while let key = operations.ready.popLast() {
                operations.startRound(on: key, &context, &replica)
                passOn()
            }
            if context.replies.order.hasReady { startWaiting() }
        } while !operations.ready.isEmpty
    }

    /// Takes the events of parts to the parts that they concern, each with all that follows from it
    /// before the next.
    ///
    /// - Parameter start: where those begin that are passed on; the ones before it are under way.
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

    /// When to send `.wake`, unless something else happens before.
    package var nextWake: Instant {
        // In pairs: `min` of more than three values allocates.
        var next = min(context.gossip.nextWake, context.timers.next)
        next = min(next, reads.hedging.next)
        next = min(next, min(recovery.nextRound, repair.nextDue))
        return min(min(next, nextUpkeep), min(replica.upkeep.next, nextOrdinary))
    }

    /// When some ordinary read or write has waited too long.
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
    /// What had expired by then has expired on every clock that is right to within half a second.
    /// Readers are told at once; only from then on the value itself is given up.
    var certainlyPast: WallTime { wall + .seconds(-1) }
}

/// What may come due. The thing itself may be long gone by then.
enum Deadline {
    case write(UInt64)
    case read(UInt64)
    /// Owners of a write may say more now.
    case askAgain(UInt64)
    /// Operations on a key go on after others were ahead of them.
    case operation(Key)
    /// A program begins anew.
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
