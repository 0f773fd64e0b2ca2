/// The room of a store: its capacity less the bytes that it cannot evict (docs/design/storage.md).
extension RecordStore {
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
    var canSpill: Bool { evictor.mode == .spilling && !isFull }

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
}
