package import GrepvineDistCore

/// A node's log-structured record store: versioned records in append-only segments, located through
/// a hash index.
///
/// The store is confined to one thread; other threads read from `snapshot()`. No call blocks, and a
/// single-key call costs at most its own record, one index page and a proportional amount of
/// compaction.
///
/// `@unchecked Sendable`: the store is the sole owner of its memory and is noncopyable.
package struct RecordStore: ~Copyable, @unchecked Sendable {
    package internal(set) var configuration: StoreConfiguration
    var index: KeyIndex
    var segments: SegmentTable
    var counters = RecordCounters()
    var compactor = CompactionState()
    var fullCompaction = FullCompaction()
    var compressor = CompressionState()
    var dictionaries = DictionaryTable()
    let decompressor = RecordDecompressor()
    var expiryScan = ExpiryScan()
    var evictor: EvictionScanState
    var versionHistory = SupersededVersions()
    var chunkDirectory = ChunkDirectory()
    /// The keys of the stored commit records and their parts.
    package internal(set) var commitRecords: Set<Key> = []
    package internal(set) var collections = CollectionRegistry()
    package var keyChanges = KeyChangeBuffer()
    /// The partition of each record found corrupt on disk since the last `takeCorruptPartitions`.
    var corruptOnDisk: [Partition] = []
    /// The number of writes rejected at the memory limit, counting each retry.
    package internal(set) var rejectedMerges: UInt64 = 0

    package init(configuration: StoreConfiguration) {
        self.configuration = configuration
        index = KeyIndex(configuration)
        evictor = EvictionScanState(configuration)
        segments = SegmentTable(
            maxSegmentSize: configuration.effectiveSegmentSize,
            firstSegmentSize: configuration.firstSegmentSize)
    }

    /// Returns the hash that the other methods use to locate a key. The caller supplies the key's
    /// partition.
    package func hash(of key: UnsafeRawBufferPointer, partition: Partition) -> KeyHash {
        index.hash(of: key, partition)
    }

    package func hash(of record: RecordView) -> KeyHash { index.hash(of: record) }

    /// Returns the newest record of a key, even if it is a tombstone or has expired. The view is
    /// valid until the next mutation, and may be the input of that mutation unless the store
    /// evicts or compresses. Read its value through `original(of:)`.
    package func find(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> RecordView? {
        guard let slot = index.slot(of: key, hash, segments.bases) else { return nil }
        return segments.bases.record(RecordAddress(slot: slot.pointee))
    }

    /// Like `find`, but also sets the record's accessed bit, which delays compression and eviction.
    /// This costs one memory write to a line already in the CPU cache, and only if the bit was
    /// clear.
    package func read(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> RecordView? {
        guard let slot = index.slot(of: key, hash, segments.bases) else { return nil }
        if slot.pointee & KeyIndex.accessedBit == 0 {
            slot.pointee |= KeyIndex.accessedBit
        }
        return segments.bases.record(RecordAddress(slot: slot.pointee))
    }

    package func digest(of partition: Partition) -> PartitionDigest {
        counters[partition].digest
    }

    /// Returns the number of keys of database 0 in a partition whose newest record is a value,
    /// excluding internal keys.
    package func liveKeys(in partition: Partition) -> Int {
        counters[partition].liveKeys - counters[partition].otherDatabaseValues
    }

    /// The number of the partition's live keys, including those of databases other than 0.
    package func liveKeysOfAllDatabases(in partition: Partition) -> Int {
        counters[partition].liveKeys
    }

    /// Returns the key counts of the given partitions, by database number.
    package func databaseSizes(in selection: [Partition]) -> [Int: DatabaseSize] {
        counters.databaseSizes(in: selection)
    }

    /// The number of partitions that have a value.
    package var occupiedPartitionCount: Int {
        (0..<Partition.count).count { counters[$0].values > 0 }
    }

    /// The number of keys in all databases whose newest record is a value, excluding internal keys.
    package var liveKeys: Int { counters.totals.liveKeys }
    /// The number of system records and commit records that have an expiry.
    package var expiringInternalKeys: Int { counters.totals.expiringInternalValues }

    package func hash(of key: Key) -> KeyHash {
        key.bytes.withUnsafeBytes { hash(of: $0, partition: Partition(of: key)) }
    }

    /// Whether any value's record is larger than 4 KiB.
    package var hasLargeRecords: Bool {
        counters.totals.largeValues > 0 || hasLargeCompressedValues
    }
    package var hasLargeCompressedValues: Bool { dictionaries.largeValues > 0 }

    /// Returns the untouched huge page that appends will reach next, so that it can be prefaulted.
    /// Each page is returned once.
    package mutating func takeUpcomingPage() -> HugePageToPrefault? {
        segments.usesHugePages ? segments.upcoming.take() : nil
    }

    /// Chooses the size of the memory pages that appends touch from now on. Zeroing a huge page
    /// stalls a request for milliseconds, which matters while the store grows fast. When huge pages
    /// are allowed again, the kernel merges the small ones in the background.
    package mutating func use(hugePages: Bool) {
        guard hugePages != segments.usesHugePages else { return }
        (segments.usesHugePages, segments.upcoming) = (hugePages, nil)
        for state in segments.states where hugePages ? !state.isCold : state.isOpen {
            state.segment?.use(hugePages: hugePages)
        }
    }

    package var statistics: StoreStatistics {
        var compression = dictionaries.statistics
        compression.inlineBytes = compressor.inlineBytes
        return StoreStatistics(
            liveKeys: liveKeys, tombstones: counters.totals.tombstones,
            tombstoneBytes: counters.totals.tombstoneBytes,
            expiringKeys: counters.totals.expiring - counters.totals.expiringInternalValues,
            segments: segments.count, liveBytes: liveBytes, deadBytes: segments.deadBytes,
            indexBytes: index.bytes, allocatedBytes: allocatedBytes,
            copiedBytes: compactor.copiedBytes, expiredKeys: expiryScan.expired,
            searchIndexBytes: segments.searchIndexBytes, searchIndexedBytes: searchIndexedBytes,
            evictions: evictor.counts, evictionHistoryCount: evictor.history.count,
            evictionHistoryBytes: evictor.history.bytes,
            coldBytes: segments.cold.bytes - segments.cold.dead, bytesPerKey: bytesPerKey,
            compression: compression)
    }

    private var bytesPerKey: Int {
        guard counters.totals.values > 0 else { return 0 }
        return (liveBytes - counters.totals.tombstoneBytes) / counters.totals.values + index
            .pageBytes / index.count
    }

    var liveBytes: Int { segments.usedBytes - segments.deadBytes }
    var allocatedBytes: Int { segments.mappedBytes + segments.bitmapBytes + indexBytes }
    /// The bytes used by the key index, the search indexes, the eviction history and dictionaries.
    var indexBytes: Int {
        index.bytes + segments.searchIndexBytes + evictor.history.bytes
            + dictionaries.statistics.dictionaryBytes
    }

    /// Returns a point-in-time snapshot for other threads to read. Each key appears once, in no
    /// particular order.
    package func snapshot() -> [SegmentSnapshot] {
        let dictionaries = dictionaries.all
        return segments.states.compactMap {
            $0.deadBytes < $0.tail ? $0.snapshot(dictionaries) : nil
        }
    }

    /// Removes all records without writing tombstones, so any version of a key can be merged again.
    package mutating func removeAll() {
        index.removeAll()
        segments.removeAll()
        counters.removeAll()
        (chunkDirectory, commitRecords) = (ChunkDirectory(), [])
        collections.removeAll()
        compactor.reset()
        for file in dictionaries.files { segments.discard(file) }
        (compressor, dictionaries) = (CompressionState(), DictionaryTable())
        evictor = EvictionScanState(configuration)
        expiryScan.reset()
    }
}

extension StoreConfiguration {
    /// The segment size, capped at 1/32 of the memory limit (but at least 4 KiB) so that compaction
    /// always has several segments to work with. With eviction or spilling the cap is 1/64.
    var effectiveSegmentSize: Int {
        guard let memoryLimit else { return segmentSize }
        return min(segmentSize, max(4096, memoryLimit / (evictsOrSpills ? 64 : 32)))
    }
}
