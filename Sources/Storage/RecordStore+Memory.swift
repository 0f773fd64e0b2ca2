import GrepvineDistCore

/// The use of memory, its thresholds, and the admission of writes (docs/design/storage.md).
extension RecordStore {
    var pressure: MemoryPressure { @inline(__always) get { evictor.pressure } }
    var allocatedBytes: Int { table.allocatedBytes(under: pressure) }
    var lastingBytes: Int { table.lastingBytes(under: pressure) }
    var evictionThresholds: (soft: Int, hard: Int) { table.evictionThresholds(under: pressure) }

    /// Returns the bytes that live records and indexes may use under a memory limit.
    package static func capacity(forLimit limit: Int) -> Int {
        RecordTable.capacity(forLimit: limit)
    }

    /// The bytes that the store can take if it evicts all that it may. The room is negative while
    /// the reserve is in use, and `Int.max` without a memory limit.
    package var room: Int {
        configuration.memoryLimit == nil ? .max : table.capacity - unevictableBytes
    }

    /// Whether the store is full, and eviction cannot change that.
    package var isOutOfRoom: Bool { room <= table.capacity / 64 }

    /// Whether the store has a policy that evicts, and eviction is not suspended.
    package var isEvicting: Bool { table.isEvicting(under: pressure) }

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
        let counted =
            onlyExpiring ? table.counters.candidates.expiringBytes : table.counters.candidates.bytes
        // The removal of a corrupt record can leave the counters wrong.
        let bytes = min(counted, table.liveBytes)
        guard bytes > 0 else { return 0 }
        let fixedBytes = table.overheadBytes(under: pressure) - table.index.pageBytes
        return Int(Double(bytes) / Double(table.liveBytes) * Double(usedBytes - fixedBytes))
    }

    /// The bytes used by live records and indexes.
    package var usedBytes: Int { table.usedBytes(under: pressure) }
    /// `usedBytes`, and the bytes of the records that were spilled to disk.
    package var dataBytes: Int { table.dataBytes(under: pressure) }
    /// The bytes by which compression has reduced `dataBytes`.
    package var savedBytes: Int { table.dictionaries.statistics.savedBytes }
    /// The bytes that `s3fifo` would remove: all that were spilled, and those above its threshold.
    package var excessBytes: Int { dataBytes - min(usedBytes, evictionThresholds.soft) }
    /// The bytes by which memory use exceeds the threshold for eviction.
    package var missingBytes: Int { max(0, lastingBytes - evictionThresholds.soft) }
    /// The `usedBytes` at which eviction starts; nil if the store has no memory limit.
    package var evictionStart: Int? { maxUsedBytes == nil ? nil : evictionThresholds.soft }
    /// The limit of `usedBytes`; nil if the store has no memory limit.
    package var maxUsedBytes: Int? { configuration.memoryLimit == nil ? nil : table.capacity }

    /// Whether memory use is within 1/64 of capacity. Rejected writes are not a reliable sign of a
    /// full store: the owner that applies a write last never sees it if the other owners have
    /// already rejected it, yet that owner is just as full.
    package var isFull: Bool { lastingBytes >= table.capacity - table.capacity / 64 }

    /// Whether fewer than four segments fit below the memory limit, in which case compaction speeds
    /// up.
    package var isNearLimit: Bool { table.isNearLimit(under: pressure) }

    /// Whether writes that add data are being rejected, or soon will be, for lack of memory or disk
    /// space.
    package var isShortOfSpace: Bool { isFull || segmentLog?.isOutOfSpace == true }

    /// The resource for whose lack writes were last rejected; nil if only the memory limit rejects
    /// them.
    package var shortage: Shortage? { table.segments.shortage }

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
        let segment = table.segments.maxSegmentSize
        return growth <= room && (size <= segment || size - 4 * segment <= room)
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
        return usedBytes + size - old <= table.capacity + reserve + evictor.orphanedBytes
            && canAllocate(size)
    }

    /// Returns whether appending `size` bytes leaves compaction a segment below the memory limit.
    /// The chunks of evicted collections count as free.
    func canAllocate(_ size: Int) -> Bool {
        let mapped = table.segments.bytesToMap(for: size)
        guard mapped > 0, let limit = configuration.memoryLimit else { return true }
        return allocatedBytes - evictor.orphanedBytes + mapped + table.segments.maxSegmentSize
            <= limit
    }

    /// Returns whether an ordinary write that adds this many bytes is certain to be rejected.
    package func refuses(growth: Int) -> Bool {
        guard evictor.mode != .spilling, growth - tombstoneBytes > room else { return false }
        return configuration.compression == .off || growth > table.capacity
            || !table.segments.states.contains { $0.awaitsCompression || $0.compression.hasSkipped }
    }

    /// The bytes that transactions may write in total. Their net growth is no bound if the reserve
    /// is reduced, or if they overwrite compressed values, which can free almost nothing. A quarter
    /// of the reserve stays unused.
    package var maxTransactionBytes: Int {
        guard !canSpill, let reserve = table.memoryReserve,
            savedBytes > 0 || reserve != table.fullReserve
        else { return .max }
        return max(0, room + reserve / 4 * 3)
    }

    /// Whether a store with compressed values has used a quarter of its reserve.
    package var isOvercommitted: Bool {
        guard savedBytes > 0, let reserve = table.memoryReserve else { return false }
        return room + reserve / 4 < 0
    }

    /// Returns whether a write may use the log's reserved space. Repairs stop early enough to leave
    /// compaction the space that it needs.
    func mayUseLogReserve(_ admission: WriteAdmission) -> Bool {
        admission == .repair ? segmentLog?.isReserveLow == false : admission != .ordinary
    }
}
