import GrepvineDataTypes
package import GrepvineDistCore
package import GrepvineReplication
import GrepvineStorage

/// Tracked reads and transactions.
extension KeyTracker {
    /// The size up to which the chunks of a hash are searched for expiring fields.
    private static let maxSearchedHashSize = 1 << 20
    /// How long a client may cache a chunked hash whose fields have not been searched.
    private static let unsearchedHashLifetime = Duration.seconds(1)

    package mutating func finishTrackedRead(
        _ key: Key, _ id: RequestID, _ outcome: ReadCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let start = finishRead(id, now: context.now.instant)
        let isRedis = clients[id.session]?.options != nil
        if case .failed(let failure) = outcome {
            context.metrics.readFailures += 1
            // The command for which the key was read may succeed nevertheless.
            if isRedis { invalidate(key, for: id.session) }
            let response = Response.failure(failure.failure(naming: { context.name(of: $0) }))
            return context.reply(response, to: id)
        }
        let entry = context.entry(from: outcome, mayBeStale: false)
        let state = KeyState(version: outcome.version ?? .zero, exists: entry != nil)
        let isHeld = hold(
            VersionedKey(key: key, state: state), for: id.session, readAt: start, &context, &replica
        ) {
            entry.map { StoredValue($0) }
        }
        context.reply(isHeld && !isRedis ? .tracked(entry) : .entry(entry), to: id)
    }

    /// Ends a Redis connection's write of one key. Returns whether the connection must follow its
    /// reply with an invalidation of the key.
    package mutating func finishOwnWrite(
        of key: Key, by session: UInt64, _ response: Response, _ context: inout NodeContext
    ) -> Bool {
        let outcome = OwnWriteOutcome(response)
        guard finishWrite(of: key, by: session, outcome, now: context.now.instant) else {
            return false
        }
        guard clients[session]?.options?.redirect == nil else {
            invalidate(key, for: session)
            return false
        }
        context.metrics.tracking.invalidations += 1
        return true
    }

    /// Announces the writes of a transaction, during which its connection makes no others.
    package mutating func beginOwnWrites(of keys: [Key], by session: UInt64, now: Instant) {
        for key in keys where !InternalKey.contains(key.bytes) {
            beginWrite(of: key, by: session, isOnlyWrite: true, now: now)
        }
    }

    package mutating func finish(
        _ transaction: TrackedTransaction, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let (session, now) = (transaction.session, context.now.instant)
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
                    &context, &replica
                ) {
                    state.exists ? StoredValue(record) : nil
                }
            }
        }
        let written = Set(transaction.writes.map(\.key))
        for (read, value) in transaction.reads where !written.contains(read.key) {
            hold(read, for: session, readAt: now, &context, &replica) { value }
        }
    }

    /// Tracks the result of a read, or returns false. A Redis client caches the result in any case,
    /// so it then gets an invalidation at once.
    @discardableResult
    private mutating func hold(
        _ read: VersionedKey, for session: UInt64, readAt start: Instant?,
        _ context: inout NodeContext, _ replica: inout LocalReplica, value: () -> StoredValue?
    ) -> Bool {
        let options = clients[session]?.options
        if let options, options.isBroadcast, !options.broadcasts(read.key) { return true }
        // The expiry is computed only for a state that is not in the table yet.
        let isKnown = table[read.key]?.state == read.state
        let expiry =
            isKnown ? nil : value().flatMap { nextExpiry(of: $0, at: read.key, &context, &replica) }
        if let start, hold(read, for: session, readAt: start, expiry: expiry, &context) {
            return true
        }
        if options != nil { invalidate(read.key, for: session) }
        return false
    }

    /// Returns the next time at which a value changes without a write, because it or one of its
    /// hash fields expires.
    private func nextExpiry(
        of value: StoredValue, at key: Key, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) -> WallTime? {
        // A field that has just expired may still be in the reply.
        let since = context.now.wall + (.zero - Self.maxReadTime)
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
