import GrepvineDistCore

extension RecordStore {
    /// Returns whether records of `size` bytes that replace `old` bytes fit under the memory limit.
    /// Live data and indexes may use three quarters of the limit; the rest is headroom for dead
    /// bytes and compaction. A tombstone that is no larger than the record it replaces is always
    /// admitted.
    func admits(_ size: Int, freeing old: Int, isTombstone: Bool) -> Bool {
        guard let limit = configuration.memoryLimit else { return true }
        if isTombstone, old >= size { return true }
        let live = liveBytes + size - old
        // Up to a bound, tombstones awaiting a purge do not count against live data. Deletes get an
        // extra reserve, so they still succeed for a while after other writes are rejected.
        let reserve = min(tombstoneBytes, limit / 32) + (isTombstone ? limit / 64 : 0)
        guard live + indexBytes <= capacity + reserve else { return false }
        let mapped = segments.bytesToMap(for: size)
        return mapped == 0
            || allocatedBytes + mapped + segments.maxSegmentSize <= limit
    }

    /// Returns whether an ordinary write that adds this many bytes is certain to be rejected.
    package func refuses(growth: Int) -> Bool {
        guard !configuration.evictsOrSpills, usedBytes - tombstoneBytes + growth > capacity
        else { return false }
        return configuration.compression == .off || growth > capacity
            || !segments.states.contains { $0.awaitsCompression || $0.compression.hasSkipped }
    }

    /// Returns whether a write that `admits` has rejected may exceed the memory limit.
    ///
    /// A removal writes its new chunks before the old ones are deleted, and a transaction also
    /// writes a commit record. The reserve therefore covers twice the data of a small store. In a
    /// large store it covers an expiry time for every key.
    func reserveAdmits(_ size: Int, freeing old: Int, _ admission: WriteAdmission) -> Bool {
        guard admission != .ordinary, let reserve = memoryReserve else { return false }
        return usedBytes + size - old <= capacity + (admission == .repair ? reserve / 4 : reserve)
    }

    private var memoryReserve: Int? {
        configuration.memoryLimit.map { max(min(2 * capacity, 256 << 20), $0 / 4) }
    }

    /// The bytes that transactions may write in total. Overwriting a compressed value can free
    /// almost nothing, so their net growth is no bound. A quarter of the reserve stays unused.
    package var maxTransactionBytes: Int {
        guard savedBytes > 0, let reserve = memoryReserve else { return .max }
        return max(0, capacity + reserve / 4 * 3 - usedBytes)
    }

    /// Whether a store with compressed values has used a quarter of its reserve.
    package var isOvercommitted: Bool {
        guard savedBytes > 0, let reserve = memoryReserve else { return false }
        return usedBytes > capacity + reserve / 4
    }

    /// Returns whether a write may use the log's reserved space. Repairs stop early enough to leave
    /// compaction the space that it needs.
    func mayUseLogReserve(_ admission: WriteAdmission) -> Bool {
        admission == .repair ? segmentLog?.isReserveLow == false : admission != .ordinary
    }

    /// Whether writes that add data are being rejected, or soon will be, for lack of memory or disk
    /// space.
    package var isShortOfSpace: Bool { isFull || segmentLog?.isOutOfSpace == true }

    /// The bytes used by live records and indexes.
    package var usedBytes: Int { liveBytes + indexBytes }
    /// `usedBytes`, and the bytes of the records that were spilled to disk.
    package var dataBytes: Int { usedBytes + (hasColdValues ? statistics.coldBytes : 0) }
    /// The bytes by which compression has reduced `dataBytes`.
    package var savedBytes: Int { dictionaries.statistics.savedBytes }
    /// The bytes that eviction would remove: all that were spilled, and those above its threshold.
    package var evictableBytes: Int { dataBytes - min(usedBytes, evictionThresholds.soft) }

    /// The limit of `usedBytes`; nil if the store has no memory limit.
    package var maxUsedBytes: Int? { configuration.memoryLimit == nil ? nil : capacity }

    /// Whether memory use is within 1/64 of capacity. Rejected writes are not a reliable sign of a
    /// full store: the owner that applies a write last never sees it if the other owners have
    /// already rejected it, yet that owner is just as full.
    package var isFull: Bool { usedBytes >= capacity - capacity / 64 }

    /// The bytes that live records and indexes may use; `Int.max` without a memory limit.
    var capacity: Int { configuration.memoryLimit.map { $0 / 4 * 3 } ?? .max }

    /// The memory use at which eviction starts. One owner of each partition normally decides its
    /// evictions. Above `soft`, this node evicts where it is that owner. Above `hard`, it evicts
    /// from any partition, because the deciding owner has fallen behind.
    var evictionThresholds: (soft: Int, hard: Int) {
        guard let limit = configuration.memoryLimit else { return (.max, .max) }
        return (capacity - limit / 16, capacity - limit / 32)
    }

    /// Whether fewer than four segments fit below the memory limit, in which case compaction speeds
    /// up.
    package var isNearLimit: Bool {
        guard let limit = configuration.memoryLimit else { return false }
        return allocatedBytes + 4 * segments.maxSegmentSize > limit
    }
}
