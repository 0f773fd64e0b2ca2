import GrepvineDataTypes
package import GrepvineDistCore
package import GrepvineNodeCore
import GrepvineStorage
import GrepvineTransport

/// A key that clients of this node hold in their caches.
package struct TrackedEntry {
    let state: KeyState
    /// When the value, or a field of it, expires.
    var expiry: GrepvineTime?
    /// When the first of the clients that are blocked on the key began to wait. If set, `expiry`
    /// may be unknown.
    var waitingSince: GrepvineTime?
    /// The clients that hold the key. Until the next sweep, some of them may have released it.
    var clients: Set<UInt64> = []

    func registration(of key: GrepvineKey) -> VersionedKey {
        var registration = VersionedKey(key: key, state: state)
        registration.waitingSince = waitingSince
        return registration
    }
}

/// The notice that a key on which clients are blocked may have changed.
package struct WakeUp {
    let key: GrepvineKey
    /// The key's new version; `.zero` if the registration has ended for another reason.
    let cause: GrepvineVersion
    /// The number of other nodes on which a client has been blocked for longer.
    let rank: Int
}

/// The component that knows which keys this node's clients cache (docs/design/client.md). It
/// registers them with their owners, and passes on the invalidations: to Redis clients as push
/// messages, and to Swift clients as responses to their polls.
package struct KeyTracker: ~Copyable {
    private let inPlace = InPlace()
    /// The interval between two calls of `tick`, each of which sends a heartbeat.
    private static let heartbeatInterval = Duration.milliseconds(100)
    /// How long a partition's keys stay cached without a confirmation (rule I4).
    static let confirmationTimeout = Duration.seconds(1)
    /// The longest read whose result is tracked. A slower one would leave too little time for the
    /// first confirmation.
    private static let maxReadTime = Duration.milliseconds(500)
    /// An estimate of the memory in bytes for each pair of a key and a client. All clients share
    /// the bytes of the key with the table.
    private static let holdSize = 64
    /// The most keys that a client releases at once. More are left to a sweep, which takes this
    /// many partitions in each tick.
    private static let maxReleasedKeys = 1024
    private static let sweptPartitions = 16
    /// A cache answers its polls at least this often while it is written as many bytes as it holds.
    /// The next polls then report the clients' hits before eviction can pass a key twice (rule E2).
    private static let pollsPerTurnover = 64

    package private(set) var table = TrackedKeys<TrackedEntry>()
    package private(set) var clients: [UInt64: TrackingClient] = [:]
    private var holdCount = 0
    /// The partitions that may have entries with clients that have released them.
    private var unswept = PartitionSet()
    private var owners = OwnerStreams()
    private var reports = ChangeReports()
    private var broadcastClients: BroadcastClients = BroadcastClients()
    /// The clients that redirect their invalidations, by the connection that receives them.
    private var redirects: [UInt64: Set<UInt64>] = [:]
    /// For each partition, a time at which its keys were current, and a time before which none of
    /// them expires. Both are empty while there are no clients.
    private var currentAt: [Instant] = []
    private var earliestExpiry: [GrepvineTime?] = []
    /// A time at which all keys in the table were current.
    private var allCurrentAt = Instant.start
    /// The clients that may have something to receive.
    private var ready: Set<UInt64> = []
    /// The notices that `BlockedClients` has yet to take.
    package private(set) var wakeUps: [WakeUp] = []
    /// When the next heartbeat is due while only blocked clients need them.
    private var nextSlowHeartbeat = Instant.start
    /// Whether `send` has messages to send.
    private var hasOutput = false
    /// The node's `totalWrittenBytes` at which all polls are answered.
    private var pollsDueAt = UInt64.max

    package init() {}

    package var bytes: Int { table.bytes + holdCount * Self.holdSize }

    /// Whether `send` has work to do. This is one call because Swift 6.3 merges two reads of the
    /// tracker into one exclusive access, and does not end it if the first read decides.
    @inline(__always)
    package func hasWork(_ context: NodeContext) -> Bool { hasOutput || arePollsDue(context) }

    /// Whether `send` must answer the polls, because the node has been written so much.
    @inline(__always)
    private func arePollsDue(_ context: NodeContext) -> Bool {
        context.totalWrittenBytes >= pollsDueAt
    }
}

// Clients.
extension KeyTracker {
    /// Adds a client, or changes the options of a Redis client.
    package mutating func open(
        _ session: UInt64, _ options: TrackingOptions?, _ context: NodeContext
    ) {
        guard options != nil || clients[session] == nil else { return }
        let isFirst = clients.isEmpty
        let old: TrackingOptions? = exchange(
            &clients[session, default: TrackingClient()].options, with: options)
        replace(old, by: options, of: session, context)
        hasOutput = true
        guard isFirst else { return }
        allCurrentAt = context.now.instant
        currentAt = Array(repeating: allCurrentAt, count: Partition.count)
        earliestExpiry = Array(repeating: nil, count: Partition.count)
        owners.sendHeartbeat(table, context)
    }

    /// Forgets a client and its keys. The owners keep the registrations until the keys change, the
    /// space is needed or the heartbeats end.
    package mutating func close(_ session: UInt64, _ context: NodeContext) {
        releaseKeys(of: session)
        guard let client = clients.removeValue(forKey: session) else { return }
        replace(client.options, by: nil, of: session, context)
        if clients.isEmpty { self = KeyTracker() }
        hasOutput = true
    }

    /// Forgets a connection, and notifies the clients whose invalidations were redirected to it.
    package mutating func sessionClosed(
        _ session: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        close(session, context)
        for client in redirects[session]?.sorted() ?? [] {
            context.perform(.invalidation(.redirectBroken(session), to: client))
        }
    }

    /// Invalidates all keys of a client, and those that it is reading.
    package mutating func invalidateAll(of session: UInt64) {
        guard clients[session] != nil else { return }
        clients[session]?.reads = [:]
        dropAll(of: session)
    }

    /// Invalidates all keys of all clients, for FLUSHALL.
    package mutating func invalidateAll() {
        for session in clients.keys.sorted() where session != Self.blockedClients {
            dropAll(of: session)
        }
    }

    package mutating func poll(_ id: RequestID, after sequence: UInt64, _ context: NodeContext) {
        open(id.session, nil, context)
        if let earlier = clients[id.session]?.poll {
            let failure = GrepvineError.notApplied(
                .conflict, "a later poll on this connection replaced this one")
            context.reply(.failure(failure), to: earlier.id)
        }
        clients[id.session]?.poll = (id, context.now.instant)
        if clients[id.session]?.sequence != sequence { dropAll(of: id.session) }
        if context.countsReads(of: id.session), let limit = context.configuration.limits.maxMemory {
            let interval = UInt64(max(1, limit / Self.pollsPerTurnover))
            pollsDueAt = min(pollsDueAt, context.totalWrittenBytes + interval)
        }
        markReady(id.session)
    }

    /// Counts the hits in a client's cache as reads (rule E2). Only the keys that the client holds
    /// count, because it was allowed to read those.
    package func countHits(
        _ keys: [GrepvineKey], of session: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard context.countsReads(of: session), let held = clients[session]?.keys else { return }
        for key in keys where held.contains(key) { replica.countRead(of: key, context) }
    }

    private mutating func dropAll(of session: UInt64) {
        clients[session]?.invalidateAll()
        markReady(session)
    }

    private mutating func markReady(_ session: UInt64) {
        ready.insert(session)
        hasOutput = true
    }

    private mutating func releaseKeys(of session: UInt64) {
        guard let keys = clients[session]?.keys else { return }
        clients[session]?.keys = []
        guard keys.count <= Self.maxReleasedKeys else {
            unswept = PartitionSet(Partition.all)
            return
        }
        for key in keys { release(key, of: session) }
    }

    private mutating func release(_ key: GrepvineKey, of session: UInt64) {
        let isUnused = table.update(key) { entry in
            entry.clients.remove(session)
            return entry.clients.isEmpty
        }
        holdCount -= 1
        if isUnused == true { table.remove(key) }
    }

    private mutating func sweep() {
        for _ in 0..<Self.sweptPartitions {
            guard let partition = unswept.popFirst() else { return }
            for key in table.keys(in: partition) {
                for session in table[key]?.clients ?? []
                where clients[session]?.keys.contains(key) != true {
                    release(key, of: session)
                }
            }
        }
    }

    /// Updates the indexes of redirections and prefixes after a client's options have changed.
    private mutating func replace(
        _ old: TrackingOptions?, by new: TrackingOptions?, of session: UInt64,
        _ context: NodeContext
    ) {
        if let target = old?.redirect {
            redirects[target]?.remove(session)
            if redirects[target]?.isEmpty == true { redirects[target] = nil }
        }
        if let target = new?.redirect { redirects[target, default: []].insert(session) }
        guard old?.isBroadcast == true || new?.isBroadcast == true else { return }
        broadcastClients.replace(old?.prefixes ?? [], by: new?.prefixes ?? [], of: session)
        owners.subscribe(to: broadcastClients.prefixes, context)
    }
}

// Reads and writes of clients.
extension KeyTracker {
    package mutating func beginRead(of key: GrepvineKey, _ id: RequestID, now: Instant) {
        clients[id.session]?.noteRead(of: key)
        clients[id.session]?.reads[id.number] = now
    }

    /// Records that a client caches the result of a QUORUM read. Returns false if the owners could
    /// not confirm it, so that it must not be cached.
    ///
    /// - Parameters:
    ///   - start: When the read began.
    ///   - expiry: When the value, or a field of it, expires. Nil keeps what is known.
    mutating func hold(
        _ read: VersionedKey, for session: UInt64, readAt start: Instant,
        expiry: GrepvineTime?, _ context: NodeContext
    ) -> Bool {
        let key = read.key
        let partition = Partition(of: read.key)
        guard clients[session] != nil, OwnerStreams.canConfirm(partition, context) else {
            return false
        }
        if let held = table[key]?.state, held != read.state, held.exists || read.state.exists {
            invalidate(key, cause: read.state.version > held.version ? read.state.version : .zero)
        }
        let index = Int(partition.number)
        if table[key] == nil {
            // The owners report all other changes to a client in broadcasting mode.
            if expiry == nil, clients[session]?.options?.isBroadcast == true { return true }
            table.insert(TrackedEntry(state: read.state, waitingSince: read.waitingSince), for: key)
            owners.register(read, context)
            hasOutput = true
        } else if let since = read.waitingSince, since != table[key]?.waitingSince {
            table.update(key) { $0.waitingSince = since }
            owners.register(table[key]?.registration(of: key) ?? read, context)
            hasOutput = true
        }
        if let expiry {
            table.update(key) { $0.expiry = expiry }
            earliestExpiry[index] = min(earliestExpiry[index] ?? expiry, expiry)
        }
        if table.update(key, { $0.clients.insert(session).inserted }) == true { holdCount += 1 }
        if let shared = table.stored(key) { clients[session]?.keys.insert(shared) }
        owners.limitHeartbeats(to: start)
        currentAt[index] = min(currentAt[index], start)
        allCurrentAt = min(allCurrentAt, start)
        evictExcess(context)
        return true
    }

    private mutating func evictExcess(_ context: NodeContext) {
        let limit = min(context.limits.maxTrackingMemory, context.memoryShare)
        while bytes > limit, let oldest = table.oldest {
            context.metrics.tracking.evictions += 1
            invalidate(oldest, cause: .zero)
        }
    }

    /// Sends a client an invalidation of a key, whether it holds the key or not.
    mutating func invalidate(_ key: GrepvineKey, for session: UInt64) {
        clients[session]?.queue(key)
        markReady(session)
    }

    package mutating func beginWrite(
        of key: GrepvineKey, by session: UInt64, isOnlyWrite: Bool, now: Instant
    ) {
        clients[session]?.beginWrite(of: key, isOnlyWrite: isOnlyWrite, now: now)
    }

    /// Ends a Redis client's write. Returns whether the caller must send that client an
    /// invalidation of the key, which then need not wait for the owners.
    private mutating func finishWrite(
        of key: GrepvineKey, by session: UInt64, _ outcome: OwnWriteOutcome, now: Instant
    ) -> Bool {
        if let state = table[key]?.state, outcome.outdates(state) {
            invalidate(key, cause: outcome.version)
        }
        markReady(session)
        return clients[session]?.finishWrite(of: key, outcome, now: now) ?? false
    }
}

// Blocked clients, which together count as one client that holds the keys that they wait for.
extension KeyTracker {
    /// A session number that no connection has.
    private static let blockedClients = UInt64.max
    /// Heartbeats only repair lost registrations for them, so they need fewer than a cache.
    private static let slowHeartbeatInterval = Duration.milliseconds(400)

    /// The number of connections that track keys.
    package var clientCount: Int { clients.count - (clients[Self.blockedClients] == nil ? 0 : 1) }

    /// Asks the owners for a `WakeUp` when a key is no longer in the state that was read. Returns
    /// false if too few of them are connected.
    mutating func awaitChange(of read: VersionedKey, _ context: NodeContext) -> Bool {
        if clients[Self.blockedClients] == nil {
            open(Self.blockedClients, nil, context)
            nextSlowHeartbeat = context.now.instant + Self.slowHeartbeatInterval
        }
        return hold(
            read, for: Self.blockedClients, readAt: context.now.instant, expiry: nil, context)
    }

    mutating func stopAwaiting(_ key: GrepvineKey) {
        guard clients[Self.blockedClients]?.keys.remove(key) != nil else { return }
        release(key, of: Self.blockedClients)
    }

    mutating func takeWakeUps() -> [WakeUp] { exchange(&wakeUps, with: []) }
}

// Messages from owners.
extension KeyTracker {
    package mutating func handle(
        _ message: InvalidateMessage, _ envelope: MessageEnvelope, _ context: NodeContext
    ) {
        let owner = envelope.sender
        let receipt = owners.receive(message, from: owner)
        if receipt == .broken { context.metrics.tracking.brokenStreams += 1 }
        guard receipt == .accepted || receipt == .acceptedAfterGap else { return }
        if receipt == .acceptedAfterGap || message.isIncomplete {
            for session in broadcastClients.sessions { dropAll(of: session) }
        }
        for item in message.items {
            switch item {
            // If the key is held in another state by now, that has a registration of its own.
            case .invalidated(let held, let cause, let rank):
                guard table[held.key]?.state == held.state else { continue }
                invalidate(held.key, cause: cause, rank: Int(rank))
            case .written(let key, let version):
                // Reports from different topologies may not add up to a quorum in any of them, so
                // each one that cannot be counted is announced.
                let partition = Partition(of: key)
                guard let topology = context.topology, envelope.header.epoch == topology.epoch,
                    topology.isOwner(owner, of: partition), !topology.isJoint(partition)
                else {
                    broadcast(key, cause: version)
                    continue
                }
                let needed = topology.repliesNeeded(at: .quorum, for: partition)
                if reports.add(key, version, isRemoval: false, needed: needed) {
                    broadcast(key, cause: version)
                }
            case .removed(let key, let version):
                if reports.add(key, version, isRemoval: true, needed: 1) {
                    broadcast(key, cause: .zero)
                }
            }
        }
    }

    /// Registers the keys of the partitions whose owners have changed again.
    package mutating func reroute(
        _ partitions: PartitionSet, _ context: NodeContext, _ replica: LocalReplica
    ) {
        owners.forget(partitions)
        reports.forgetCounts()
    }

    /// Removes a key from the table and notifies its clients.
    ///
    /// - Parameter cause: The key's new version; `.zero` if there is none.
    private mutating func invalidate(_ key: GrepvineKey, cause: GrepvineVersion, rank: Int = 0) {
        guard let entry = table.remove(key) else { return }
        holdCount -= entry.clients.count
        for session in entry.clients where clients[session]?.keys.remove(key) != nil {
            guard session != Self.blockedClients else {
                wakeUps.append(WakeUp(key: key, cause: cause, rank: rank))
                continue
            }
            guard cause == .zero || clients[session]?.options?.isBroadcast != true else { continue }
            clients[session]?.invalidate(key, cause: cause)
            markReady(session)
        }
    }

    private mutating func broadcast(_ key: GrepvineKey, cause: GrepvineVersion) {
        for session in broadcastClients.sessions
        where clients[session]?.options?.broadcasts(key) == true {
            clients[session]?.invalidate(key, cause: cause)
            markReady(session)
        }
    }
}

// Periodic work and output.
extension KeyTracker {
    /// Invalidates expired and unconfirmed keys, answers the polls that have waited long enough,
    /// and sends the next heartbeat.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        guard !clients.isEmpty else { return }
        evictExcess(context)
        let now = context.now.instant
        if clients[Self.blockedClients] != nil, nextSlowHeartbeat <= now {
            nextSlowHeartbeat = now + Self.slowHeartbeatInterval
            if clients[Self.blockedClients]?.keys.isEmpty == true, wakeUps.isEmpty {
                return close(Self.blockedClients, context)
            }
        } else if clientCount == 0 {
            return
        }
        expireKeys(at: context.now.wall)
        sweep()
        applyConfirmations(context)
        for (key, version) in reports.takeOverdue() { broadcast(key, cause: version) }
        for session in clients.keys.sorted() {
            if clients[session]?.hasWrites == true {
                clients[session]?.endDeferrals(now: now)
                markReady(session)
            }
            guard let arrival = clients[session]?.poll?.arrivedAt,
                now - arrival >= InvalidationBatch.maxWait - Self.heartbeatInterval
            else { continue }
            deliver(to: session, context)
        }
        owners.sendHeartbeat(table, context)
        hasOutput = true
    }

    /// Sends the new registrations to the owners, and the invalidations to the clients.
    package mutating func send(_ context: NodeContext) {
        if arePollsDue(context) {
            pollsDueAt = .max
            for session in clients.filter({ $0.value.poll != nil }).keys.sorted() {
                deliver(to: session, context)
            }
        }
        guard hasOutput else { return }
        owners.send(context)
        for session in ready.sorted() where clients[session]?.hasPending == true {
            deliver(to: session, context)
        }
        ready = []
        hasOutput = false
    }

    private mutating func expireKeys(at now: GrepvineTime) {
        for partition in Partition.all {
            let index = Int(partition.number)
            guard let earliest = earliestExpiry[index], earliest <= now else { continue }
            var next: GrepvineTime?
            let expired = table.keys(in: partition) { entry in
                guard let expiry = entry.expiry else { return false }
                if expiry > now { next = min(next ?? expiry, expiry) }
                return expiry <= now
            }
            earliestExpiry[index] = next
            for key in expired { invalidate(key, cause: .zero) }
        }
    }

    /// Advances the times at which the partitions were current, and invalidates the keys of those
    /// that have fallen too far behind.
    private mutating func applyConfirmations(_ context: NodeContext) {
        let now = context.now.instant
        let limit = now - Self.confirmationTimeout
        let confirmedAt = context.topology.map { owners.confirmedAt(in: $0) }
        var hasUnconfirmed = false
        allCurrentAt = now
        for partition in Partition.all {
            let index = Int(partition.number)
            guard !table.isEmpty(partition) || !broadcastClients.sessions.isEmpty else {
                currentAt[index] = now
                continue
            }
            if let time = confirmedAt?(partition) { currentAt[index] = max(currentAt[index], time) }
            if currentAt[index] < limit {
                for key in table.keys(in: partition) { invalidate(key, cause: .zero) }
                currentAt[index] = now
                hasUnconfirmed = true
            }
            if !table.isEmpty(partition) { allCurrentAt = min(allCurrentAt, currentAt[index]) }
        }
        invariant(
            allCurrentAt >= limit, rule: "I4",
            "keys stay cached that are unconfirmed for \(now - allCurrentAt)")
        for session in broadcastClients.sessions where hasUnconfirmed { dropAll(of: session) }
    }

    /// Sends a Redis client its invalidations, or answers a client's poll if it has one.
    private mutating func deliver(to session: UInt64, _ context: NodeContext) {
        guard clients[session]?.options != nil || clients[session]?.poll != nil else { return }
        if clients[session]?.dropsAll == true { releaseKeys(of: session) }
        guard var client = clients.removeValue(forKey: session) else { return }
        defer { clients[session] = client }
        let keys = client.takePending()
        guard let poll = client.poll.take() else {
            let target = client.options?.redirect ?? session
            let message = keys.map { CacheInvalidation.keys($0, isRedirected: target != session) }
            return context.perform(.invalidation(message ?? .allKeys, to: target))
        }
        // The time also applies to the reads in flight, unless they are too slow to be tracked.
        let oldestRead = client.reads.values.min() ?? allCurrentAt
        let time = min(allCurrentAt, max(oldestRead, context.now.instant - Self.maxReadTime))
        client.sequence += 1
        let batch = InvalidationBatch(
            sequence: client.sequence, keys: keys ?? [], dropsAll: keys == nil,
            currentAt: time - poll.arrivedAt)
        context.reply(.invalidations(batch), to: poll.id)
    }
}

/// Tracked reads and transactions.
extension KeyTracker {
    /// The size up to which the chunks of a hash are searched for expiring fields.
    private static let maxSearchedHashSize = 1 << 20
    /// How long a client may cache a chunked hash whose fields have not been searched.
    private static let unsearchedHashLifetime = Duration.seconds(1)

    package mutating func finishTrackedRead(
        _ key: GrepvineKey, _ reader: ClientRead.Reader, _ outcome: ReadCoordinator.Outcome,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let id = reader.id
        // The start is nil if the result must not be tracked.
        let start = clients[id.session]?.reads.removeValue(forKey: id.number)
            .flatMap { context.now.instant - $0 <= Self.maxReadTime ? $0 : nil }
        let isRedis = clients[id.session]?.options != nil
        if case .failed(let failure) = outcome {
            context.metrics.readFailures += 1
            // The command for which the key was read may succeed nevertheless.
            if isRedis { invalidate(key, for: id.session) }
            return context.reply(.failure(context.failure(for: failure)), to: id)
        }
        let entry = context.entry(from: outcome, of: key, mayBeStale: false, replica)
        let state = KeyState(version: outcome.version ?? .zero, exists: entry != nil)
        let isHeld = hold(
            VersionedKey(key: key, state: state), for: id.session, readAt: start, context, replica
        ) {
            entry.map { StoredValue($0) }
        }
        if isHeld, !isRedis { return context.reply(.tracked(entry), to: id) }
        context.reply(with: entry, of: key, to: reader)
    }

    /// Ends a Redis connection's write of one key. Returns whether the connection must follow its
    /// reply with an invalidation of the key.
    package mutating func finishOwnWrite(
        of key: GrepvineKey, by session: UInt64, _ response: Response, _ context: NodeContext
    ) -> Bool {
        let outcome = OwnWriteOutcome(response)
        guard finishWrite(of: key, by: session, outcome, now: context.now.instant) else {
            return false
        }
        guard clients[session]?.options?.redirect != nil else { return true }
        invalidate(key, for: session)
        return false
    }

    /// Announces the writes of a transaction, during which its connection makes no others.
    package mutating func beginOwnWrites(of keys: [GrepvineKey], by session: UInt64, now: Instant) {
        for key in keys where !InternalKey.contains(key.bytes) {
            beginWrite(of: key, by: session, isOnlyWrite: true, now: now)
        }
    }

    package mutating func finish(
        _ transaction: TrackedTransaction, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let session = transaction.session
        let now = context.now.instant
        guard let options = clients[session]?.options else { return }
        let isCached = !transaction.reads.isEmpty
        for record in transaction.writes {
            let outcome: OwnWriteOutcome = transaction.succeeded ? .wrote(record.version) : .unknown
            // The reply may contain the value from before the write.
            if finishWrite(of: record.key, by: session, outcome, now: now)
                || isCached && !options.skipsOwnWrites && !options.isBroadcast
            {
                invalidate(record.key, for: session)
            } else if isCached {
                let state = KeyState(version: record.version, exists: record.kind == .value)
                hold(
                    VersionedKey(key: record.key, state: state), for: session, readAt: now,
                    context, replica
                ) {
                    state.exists ? StoredValue(record) : nil
                }
            }
        }
        let written = Set(transaction.writes.map(\.key))
        for (read, value) in transaction.reads where !written.contains(read.key) {
            hold(read, for: session, readAt: now, context, replica) { value }
        }
    }

    /// Tracks the result of a read, or returns false. A Redis client caches the result in any case,
    /// so it then gets an invalidation at once.
    @discardableResult
    private mutating func hold(
        _ read: VersionedKey, for session: UInt64, readAt start: Instant?,
        _ context: NodeContext, _ replica: LocalReplica, value: () -> StoredValue?
    ) -> Bool {
        let options = clients[session]?.options
        if let options, options.isBroadcast, !options.broadcasts(read.key) { return true }
        // The expiry is computed only for a state that is not in the table yet.
        let isKnown = table[read.key]?.state == read.state && table[read.key]?.waitingSince == nil
        let expiry =
            isKnown ? nil : value().flatMap { nextExpiry(of: $0, at: read.key, context, replica) }
        if let start, hold(read, for: session, readAt: start, expiry: expiry, context) {
            return true
        }
        if options != nil { invalidate(read.key, for: session) }
        return false
    }

    /// Returns the next time at which a value changes without a write, because it or one of its
    /// hash fields expires.
    private func nextExpiry(
        of value: StoredValue, at key: GrepvineKey, _ context: NodeContext, _ replica: LocalReplica
    ) -> GrepvineTime? {
        // A field that has just expired may still be in the reply.
        let since = context.now.wall + (.zero - Self.maxReadTime)
        var times = [value.expiry]
        if value.contentType.unchunked == .hash {
            times.append(value.firstFieldExpiry(after: since))
        }
        if value.contentType == .chunkedHash {
            let keys = RootRecord.chunkNames(in: value.bytes).map { InternalKey.chunk($0, of: key) }
            let size = keys.reduce(0) { $0 + replica.valueLength(of: $1, Partition(of: key)) }
            let chunks =
                size > Self.maxSearchedHashSize || replica.store.hasColdValues
                ? [nil] : keys.map { replica.localValue(of: $0, context) }
            let fallback = context.now.wall + Self.unsearchedHashLifetime
            times += chunks.map { $0 == nil ? fallback : $0?.firstFieldExpiry(after: since) }
        }
        return times.compactMap { $0 }.min()
    }
}
