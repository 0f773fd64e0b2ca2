import GrepvineCompression
import GrepvineDistCore

/// The use of memory and its thresholds (docs/design/storage.md).
extension RecordTable {
    /// The bytes of records for each byte of search index, once memory is scarce.
    static let bytesPerIndexByte = 8

    static func capacity(forLimit limit: Int) -> Int { limit / 8 * 7 }

    /// The bytes that live records and indexes may use; `Int.max` without a memory limit.
    var capacity: Int { configuration.memoryLimit.map(Self.capacity(forLimit:)) ?? .max }

    var liveBytes: Int { segments.totals.usedBytes - segments.totals.deadBytes }

    /// The bytes of the live records that were spilled to disk.
    var liveColdBytes: Int { segments.totals.coldBytes - segments.totals.coldDeadBytes }

    /// The bytes used by tombstones, including an estimate for their index slots.
    var tombstoneBytes: Int { counters.totals.tombstoneBytes + counters.totals.tombstones * 12 }

    /// The part of four free segments that is not mapped already, as spares.
    var headroomToMap: Int { 4 * segments.maxSegmentSize - segments.spareBytes }

    /// Whether the policy evicts, and eviction is not suspended.
    @inline(__always)
    func isEvicting(under pressure: MemoryPressure) -> Bool {
        configuration.evicts && pressure.evictionMode == .evicting
    }

    /// Whether the worker compresses values, which by default it does above half of the limit.
    func isCompressing(under pressure: MemoryPressure) -> Bool {
        configuration.compression == .always
            || configuration.compression == .whenScarce
                && usedBytes(under: pressure) > capacity / 7 * 4
    }

    func allocatedBytes(under pressure: MemoryPressure) -> Int {
        segments.totals.mappedBytes + segments.totals.bitmapBytes + segments.totals.searchIndexBytes
            + overheadBytes(under: pressure)
    }

    /// Returns the memory in use that holds neither records nor search indexes.
    func overheadBytes(under pressure: MemoryPressure) -> Int {
        index.bytes + pressure.evictionTableBytes + dictionaries.statistics.dictionaryBytes
            + yieldedBytes
    }

    /// Returns the bytes used by live records and indexes.
    func usedBytes(under pressure: MemoryPressure) -> Int {
        liveBytes + overheadBytes(under: pressure) + searchIndexBudget(under: pressure)
    }

    /// Returns `usedBytes`, and the bytes of the records that were spilled to disk.
    func dataBytes(under pressure: MemoryPressure) -> Int {
        usedBytes(under: pressure) + (hasColdValues ? liveColdBytes : 0)
    }

    /// Returns the bytes of the tombstones and chunks that evictions have left, and that will soon go.
    func transientBytes(under pressure: MemoryPressure) -> Int {
        guard configuration.evictsOnlyExpiring, let limit = configuration.memoryLimit else {
            return 0
        }
        return min(tombstoneBytes, limit / 32) + pressure.orphanedBytes
    }

    func lastingBytes(under pressure: MemoryPressure) -> Int {
        usedBytes(under: pressure) - transientBytes(under: pressure)
    }

    /// The memory use at which eviction starts, and at which it becomes urgent. Spilling starts
    /// earlier: it loses nothing, and more dead space saves writes to disk.
    func evictionThresholds(under pressure: MemoryPressure) -> (soft: Int, hard: Int) {
        guard let limit = configuration.memoryLimit else { return (.max, .max) }
        if pressure.evictionMode == .spilling { return (limit / 32 * 22, limit / 32 * 23) }
        return (capacity - limit / 32, capacity - limit / 64)
    }

    /// Whether fewer than four segments fit below the memory limit, in which case compaction speeds
    /// up.
    func isNearLimit(under pressure: MemoryPressure) -> Bool {
        guard let limit = configuration.memoryLimit else { return false }
        return allocatedBytes(under: pressure) + headroomToMap > limit
    }

    /// The part of the capacity that search indexes take, whether they are built or not. It depends
    /// on the records alone, unless the indexes exceed their share by 1/24 of the capacity.
    func searchIndexBudget(
        adding added: (index: Int, covered: Int) = (0, 0), under pressure: MemoryPressure
    ) -> Int {
        let built = segments.totals.searchIndexBytes + added.index
        // With spilling enabled, indexes are stored in files if possible and use no memory.
        guard configuration.reservesSearchIndexes, configuration.memoryLimit != nil,
            pressure.evictionMode != .spilling
        else { return built }
        let share = (segments.totals.indexedBytes + added.covered) / Self.bytesPerIndexByte
        return indexReservation.part(of: expectedIndexBytes) + max(0, built - share - capacity / 24)
    }

    var expectedIndexBytes: Int {
        (liveBytes - counters.totals.tombstoneBytes) / Self.bytesPerIndexByte
    }

    /// The size limit of a further dictionary in bytes; 0 if there is no room for one.
    func newDictionarySize(under pressure: MemoryPressure) -> Int {
        let outdated = dictionaries.outdated
        let kept = dictionaries.all.filter { !outdated.contains($0.id) }
        let bytes = kept.reduce(0) { $0 + $1.footprint }
        let maxBytes = capacity / (isEvicting(under: pressure) ? 64 : 20)
        guard kept.count < DictionaryTable.maxCount, bytes <= maxBytes else { return 0 }
        return min(BlockDictionary.maxSize, capacity / 128)
    }

    /// Returns whether a write that the capacity does not admit may exceed the memory limit.
    ///
    /// A removal writes its new chunks before the old ones are deleted, and a transaction also
    /// writes a commit record. The reserve therefore covers twice the data of a small store. In a
    /// large store it covers an expiry time for every key, unless `maxExcess` reduces it. The bound
    /// is on the bytes in use, not on `room`, so that it also holds while eviction is behind.
    func reserveAdmits(
        _ size: Int, freeing old: Int, _ admission: WriteAdmission, under pressure: MemoryPressure
    ) -> Bool {
        guard admission != .ordinary, let limit = configuration.memoryLimit,
            let reserve = memoryReserve
        else { return false }
        // Repairs can store all that the ordinary writes of another owner have stored.
        let allowed = admission == .repair ? max(reserve / 4, limit / 16) : reserve
        return usedBytes(under: pressure) + size - old <= capacity + allowed
    }

    var fullReserve: Int? {
        configuration.memoryLimit.map { max(min(2 * capacity, 256 << 20), $0 / 4) }
    }

    var memoryReserve: Int? {
        guard let full = fullReserve, let limit = configuration.memoryLimit else { return nil }
        return min(full, limit - capacity + (configuration.maxExcess ?? full))
    }
}
