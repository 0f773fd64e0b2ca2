/// The decisions of a client's near cache: which reads it answers, which results it stores, and
/// when it drops them (docs/design/client.md). The Swift client and the simulator both drive it.
///
/// A hit is no older than any QUORUM write that was acknowledged `maxStaleness` earlier, nor than
/// any result that was passed to `complete` (rule N1). All times are on the client's own clock.
package struct NearCache: Sendable {
    /// A connection whose node tracks keys for this cache.
    private struct Holder {
        /// Nil once the connection has closed and the index is free.
        var connection: UInt64?
        var batchCount: UInt64 = 0
        /// The end of the time for which the latest batch vouches.
        var usableUntil = Instant.start
        /// The keys that were hit since the last poll, and the sum of their lengths.
        var hits: [GrepvineKey] = []
        var hitBytes = 0
    }

    /// A tracked read in flight, with what the client has learned of its key since it was sent.
    private struct Fill {
        let request: UInt64
        let connection: UInt64
        let sentAt: Instant
        let atLeast: GrepvineVersion
        var isInvalidated = false
        /// The newest version that another read has returned.
        var newestSeen = GrepvineVersion.zero
        /// Whether another read has found the key absent, which has no version to compare.
        var hasSeenAbsence = false

        func admits(_ entry: StoredEntry?) -> Bool {
            guard !isInvalidated else { return false }
            guard let entry else { return newestSeen == .zero }
            // A chunked collection is only a list of chunks, which may be gone at the next read.
            return !hasSeenAbsence && entry.version >= newestSeen && !entry.contentType.isChunked
        }
    }

    /// The time after which a read that has no response stops excluding other reads of its key.
    package static let fillTimeout = Duration.seconds(1)
    /// The maximum number of keys that `takeHits` returns.
    package static let maxHits = 128
    /// The size of these keys at which further hits go unreported.
    private static let maxHitBytes = 4 << 10

    private let maxStaleness: Duration
    private let seed: UInt64
    private var table: NearCacheTable
    private var holders: [Holder] = []
    /// At most one for each key, and none for a cached key. The caller limits the reads in flight.
    private var fills: [GrepvineKey: Fill] = [:]
    private var counters = GrepvineNearCacheStatistics()

    /// - Parameters:
    ///   - maxBytes: The memory limit. One key with its value may take a quarter of it.
    ///   - maxStaleness: The bound on staleness.
    ///   - seed: The seed of `FastHash` for the keys.
    package init(maxBytes: Int, maxStaleness: Duration, seed: UInt64) {
        self.maxStaleness = maxStaleness
        self.seed = seed
        table = NearCacheTable(maxBytes: maxBytes)
    }

    package var statistics: GrepvineNearCacheStatistics {
        var statistics = counters
        statistics.entries = table.count
        statistics.bytes = table.bytes
        statistics.evictions = table.evictions
        return statistics
    }

    /// Returns the result of a read, which is `.some(nil)` for an absent key, or nil for a miss.
    ///
    /// - Parameter hash: The key's `FastHash` with this cache's seed.
    package mutating func lookup(
        _ key: RawSpan, hash: UInt64, atLeast: GrepvineVersion?, at now: Instant
    ) -> StoredEntry?? {
        if let slot = table.slot(of: key, hash: hash), now < table[slot].expiresAt,
            table[slot].version >= atLeast ?? .zero
        {
            if isConfirmed(slot, at: now) {
                costlyInvariant(
                    holders[table[slot].holder].connection != nil, rule: "N1",
                    "a key is served although the connection that tracked it has closed")
                table.recordUse(of: slot)
                recordHit(of: slot)
                counters.hits += 1
                return .some(table[slot].entry)
            }
            counters.unconfirmedMisses += 1
        }
        counters.misses += 1
        return nil
    }

    /// Notes the hit of a value for its connection's next poll. Once the list is full, it is a
    /// sample, in which the keys with the most hits are the most likely.
    @inline(__always)
    private mutating func recordHit(of slot: Int) {
        let holder = table[slot].holder
        guard holders[holder].hits.count < Self.maxHits,
            holders[holder].hitBytes < Self.maxHitBytes, table.countUnreportedHit(of: slot)
        else { return }
        holders[holder].hits.append(GrepvineKey(table[slot].key))
        holders[holder].hitBytes += table[slot].key.count
    }

    /// Returns the keys of a connection that were hit since the last call, each up to three times.
    package mutating func takeHits(on connection: UInt64) -> [GrepvineKey] {
        guard let holder = holders.firstIndex(where: { $0.connection == connection }) else {
            return []
        }
        let hits = exchange(&holders[holder].hits, with: [])
        holders[holder].hitBytes = 0
        for key in hits {
            if let slot = slot(of: key) { table.resetUnreportedHits(of: slot) }
        }
        return hits
    }

    /// Whether the item's read, or a batch that arrived after its response, is recent enough.
    @inline(__always)
    private func isConfirmed(_ slot: Int, at now: Instant) -> Bool {
        let holder = holders[table[slot].holder]
        return now < table[slot].usableUntil
            || now < holder.usableUntil && holder.batchCount > table[slot].batchCount
    }

    /// Whether a read that missed should be sent as a tracked read. If not, another one is about to
    /// store the key.
    package func wantsFill(of key: GrepvineKey, at now: Instant) -> Bool {
        fills[key].map { $0.sentAt + Self.fillTimeout <= now } ?? true
    }

    /// Records that a tracked read is being sent. `request` identifies it among all connections.
    package mutating func beginFill(
        of key: GrepvineKey, atLeast: GrepvineVersion?, request: UInt64, on connection: UInt64,
        at now: Instant
    ) {
        remove(key)
        fills[key] = Fill(
            request: request, connection: connection, sentAt: now, atLeast: atLeast ?? .zero)
    }

    /// Handles the response to a tracked read, and stores its result if that is safe.
    ///
    /// - Parameter clusterTime: The node's time when it sent the response.
    package mutating func endFill(
        of key: GrepvineKey, request: UInt64, response: Response, clusterTime: GrepvineTime
    ) {
        guard let fill = fills[key], fill.request == request else { return }
        fills[key] = nil
        guard case .tracked(let entry) = response, fill.admits(entry) else { return }
        costlyInvariant(
            slot(of: key) == nil, rule: "N1", "a key was cached while its read was in flight")
        var item = NearCacheTable.Item()
        item.key = key.bytes
        item.hash = hash(of: key)
        item.entry = entry
        item.version = entry?.version ?? fill.atLeast
        item.usableUntil = fill.sentAt + maxStaleness
        // The node read its clock after `sentAt`, so the value is never served for too long.
        if let expiry = entry?.expiry {
            guard expiry > clusterTime else { return }
            item.expiresAt = fill.sentAt + (expiry - clusterTime)
        }
        item.holder = holder(for: fill.connection)
        item.batchCount = holders[item.holder].batchCount
        table.insert(item)
    }

    /// Handles the completion of a call, before its caller resumes. A write drops its keys even if
    /// it failed. A read drops its key if the result shows that the cached entry is outdated.
    ///
    /// - Parameter response: Nil if the call failed.
    package mutating func complete(_ effect: NearCacheEffect, response: Response?) {
        switch (effect, response) {
        case (.reads(let key), .entry(let entry)), (.reads(let key), .tracked(let entry)):
            observe(entry, of: key)
        case (.reads, _): break
        case (.writes(let key), _):
            remove(key)
            fills[key]?.isInvalidated = true
        case (.writesAnyKey, _):
            table.removeAll { _ in true }
            for key in Array(fills.keys) { fills[key]?.isInvalidated = true }
        }
    }

    /// Applies a batch of invalidations, which confirms the connection's other keys.
    package mutating func apply(_ update: InvalidationPoll.Update, from connection: UInt64) {
        let holder = holder(for: connection)
        if update.dropsAll { invalidateAll(of: holder, connection) }
        for key in update.keys {
            if fills[key]?.connection == connection { fills[key]?.isInvalidated = true }
            guard let slot = slot(of: key), table[slot].holder == holder else { continue }
            table.remove(at: slot)
            counters.invalidations += 1
        }
        holders[holder].batchCount += 1
        holders[holder].usableUntil = update.currentAt + maxStaleness
    }

    /// Drops the keys and the reads of a connection that has closed.
    package mutating func disconnect(_ connection: UInt64) {
        fills = fills.filter { $0.value.connection != connection }
        guard let holder = holders.firstIndex(where: { $0.connection == connection }) else {
            return
        }
        invalidateAll(of: holder, connection)
        holders[holder] = Holder()
    }

    private mutating func observe(_ entry: StoredEntry?, of key: GrepvineKey) {
        if !fills.isEmpty, var fill = fills[key] {
            fill.newestSeen = max(fill.newestSeen, entry?.version ?? .zero)
            fill.hasSeenAbsence = fill.hasSeenAbsence || entry == nil
            fills[key] = fill
        }
        guard let slot = slot(of: key) else { return }
        let isOutdated =
            switch (table[slot].entry?.version, entry?.version) {
            case (let cached?, let read?): cached < read
            case (let cached, let read): cached != read
            }
        if isOutdated { table.remove(at: slot) }
    }

    private mutating func invalidateAll(of holder: Int, _ connection: UInt64) {
        counters.invalidations += table.removeAll { $0.holder == holder }
        for (key, fill) in fills where fill.connection == connection {
            fills[key]?.isInvalidated = true
        }
    }

    private mutating func holder(for connection: UInt64) -> Int {
        if let known = holders.firstIndex(where: { $0.connection == connection }) { return known }
        let free = holders.firstIndex { $0.connection == nil } ?? holders.count
        if free == holders.count { holders.append(Holder()) }
        holders[free].connection = connection
        return free
    }

    private mutating func remove(_ key: GrepvineKey) {
        if let slot = slot(of: key) { table.remove(at: slot) }
    }

    private func slot(of key: GrepvineKey) -> Int? {
        key.bytes.withRawSpan { table.slot(of: $0, hash: hash(of: key)) }
    }

    package func hash(of key: GrepvineKey) -> UInt64 {
        key.bytes.withRawSpan { FastHash.hash($0, secret: seed) }
    }
}
