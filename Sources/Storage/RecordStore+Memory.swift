import GrepvineDistCore

/// The use of memory, its thresholds, and the admission of writes (docs/design/storage.md).
extension RecordStore {
    var liveBytes: Int { segments.totals.usedBytes - segments.totals.deadBytes }
    var allocatedBytes: Int {
        segments.totals.mappedBytes + segments.totals.bitmapBytes + segments.totals.searchIndexBytes
            + tableBytes
    }
    /// The part of the capacity that is not available for records.
    private var indexBytes: Int { tableBytes + searchIndexBudget() }
    private var tableBytes: Int {
        index.bytes + evictor.tableBytes
            + dictionaries.statistics.dictionaryBytes + yieldedBytes
    }

    /// Returns the bytes that live records and indexes may use under a memory limit.
    package static func capacity(forLimit limit: Int) -> Int { limit / 8 * 7 }

    /// The bytes that the store can take if it evicts all that it may. The room is negative while
    /// the reserve is in use, and `Int.max` without a memory limit.
    package var room: Int { configuration.memoryLimit == nil ? .max : capacity - unevictableBytes }

    /// Whether the store is full, and eviction cannot change that.
    package var isOutOfRoom: Bool { room <= capacity / 64 }

    /// Whether the store has a policy that evicts, and eviction is not suspended.
    package var isEvicting: Bool { configuration.evicts && evictor.mode == .evicting }

    /// Whether spilling still frees memory. Keys and small values stay in memory, which the store
    /// notices only when it becomes full.
    private var canSpill: Bool { evictor.mode == .spilling && !isFull }

    /// The part of `usedBytes` that the store can neither evict nor spill at present.
    package var unevictableBytes: Int {
        guard isEvicting else { return canSpill ? 0 : usedBytes }
        let evictable = evictableMemory(onlyExpiring: configuration.evictsOnlyExpiring)
        return max(0, usedBytes - evictable - evictor.orphanedBytes)
    }

    /// Returns the part of `dataBytes` that a policy may evict, whether or not this store follows
    /// it. `volatile-s3fifo` leaves spilled values alone.
    package func evictableBytes(onlyExpiring: Bool) -> Int {
        evictableMemory(onlyExpiring: onlyExpiring) + (onlyExpiring ? 0 : dataBytes - usedBytes)
    }

    /// Returns the bytes of a policy's candidates, with their share of the key and search indexes.
    private func evictableMemory(onlyExpiring: Bool) -> Int {
        let counted = onlyExpiring ? counters.candidates.expiringBytes : counters.candidates.bytes
        // The removal of a corrupt record can leave the counters wrong.
        let bytes = min(counted, liveBytes)
        guard bytes > 0 else { return 0 }
        let fixedBytes = tableBytes - index.pageBytes
        return Int(Double(bytes) / Double(liveBytes) * Double(usedBytes - fixedBytes))
    }

    /// The bytes used by live records and indexes.
    package var usedBytes: Int { liveBytes + indexBytes }
    /// `usedBytes`, and the bytes of the records that were spilled to disk.
    package var dataBytes: Int { usedBytes + (hasColdValues ? statistics.coldBytes : 0) }
    /// The bytes by which compression has reduced `dataBytes`.
    package var savedBytes: Int { dictionaries.statistics.savedBytes }
    /// The bytes that `s3fifo` would remove: all that were spilled, and those above its threshold.
    package var excessBytes: Int { dataBytes - min(usedBytes, evictionThresholds.soft) }
    /// The bytes by which memory use exceeds the threshold for eviction.
    package var missingBytes: Int { max(0, lastingBytes - evictionThresholds.soft) }
    /// The `usedBytes` at which eviction starts; nil if the store has no memory limit.
    package var evictionStart: Int? { maxUsedBytes == nil ? nil : evictionThresholds.soft }
    /// The limit of `usedBytes`; nil if the store has no memory limit.
    package var maxUsedBytes: Int? { configuration.memoryLimit == nil ? nil : capacity }
    /// The bytes of the tombstones and chunks that evictions have left, and that will soon go.
    var transientBytes: Int {
        guard configuration.evictsOnlyExpiring, let limit = configuration.memoryLimit else {
            return 0
        }
        return min(tombstoneBytes, limit / 32) + evictor.orphanedBytes
    }

    var lastingBytes: Int { usedBytes - transientBytes }

    /// The bytes that live records and indexes may use; `Int.max` without a memory limit.
    var capacity: Int { configuration.memoryLimit.map(Self.capacity(forLimit:)) ?? .max }

    /// The memory use at which eviction starts, and at which it becomes urgent. Spilling starts
    /// earlier: it loses nothing, and more dead space saves writes to disk.
    var evictionThresholds: (soft: Int, hard: Int) {
        guard let limit = configuration.memoryLimit else { return (.max, .max) }
        if evictor.mode == .spilling { return (limit / 32 * 22, limit / 32 * 23) }
        return (capacity - limit / 32, capacity - limit / 64)
    }

    /// Whether memory use is within 1/64 of capacity. Rejected writes are not a reliable sign of a
    /// full store: the owner that applies a write last never sees it if the other owners have
    /// already rejected it, yet that owner is just as full.
    package var isFull: Bool { lastingBytes >= capacity - capacity / 64 }

    /// Whether fewer than four segments fit below the memory limit, in which case compaction speeds
    /// up.
    package var isNearLimit: Bool {
        guard let limit = configuration.memoryLimit else { return false }
        return allocatedBytes + headroomToMap > limit
    }

    /// The part of four free segments that is not mapped already, as spares.
    var headroomToMap: Int { 4 * segments.maxSegmentSize - segments.spareBytes }

    /// Whether writes that add data are being rejected, or soon will be, for lack of memory or disk
    /// space.
    package var isShortOfSpace: Bool { isFull || segmentLog?.isOutOfSpace == true }

    /// The resource for whose lack writes were last rejected; nil if only the memory limit rejects
    /// them.
    package var shortage: Shortage? { segments.shortage }

    /// The bytes that the tombstones of absent keys may still take; nil unless the store is nearly
    /// full.
    package var scarceRoomForTombstones: Int? {
        guard let limit = configuration.memoryLimit, room < limit / 8 else { return nil }
        return max(0, room + limit / 16)
    }

    /// Whether a write of `size` bytes must call `makeRoom` first.
    @inline(__always)
    func mayLackRoom(for size: Int) -> Bool {
        guard let limit = configuration.memoryLimit else { return false }
        return allocatedBytes + size > limit / 2
    }

    /// Returns whether evicting all that may be evicted would make room for a write. A record is
    /// allocated before its predecessor is freed.
    func fits(_ size: Int, growth: Int) -> Bool {
        let room = room
        let segment = segments.maxSegmentSize
        return growth <= room && (size <= segment || size - 4 * segment <= room)
    }

    func isEvictionUrgent(for size: Int) -> Bool { lastingBytes + size > evictionThresholds.hard }

    func needsRoom(for size: Int) -> Bool {
        lastingBytes + size > evictionThresholds.soft || evictor.requestedBytes > 0
    }

    /// Returns whether records of `size` bytes that replace `old` bytes fit under the memory limit.
    /// Live data and indexes may use `capacity`; the rest is headroom for dead
    /// bytes and compaction. A tombstone that is no larger than the record it replaces is always
    /// admitted.
    func admits(_ size: Int, freeing old: Int, isTombstone: Bool) -> Bool {
        guard let limit = configuration.memoryLimit else { return true }
        if isTombstone, old >= size { return true }
        // Up to a bound, tombstones awaiting a purge do not count against live data. Deletes and
        // writes that add nothing get an extra reserve, so they succeed in a full store. It holds
        // two segments, because overwrites stay uncompressed until their segment is sealed.
        let reserve =
            min(tombstoneBytes, limit / 32) + (isTombstone || size <= old ? limit / 32 : 0)
        return usedBytes + size - old <= capacity + reserve + evictor.orphanedBytes
            && canAllocate(size)
    }

    /// Returns whether appending `size` bytes leaves compaction a segment below the memory limit.
    /// The chunks of evicted collections count as free.
    func canAllocate(_ size: Int) -> Bool {
        let mapped = segments.bytesToMap(for: size)
        guard mapped > 0, let limit = configuration.memoryLimit else { return true }
        return allocatedBytes - evictor.orphanedBytes + mapped + segments.maxSegmentSize <= limit
    }

    /// Returns whether an ordinary write that adds this many bytes is certain to be rejected.
    package func refuses(growth: Int) -> Bool {
        guard evictor.mode != .spilling, growth - tombstoneBytes > room else { return false }
        return configuration.compression == .off || growth > capacity
            || !segments.states.contains { $0.awaitsCompression || $0.compression.hasSkipped }
    }

    /// Returns whether a write that `admits` has rejected may exceed the memory limit.
    ///
    /// A removal writes its new chunks before the old ones are deleted, and a transaction also
    /// writes a commit record. The reserve therefore covers twice the data of a small store. In a
    /// large store it covers an expiry time for every key, unless `maxExcess` reduces it. The bound
    /// is on the bytes in use, not on `room`, so that it also holds while eviction is behind.
    func reserveAdmits(_ size: Int, freeing old: Int, _ admission: WriteAdmission) -> Bool {
        guard admission != .ordinary, let limit = configuration.memoryLimit,
            let reserve = memoryReserve
        else { return false }
        // Repairs can store all that the ordinary writes of another owner have stored.
        let allowed = admission == .repair ? max(reserve / 4, limit / 16) : reserve
        return usedBytes + size - old <= capacity + allowed
    }

    private var fullReserve: Int? {
        configuration.memoryLimit.map { max(min(2 * capacity, 256 << 20), $0 / 4) }
    }

    private var memoryReserve: Int? {
        guard let full = fullReserve, let limit = configuration.memoryLimit else { return nil }
        return min(full, limit - capacity + (configuration.maxExcess ?? full))
    }

    /// The bytes that transactions may write in total. Their net growth is no bound if the reserve
    /// is reduced, or if they overwrite compressed values, which can free almost nothing. A quarter
    /// of the reserve stays unused.
    package var maxTransactionBytes: Int {
        guard !canSpill, let reserve = memoryReserve, savedBytes > 0 || reserve != fullReserve
        else { return .max }
        return max(0, room + reserve / 4 * 3)
    }

    /// Whether a store with compressed values has used a quarter of its reserve.
    package var isOvercommitted: Bool {
        guard savedBytes > 0, let reserve = memoryReserve else { return false }
        return room + reserve / 4 < 0
    }

    /// Returns whether a write may use the log's reserved space. Repairs stop early enough to leave
    /// compaction the space that it needs.
    func mayUseLogReserve(_ admission: WriteAdmission) -> Bool {
        admission == .repair ? segmentLog?.isReserveLow == false : admission != .ordinary
    }
}
