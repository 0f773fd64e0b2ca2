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
    /// What all parts share: who the node is, the cluster, the store, and what goes out.
    package var ground: Ground
    package let started: Instant

    // The parts. Each changes its own state and the ground, and leaves word for the others in
    // `ground.events`.

    /// Coordinates writes (section 6).
    var writes: Writes
    /// Coordinates reads (section 7).
    var reads: Reads
    /// Answers Swift clients that ask the owners of a key themselves.
    package let directClients = DirectClients()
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
    private var storeUpkeep = StoreUpkeep()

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
        ground = Ground(
            configuration: configuration, id: state.id, bootEpoch: state.bootEpoch, gossip: gossip,
            store: store, firstID: firstID, now: now)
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
        if let keeper { ground.store.keep(with: keeper) }
        if let kept { ground.adopt(kept) }
        start(with: state.topology)
    }

    /// The one entrance. What follows from the event lies in `effects` and the outboxes.
    package mutating func handle(_ event: Event, at now: Moment) {
        ground.advance(to: now)
        switch event {
        case .request(let request, let id, let deadline):
            onRequest(request, id, deadline: deadline)
        case .frame(let header, let body, let peer):
            onFrame(header, body, from: peer)
        case .datagram(let bytes, let address):
            guard gossipGuard.admits(bytes, from: address, &ground) else { break }
            gossiped { $0.receive(bytes, from: address, now: $1, into: &$2) }
        case .opened(let opened, let address):
            guard let datagram = gossipGuard.admit(opened, from: address, &ground) else { break }
            gossiped { $0.receive(datagram, size: opened.size, from: address, now: $1, into: &$2) }
        case .unopened(let datagram, let address):
            gossipGuard.onUnopened(datagram, from: address, &ground)
        case .keyring(let event): keyring.onKeyring(event, &ground)
        case .linkUp(let peer, let version): linkUp(peer, speaking: version)
        case .linkDown(let peer): linkDown(peer)
        case .searched(let report): greps.onSearched(report, &ground)
        case .indexed(let report): indexing.onIndexed(report, &ground)
        case .sessionClosed(let session):
            greps.close(of: session, &ground)
            operations.endAll(of: session, &ground)
            publishing.subscriptions.removeAll(of: session)
        case .resolved(let name, let addresses):
            gossiped { $0.resolved(name, to: addresses, now: $1, into: &$2) }
        case .inquired(let findings): formation.onInquired(findings, &ground)
        case .dataPlane(let isHealthy):
            gossiped { membership, now, _ in membership.update(isHealthy: isHealthy, now: now) }
        case .leaving: gossiped { $0.leave(now: $1, into: &$2) }
        case .wake: wake()
        }
        passOn()
        if !isGathering { startReady() }
        ground.tellDecisions()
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
                operations.startRound(on: key, &ground)
                passOn()
            }
            if ground.order.hasReady { startWaiting() }
        } while !operations.ready.isEmpty
    }

    /// Takes the events of parts to the parts that they concern, each with all that follows from it
    /// before the next.
    ///
    /// - Parameter start: where those begin that are passed on; the ones before it are under way.
    mutating func passOn(from start: Int = 0) {
        guard start < ground.events.count else { return }
        var next = start
        while next < ground.events.count {
            let event = ground.events[next]
            next += 1
            let told = ground.events.count
            pass(event)
            if ground.events.count > told { passOn(from: told) }
        }
        ground.events.removeLast(ground.events.count - start)
    }

    private mutating func pass(_ event: InternalEvent) {
        switch event {
        case .dirty(let partition, let owner): repair.markDirty(partition, at: owner, &ground)
        case .missed(let write, let owners): hints.keep(of: write, for: owners, &ground)
        case .silent(let owner): gossiped { $0.suspect(owner, now: $1, into: &$2) }
        case .lost:
            recovery.goOn(&ground)
            formation.updateMetadata(&ground)
        case .forgot(let partition):
            recovery.restart(partition)
            recovery.goOn(&ground)
        case .flushed(let number, let peer): flushes.flushed(number, for: peer, &ground)
        case .metadata: formation.updateMetadata(&ground)
        case .message(let message, let envelope): message.deliver(envelope, to: &self)
        case .searchLost(let search): greps.fail(search: search, &ground)
        case .read(let order):
            reads.read(
                order.key, level: .quorum, atLeast: order.atLeast, ballot: order.ballot,
                purpose: order.purpose, deadline: order.deadline, &ground)
        case .write(let write): writes.write(write, &ground)
        case .change(let mutation, let level, let purpose, let deadline):
            writes.write(mutation, level: level, purpose: purpose, deadline: deadline, &ground)
        case .hasRead(_, .opposed(let id), let outcome):
            writes.hasRead(outcome, of: id, &ground)
        case .hasRead(let key, let purpose, let outcome):
            operations.hasRead(key, purpose, outcome, &ground)
        case .hasWritten(.readRepair(let repair), let partition, let outcome):
            reads.onRepaired(repair, partition, with: outcome, &ground)
        case .hasWritten(let purpose, _, let outcome):
            operations.hasWritten(purpose, outcome, &ground)
        case .arrived(let key): operations.onArrival(at: key, &ground)
        case .publish(let payload, let channel):
            publishing.publish(payload, to: channel, nil, &ground)
        }
    }

    /// When to send `.wake`, unless something else happens before.
    package var nextWake: Instant {
        // In pairs: `min` of more than three values allocates.
        var next = min(ground.gossip.nextWake, ground.deadlines.next ?? .distantFuture)
        next = min(next, min(ground.pauses.next ?? .distantFuture, reads.hedging.next))
        next = min(next, min(recovery.nextRound, repair.nextDue))
        return min(min(next, nextUpkeep), min(storeUpkeep.next, nextOrdinary))
    }

    /// When some ordinary read or write has waited too long.
    private var nextOrdinary: Instant {
        let write = writes.ordinary.oldest.map { writes.ordinary[$0].began } ?? .distantFuture
        let read = reads.ordinary.oldest.map { reads.ordinary[$0].began } ?? .distantFuture
        let oldest = min(write, read)
        return oldest == .distantFuture ? oldest : oldest + ground.timeouts.retry
    }

    private mutating func wake() {
        if ground.gossip.nextWake <= ground.now.instant { gossiped { $0.wake(now: $1, into: &$2) } }
        writes.ordinaryDue(&ground)
        reads.ordinaryDue(&ground)
        passOn()
        for deadline in ground.takeDeadlines() {
            pass(deadline)
            passOn()
        }
        reads.hedgeDue(&ground)
        clocks.compare(&ground)
        passOn()
        if recovery.nextRound <= ground.now.instant { recovery.retry(&ground) }
        if repair.nextDue <= ground.now.instant { repair.due(&ground) }
        if storeUpkeep.next <= ground.now.instant { storeUpkeep.goOn(&ground) }
        if nextUpkeep <= ground.now.instant {
            nextUpkeep = ground.now.instant + .milliseconds(100)
            storeUpkeep.begin(&ground)
            ground.noteClock()
            indexing.look(&ground)
            memory.watch(&ground)
            if let larger = formation.considerAdmitting(&ground) { adopt(larger) }
            hints.tend(&ground)
            passOn()
            ground.noteIsolation()
            repair.tellBehind(&ground)
            repair.catchUp(&ground)
            writes.giveBackRoom()
            reads.giveBackRoom()
            ground.order.giveBackRoom()
            operations.endOldPromises(&ground)
            operations.tendPieces(&ground)
            ground.keptAnswers.tend(now: ground.now.instant)
            operations.noteAwaited(&ground)
            publishing.invalidateCaches(&ground)
            publishing.tellOfKeys(&ground)
            passOn()
            repair.sweepExchanges(&ground)
            fences.sweepRounds(&ground)
            if fences.isSurveyDue(&ground) { fences.survey(from: watermark, &ground) }
            if ground.configuration.plantedBug == .ageBasedPurge { fences.purgeByAge(&ground) }
            repair.scrub(&ground)
        }
    }

    private mutating func pass(_ deadline: Deadline) {
        switch deadline {
        case .write(let id): writes.due(id, &ground)
        case .read(let id): reads.due(id, &ground)
        case .askAgain(let id): writes.askAgainDue(id, &ground)
        case .operation(let key): operations.operationDue(key)
        case .program(let id): operations.programDue(id, &ground)
        case .handed(let number): operations.handedDue(number, &ground)
        case .publication(let number): publishing.due(number, &ground)
        case .flush(let number): flushes.due(number, &ground)
        case .pull(let id): recovery.pullDue(id, &ground)
        case .fetch(let name): repair.fetchDue(name, &ground)
        case .stream(let id): greps.due(id, &ground)
        case .resting(let search): greps.restDue(search, &ground)
        case .search(let id): greps.searchDue(id, &ground)
        case .keys(let id): keyQueries.due(id, &ground)
        case .keyring(let id): keyring.due(id, &ground)
        case .formation: formationDue()
        case .recovery: recovery.goOn(&ground)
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
