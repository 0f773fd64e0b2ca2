package import GrepvineDistCore

/// One node's memory: versioned records in append-only segments behind a key index (design 12).
///
/// It belongs to one thread. Others read `snapshot()`s. Nothing in it waits, and no call costs more
/// than its own record, one index page and an amount of cleaning in proportion.
///
/// `@unchecked Sendable`: it owns its memory alone and cannot be copied, so whoever holds it is the
/// only one who does.
package struct RecordStore: ~Copyable, @unchecked Sendable {
    package let configuration: StoreConfiguration
    var index: KeyIndex
    var segments: SegmentTable
    let partitions: UnsafeMutablePointer<PartitionState>
    var totals = PartitionState()
    /// Sizes of the databases other than 0, by number.
    package internal(set) var databases: [Int: DatabaseSize] = [:]
    var cleaner = Cleaner()
    var expiryWalk = ExpiryWalk()
    var evictor: Evictor
    var past = PastVersions()
    /// Pieces of lists that have come since somebody asked, some of them twice.
    var newPieces: [Key] = []
    package var keyEvents = KeyEvents()
    /// Records whose bytes on the disk were not those that had been written there.
    var damagedOnDisk: [Partition] = []
    /// Records that found no room, however often each was brought.
    package internal(set) var refusals: UInt64 = 0

    package init(configuration: StoreConfiguration) {
        self.configuration = configuration
        index = KeyIndex(configuration)
        evictor = Evictor(configuration)
        segments = SegmentTable(
            largest: configuration.effectiveSegmentSize, first: configuration.firstSegmentSize)
        partitions = .allocate(capacity: Partition.count)
        partitions.initialize(repeating: PartitionState(), count: Partition.count)
    }

    deinit { partitions.deallocate() }

    /// Where a key lies in this store, for all other calls. The caller knows the partition already.
    package func hash(of key: UnsafeRawBufferPointer, partition: Partition) -> KeyHash {
        index.hash(of: key, partition)
    }

    package func hash(of record: RecordView) -> KeyHash { index.hash(of: record) }

    /// The newest record of a key, also when it is a tombstone or expired: the caller decides.
    /// Valid until the next mutation; its bytes may be the source of that mutation.
    package func find(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> RecordView? {
        guard let slot = index.slot(of: key, hash, segments.bases) else { return nil }
        return segments.bases.record(RecordAddress(slot: slot.pointee))
    }

    /// Finds a record and marks it as read, so that it is evicted later (E1). Costs one store to a
    /// line that is in the cache already, and only if nobody read the key for a while.
    package func read(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> RecordView? {
        guard let slot = index.slot(of: key, hash, segments.bases) else { return nil }
        if configuration.decides, slot.pointee & KeyIndex.touched == 0 {
            slot.pointee |= KeyIndex.touched
        }
        return segments.bases.record(RecordAddress(slot: slot.pointee))
    }

    package func digest(of partition: Partition) -> PartitionDigest {
        partitions[Int(partition.number)].digest
    }

    /// Keys of database 0 in a partition whose newest record is a value.
    package func liveKeys(in partition: Partition) -> Int {
        let state = partitions[Int(partition.number)]
        return state.values - state.pieces - state.ofOthers
    }

    package func tombstones(in partition: Partition) -> Int {
        partitions[Int(partition.number)].tombstones
    }

    /// Keys whose newest record is a value, in all.
    package var liveKeys: Int { totals.values - totals.pieces }

    /// Some record has more than 4 KiB.
    package var hasLongRecords: Bool { totals.long > 0 }

    /// Memory that records will soon be appended to, and that nobody has touched yet; said once.
    package mutating func takeUpcomingPage() -> UpcomingPage? { segments.upcoming.take() }

    /// Pieces of lists that are stored.
    package var pieces: Int { totals.pieces }

    package mutating func takeNewPieces() -> [Key] {
        defer { newPieces = [] }
        return newPieces
    }

    package var statistics: StoreStatistics {
        StoreStatistics(
            liveKeys: liveKeys, tombstones: totals.tombstones,
            tombstoneBytes: totals.tombstoneBytes, expiringKeys: totals.expiring,
            segments: segments.count, liveBytes: liveBytes, deadBytes: segments.deadBytes,
            indexBytes: index.bytes, allocatedBytes: allocatedBytes,
            copiedBytes: cleaner.copiedBytes, expiredKeys: expiryWalk.expired,
            searchIndexBytes: segments.searchIndexBytes, searchIndexedBytes: searchIndexedBytes,
            evictions: evictor.counts, evictionsRemembered: evictor.memory.count,
            evictionMemoryBytes: evictor.memory.bytes,
            coldBytes: segments.cold.bytes - segments.cold.dead, bytesPerKey: bytesPerKey)
    }

    private var bytesPerKey: Int {
        guard totals.values > 0 else { return 0 }
        return (liveBytes - totals.tombstoneBytes) / totals.values + index.pageBytes / index.count
    }

    var liveBytes: Int { segments.usedBytes - segments.deadBytes }
    var allocatedBytes: Int { segments.mappedBytes + segments.bitmapBytes + indexBytes }
    /// Bytes taken by the key index, the search indexes and what is remembered of evictions.
    var indexBytes: Int { index.bytes + segments.searchIndexBytes + evictor.memory.bytes }

    /// Everything as of now, for other threads: each key once, in no particular order.
    package func snapshot() -> [SegmentSnapshot] { segments.snapshot() }

    /// Forgets everything at once, without tombstones: an absence, which beats nothing.
    package mutating func removeAll() {
        index.removeAll()
        segments.removeAll()
        partitions.update(repeating: PartitionState(), count: Partition.count)
        totals = PartitionState()
        cleaner.restart()
        evictor = Evictor(configuration)
        expiryWalk.restart()
    }
}

extension StoreConfiguration {
    /// With a memory limit, a segment is at most a thirty-second of it (but 4 KiB at least), so
    /// that the cleaner always has a few to work with; the eviction needs twice as many.
    var effectiveSegmentSize: Int {
        guard let memoryLimit else { return segmentSize }
        return min(segmentSize, max(4096, memoryLimit / (decides ? 64 : 32)))
    }
}
