import GrepvineDistCore
import GrepvineStorage

/// A wrapper around `RecordStore` that takes arrays instead of pointers. It is a class because
/// `#expect` copies its operands.
final class TestStore {
    var store: RecordStore

    init(
        seed: UInt64 = 1, segmentSize: Int = 8192, memoryLimit: Int? = nil, evicts: Bool = false,
        historySize: Int? = nil, pageLines: Int = 2, hashMask: UInt64 = .max,
        compression: CompressionMode = .off
    ) {
        var configuration = StoreConfiguration(
            segmentSize: evicts ? 32 << 20 : segmentSize, firstSegmentSize: 4096,
            memoryLimit: memoryLimit, evicts: evicts, evictionHistorySize: historySize,
            seed: seed, pageLines: pageLines, hashMask: hashMask)
        configuration.compression = compression
        configuration.minCompressionBytes = 1
        store = RecordStore(configuration: configuration)
    }

    var statistics: StoreStatistics { store.statistics }
    var liveKeys: Int { store.liveKeys }
    func snapshot() -> [SegmentSnapshot] { store.snapshot() }
    func digest(of partition: Partition) -> PartitionDigest { store.digest(of: partition) }

    func hash(_ key: GrepvineKey) -> KeyHash {
        key.bytes.withUnsafeBytes { store.hash(of: $0, partition: Partition(of: key)) }
    }

    func record(_ key: GrepvineKey) -> Record? {
        key.bytes.withUnsafeBytes { original(store.find($0, hash(key))) }
    }

    /// Reads a record as a client does, which marks it as recently used.
    func read(_ key: GrepvineKey) -> Record? {
        key.bytes.withUnsafeBytes { original(store.read($0, hash(key))) }
    }

    private func original(_ stored: RecordView?) -> Record? {
        guard let stored else { return nil }
        return store.original(of: stored)?.record
    }

    func evictRecord(of key: GrepvineKey, upTo version: GrepvineVersion) -> Bool {
        let hash = hash(key)
        return key.bytes.withUnsafeBytes { store.evictRecord(of: $0, hash, upTo: version) }
    }

    func evictionLimit(of key: GrepvineKey) -> HybridTimestamp? {
        key.bytes.withUnsafeBytes { store.evictionLimit(of: $0, Partition(of: key)) }
    }

    /// Removes and returns the evicted keys of which the other owners must be notified.
    func takeEvictionNotices() -> [GrepvineKey] {
        var keys: [GrepvineKey] = []
        store.takeEvictionNotices().withUnsafeBytes { bytes in
            var rest = bytes
            while let (key, _, _, size) = PeerEvictionNotice.first(of: rest) {
                keys.append(GrepvineKey(Array(key)))
                rest = UnsafeRawBufferPointer(rebasing: rest[size...])
            }
        }
        return keys
    }

    var evictionNoticeBytes: Int { store.takeEvictionNotices().count }

    /// Merges the eviction history of `source`, as a replica does after copying the partition.
    func mergeEvictionHistory(from source: TestStore, _ partition: Partition) {
        let known = source.store.evictions(of: partition)
        let keyIDs = source.scanned(in: partition).map { record in
            record.key.bytes.withUnsafeBytes { RecordStore.evictionKeyID(of: $0) }
        }
        store.mergeEvictionHistory(
            of: partition, floor: known.floor, known.entries, holding: Set(keyIDs))
    }

    /// Merges a record as a copy from another owner.
    func mergeCopy(_ record: Record) -> MergeOutcome {
        let hash = hash(record.key)
        return record.encoded().withUnsafeBytes { bytes in
            guard let view = RecordView.validated(bytes, checkingCRC: false) else {
                return .overloaded
            }
            return store.merge(view, hash: hash, isCopy: true)
        }
    }

    @discardableResult
    func merge(_ record: Record, ifNotAbove expected: GrepvineVersion? = nil) -> MergeOutcome {
        let hash = hash(record.key)
        return record.key.bytes.withUnsafeBytes { key in
            record.value.withUnsafeBytes { value in
                store.merge(
                    key: key, hash: hash, version: record.version, kind: record.kind,
                    expiry: record.expiry, contentType: record.contentType, value: value,
                    ifNotAbove: expected)
            }
        }
    }

    func remove(_ key: GrepvineKey, ifVersion version: GrepvineVersion) -> Bool {
        let hash = hash(key)
        return key.bytes.withUnsafeBytes { store.remove($0, hash, ifVersion: version) }
    }

    func purge(_ partition: Partition, behind stable: HybridTimestamp) -> Int {
        store.purge(partition, behind: stable)
    }

    func discard(_ partition: Partition, upTo limit: HybridTimestamp) -> Int {
        store.discard(partition, upTo: limit)
    }

    func earliestPurge(in partition: Partition) -> HybridTimestamp? {
        store.earliestPurge(in: partition)
    }

    func digest(of partition: Partition, upTo limit: HybridTimestamp) -> PartitionDigest {
        store.digest(of: partition, upTo: limit)
    }

    func keys(in partition: Partition) -> Int { store.keys(in: partition) }

    /// Returns whether the partition's digest and counters match its records.
    func isConsistent(_ partition: Partition) -> Bool { !store.scrub(partition).isMiscounted }

    func attach(_ index: SerializedSearchIndex, to job: SegmentIndexingJob) -> Bool {
        store.attach(index, to: job)
    }

    /// Returns all records that a scan finds, fetched page by page.
    func scanned(in partition: Partition? = nil, limit: Int = 1) -> [Record] {
        var found: [Record] = []
        var cursor: UInt64? = 0
        while let position = cursor {
            cursor = store.scan(from: position, in: partition, limit: limit) {
                if let record = original($0) { found.append(record) }
                return true
            }
        }
        return found
    }
}

extension [SegmentSnapshot] {
    var records: [Record] {
        var found: [Record] = []
        let decompressor = RecordDecompressor()
        for segment in self {
            segment.forEachRecord {
                if let original = decompressor.original(of: $0, segment.dictionaries) {
                    found.append(original.record)
                }
                return true
            }
        }
        return found
    }
}

extension GrepvineVersion {
    static func at(_ clock: UInt64, _ origin: UInt64 = 1) -> GrepvineVersion {
        GrepvineVersion(clock: HybridTimestamp(rawValue: clock), origin: origin)
    }
}

extension Sequence where Element == Record {
    var byKey: [Record] { sorted { $0.key < $1.key } }
}
