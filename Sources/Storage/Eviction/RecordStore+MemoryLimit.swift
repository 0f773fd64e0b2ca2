extension RecordStore {
    /// Returns whether a record of `size` bytes fits under the memory limit. Live data and indexes
    /// may use three quarters of the limit; the rest is headroom for dead bytes and compaction. A
    /// tombstone that is no larger than the record it replaces is always admitted.
    func admits(_ size: Int, replacing stored: RecordView?, isTombstone: Bool) -> Bool {
        admits(size, freeing: stored?.footprint ?? 0, isTombstone: isTombstone)
    }

    /// Like `admits(_:replacing:isTombstone:)`, for records that replace `old` bytes in all.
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
            || allocatedBytes + mapped + configuration.effectiveSegmentSize <= limit
    }

    /// The bytes used by live records and indexes.
    package var usedBytes: Int { liveBytes + indexBytes }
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
        return allocatedBytes + 4 * configuration.effectiveSegmentSize > limit
    }
}
