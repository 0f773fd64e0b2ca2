import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage

/// Distribution of the store's changes to their consumers.
extension Node {
    /// Sends the invalidations that the latest changes cause, and runs the streams of changes.
    /// `handle` and `endBatch` do so; a front end that changes the store in another way must call
    /// this afterwards.
    @inline(__always)
    package mutating func publishChanges() {
        publishStoreChanges()
        if hasFeedWork { stepFeeds() }
    }

    @inline(__always)
    mutating func publishStoreChanges() {
        if hasUnpublishedChanges { publishPendingChanges() }
    }

    @inline(__always)
    private var hasUnpublishedChanges: Bool {
        replica.store.keyChanges.hasBatch || tracker.hasOutput || holders.hasOutput
    }

    @inline(never)
    private mutating func publishPendingChanges() {
        // A tracker and an owner on the same node exchange their messages as events.
        repeat {
            distributeChanges()
            holders.send(&context, &replica)
            dispatchEvents()
            tracker.send(&context)
            dispatchEvents()
        } while hasUnpublishedChanges
    }

    mutating func tickTracking() {
        distributeChanges()
        holders.tick(context, &replica)
        tracker.tick(&context)
    }

    /// Passes the store's changes to keyspace notifications and to tracking (rule I1).
    mutating func distributeChanges() {
        guard replica.store.keyChanges.hasBatch else { return }
        let batch = replica.keyChanges.take()
        context.metrics.tracking.droppedChanges += UInt64(batch.droppedCount)
        pubSub.collect(batch.changes, &context)
        if batch.hasFlush { tracker.invalidateAll() }
        holders.apply(batch, &context, &replica)
    }
}

/// Client-side caching for front ends.
extension Node {
    package var trackingClientCount: Int { tracker.clients.count }
    package var trackedKeyCount: Int { tracker.table.count }

    /// Turns CLIENT TRACKING on for a Redis connection, or changes its options. The connection must
    /// then read the keys that it caches with `Request.trackedGet`; the response is `.entry`.
    package mutating func startTracking(_ session: UInt64, _ options: TrackingOptions) {
        tracker.open(session, options, &context)
        dispatchEvents()
    }

    package mutating func stopTracking(_ session: UInt64) {
        tracker.close(session, &context)
        dispatchEvents()
    }

    /// Invalidates all keys of a connection, if it has any, because its permissions have changed.
    package mutating func invalidateTrackedKeys(of session: UInt64) {
        tracker.invalidateAll(of: session)
        publishChanges()
    }

    /// Announces a tracking Redis connection's write of one key, before it is submitted.
    package mutating func beginOwnWrite(of key: Key, by session: UInt64) {
        tracker.beginWrite(of: key, by: session, isOnlyWrite: false, now: context.now.instant)
    }

    /// Ends a write that `beginOwnWrite` has announced. Returns whether the connection must follow
    /// its reply with an invalidation of the key.
    package mutating func finishOwnWrite(of key: Key, by session: UInt64, _ response: Response)
        -> Bool
    {
        defer { publishChanges() }
        let outcome = OwnWriteOutcome(response)
        guard tracker.finishWrite(of: key, by: session, outcome, now: context.now.instant) else {
            return false
        }
        guard tracker.clients[session]?.options?.redirect == nil else {
            tracker.invalidate(key, for: session)
            return false
        }
        context.metrics.tracking.invalidations += 1
        return true
    }
}

/// The keys that a tracking Redis client's transaction has read and written.
struct TrackedTransaction {
    let session: UInt64
    let succeeded: Bool
    /// The values that were read, if the client caches the reply.
    private(set) var reads: [(key: VersionedKey, value: StoredValue?)] = []
    let writes: [Record]

    init(_ run: RunningTransaction, succeeded: Bool) {
        (session, self.succeeded) = (run.request.session, succeeded)
        writes = run.records.filter { !InternalKey.contains($0.key.bytes) }
        guard succeeded, run.transaction.tracking == .readsAndWrites else { return }
        for key in run.versions.keys.sorted() where !InternalKey.contains(key.bytes) {
            let value = run.values[key] ?? nil
            // Applying the encoding of WATCH again restores the version of a tombstone.
            let version = run.versions[key]?.watched(hasValue: value != nil) ?? .zero
            let state = KeyState(version: version, exists: value != nil)
            reads.append((VersionedKey(key: key, state: state), value))
        }
    }
}

/// Tracked reads and transactions.
extension Node {
    /// The size up to which the chunks of a hash are searched for expiring fields.
    private static let maxSearchedHashSize = 1 << 20
    /// How long a client may cache a chunked hash whose fields have not been searched.
    private static let unsearchedHashLifetime = Duration.seconds(1)

    mutating func startTrackedRead(
        _ key: Key, _ id: RequestID, atLeast: Version, until end: Instant
    ) {
        tracker.beginRead(of: key, id, now: context.now.instant)
        reads.read(
            key, level: .quorum, atLeast: atLeast, purpose: .trackedGet(id), deadline: end,
            &context, &replica)
    }

    mutating func finishTrackedRead(
        _ key: Key, _ id: RequestID, _ outcome: ReadCoordinator.Outcome
    ) {
        let start = tracker.finishRead(id, now: context.now.instant)
        let isRedis = tracker.clients[id.session]?.options != nil
        if case .failed(let failure) = outcome {
            context.metrics.readFailures += 1
            // The command for which the key was read may succeed nevertheless.
            if isRedis { tracker.invalidate(key, for: id.session) }
            let response = Response.failure(failure.failure(naming: { context.name(of: $0) }))
            return context.reply(response, to: id)
        }
        let entry = reads.entry(outcome, false, &context)
        let state = KeyState(version: outcome.version ?? .zero, exists: entry != nil)
        let isHeld = hold(VersionedKey(key: key, state: state), for: id.session, readAt: start) {
            entry.map { StoredValue($0) }
        }
        context.reply(isHeld && !isRedis ? .tracked(entry) : .entry(entry), to: id)
    }

    /// Announces the writes of a transaction, during which its connection makes no others.
    mutating func beginOwnWrites(of keys: [Key], by session: UInt64) {
        for key in keys where !InternalKey.contains(key.bytes) {
            tracker.beginWrite(of: key, by: session, isOnlyWrite: true, now: context.now.instant)
        }
    }

    mutating func finish(_ transaction: TrackedTransaction) {
        let (session, now) = (transaction.session, context.now.instant)
        guard let options = tracker.clients[session]?.options else { return }
        let isCached = !transaction.reads.isEmpty
        for record in transaction.writes {
            let outcome: OwnWriteOutcome = transaction.succeeded ? .wrote(record.version) : .unknown
            // The reply may contain the value from before the write.
            if tracker.finishWrite(of: record.key, by: session, outcome, now: now)
                || isCached && !options.skipsOwnWrites && !options.isBroadcast
            {
                tracker.invalidate(record.key, for: session)
            } else if isCached {
                let state = KeyState(version: record.version, exists: record.kind == .value)
                hold(VersionedKey(key: record.key, state: state), for: session, readAt: now) {
                    state.exists ? StoredValue(record) : nil
                }
            }
        }
        let written = Set(transaction.writes.map(\.key))
        for (read, value) in transaction.reads where !written.contains(read.key) {
            hold(read, for: session, readAt: now) { value }
        }
    }

    /// Tracks the result of a read, or returns false. A Redis client caches the result in any case,
    /// so it then gets an invalidation at once.
    @discardableResult
    private mutating func hold(
        _ read: VersionedKey, for session: UInt64, readAt start: Instant?, value: () -> StoredValue?
    ) -> Bool {
        let options = tracker.clients[session]?.options
        if let options, options.isBroadcast, !options.broadcasts(read.key) { return true }
        // The expiry is computed only for a state that is not in the table yet.
        let isKnown = tracker.table[read.key]?.state == read.state
        let expiry = isKnown ? nil : value().flatMap { nextExpiry(of: $0, at: read.key) }
        if let start, tracker.hold(read, for: session, readAt: start, expiry: expiry, &context) {
            return true
        }
        if options != nil { tracker.invalidate(read.key, for: session) }
        return false
    }

    /// Returns the next time at which a value changes without a write, because it or one of its
    /// hash fields expires.
    private mutating func nextExpiry(of value: StoredValue, at key: Key) -> WallTime? {
        // A field that has just expired may still be in the reply.
        let since = context.now.wall + (.zero - KeyTracker.maxReadTime)
        var times = [value.expiry]
        if value.contentType == .hash {
            times.append(value.firstFieldExpiry(after: since))
        } else if value.contentType == .chunkedHash {
            let keys = ChunkedList.names(in: value.bytes).map { InternalKey.chunk($0, of: key) }
            let size = keys.reduce(0) { $0 + replica.valueLength(of: $1, Partition(of: key)) }
            let chunks =
                size > Self.maxSearchedHashSize || replica.store.hasColdValues
                ? [nil] : keys.map { replica.localValue(of: $0, &context) }
            let fallback = context.now.wall + Self.unsearchedHashLifetime
            times += chunks.map { $0 == nil ? fallback : $0?.firstFieldExpiry(after: since) }
        }
        return times.compactMap { $0 }.min()
    }
}
