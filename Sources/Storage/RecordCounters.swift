import CLinux
import GrepvineDistCore

/// The digests and record counts of a store: by partition, by database and in total.
///
/// Each total is the sum of that count over the partitions. Updates take O(1), and identify a
/// partition by its number.
struct RecordCounters: ~Copyable {
    private let partitions: UnsafeMutablePointer<PartitionCounters>
    /// The counts of the whole store. The digest and `otherDatabaseValues` are not maintained.
    private(set) var totals = PartitionCounters()
    /// The key counts of databases other than 0, by database number and then by partition. They
    /// are empty for a database that has never had a key.
    private var databases = [[DatabaseSize]](repeating: [], count: DatabaseKeyPrefix.count)
    /// The number of tags, which are among the expiring internal values.
    private(set) var tags = 0
    var candidates = EvictionCandidates()
    /// The key of the records' fingerprints.
    private(set) var digestSecret = SipHash.Key.zero
    var history = DigestHistory()

    init() {
        partitions = .allocate(capacity: Partition.count)
        partitions.initialize(repeating: PartitionCounters(), count: Partition.count)
    }

    deinit { partitions.deallocate() }

    @inline(__always)
    subscript(number: Int) -> PartitionCounters { partitions[number] }
    @inline(__always)
    subscript(partition: Partition) -> PartitionCounters { partitions[Int(partition.number)] }

    /// Returns the key counts of the given partitions, by database number.
    func databaseSizes(in selection: [Partition]) -> [Int: DatabaseSize] {
        var zero = DatabaseSize()
        for partition in selection {
            let state = partitions[Int(partition.number)]
            zero.keys += state.liveKeys - state.otherDatabaseValues
            zero.expiring += state.expiring - state.expiringInternalValues
        }
        var sizes: [Int: DatabaseSize] = [:]
        for (database, counts) in databases.enumerated() where !counts.isEmpty {
            var size = DatabaseSize()
            for partition in selection {
                size.keys += counts[Int(partition.number)].keys
                size.expiring += counts[Int(partition.number)].expiring
            }
            zero.expiring -= size.expiring
            sizes[database] = size
        }
        sizes[0] = zero
        return sizes
    }

    /// Prefetches both ends of the partition's digest, which may span two cache lines.
    @inline(__always)
    func prefetchDigest(_ hash: KeyHash) {
        let digest = UnsafeRawPointer(partitions + hash.tableNumber)
        grepvine_prefetch(digest)
        grepvine_prefetch(digest + MemoryLayout<PartitionDigest>.size - 1)
    }

    /// Adds a key's version to the digest, in place of the stored one.
    @inline(__always)
    mutating func addToDigest(_ source: RecordWriter.Source, replacing stored: RecordView?) {
        let number = Int(source.partition.number)
        let before = partitions[number].digest.low
        defer { recordChange(from: before, in: number, at: source.version.clock) }
        if let stored {
            partitions[number].digest.replace(
                key: source.key.bytes, old: stored.version, new: source.version,
                secret: digestSecret)
        } else {
            partitions[number].digest.add(
                key: source.key.bytes, version: source.version, secret: digestSecret)
        }
    }

    mutating func removeFromDigest(_ record: RecordView, in number: Int) {
        let before = partitions[number].digest.low
        partitions[number].digest.remove(
            key: record.key.bytes, version: record.version, secret: digestSecret)
        recordChange(from: before, in: number, at: record.clock)
    }

    @inline(__always)
    private mutating func recordChange(from low: UInt64, in number: Int, at clock: HybridTimestamp)
    {
        guard history.isRecording else { return }
        history.record(partitions[number].digest.low &- low, in: number, at: clock)
    }

    /// Replaces all digests by those that were computed under another secret.
    mutating func setDigests(_ digests: [PartitionDigest], secret: SipHash.Key) {
        for number in digests.indices { partitions[number].digest = digests[number] }
        digestSecret = secret
        history = DigestHistory()
    }

    /// Counts a new record. The digest does not change.
    @inline(__always)
    mutating func add(_ source: RecordWriter.Source) {
        let number = Int(source.partition.number)
        let size = source.size
        let isTombstone = source.kind == .tombstone
        let expiry = source.storedExpiry
        partitions[number].add(isTombstone, expiry, source.version.clock, size)
        totals.add(isTombstone, expiry, source.version.clock, size)
        candidates.count(
            source.key, source.contentType, isTombstone: isTombstone, expires: expiry != 0,
            size: size)
        guard !isTombstone else { return }
        countValue(source.key, source.contentType, number, expires: expiry != 0, by: 1)
    }

    /// Stops counting a record. The digest does not change.
    @inline(__always)
    mutating func remove(_ record: RecordView, in number: Int) {
        let isTombstone = record.isTombstone
        let expiry = record.expiryMilliseconds
        partitions[number].remove(isTombstone, expiry, record.size)
        totals.remove(isTombstone, expiry, record.size)
        candidates.count(record, by: -1)
        guard !isTombstone else { return }
        countValue(record.key, record.contentType, number, expires: expiry != 0, by: -1)
    }

    /// Counts the compressed copy of a value in place of the stored record.
    mutating func replace(_ stored: RecordView, by copy: RecordView) {
        partitions[Int(copy.partition.number)].resize(from: stored.size, to: copy.size)
        totals.resize(from: stored.size, to: copy.size)
        candidates.count(stored, by: -1)
        candidates.count(copy, by: 1)
    }

    mutating func setEarliestExpiry(_ milliseconds: Int64, in number: Int) {
        partitions[number].earliestExpiry = milliseconds
    }

    mutating func setEarliestPurge(_ timestamp: UInt64, in number: Int) {
        partitions[number].earliestPurge = timestamp
    }

    /// Adopts the digest and counts of a scrub, which does not recount by kind of key.
    mutating func correct(_ partition: Partition, to recomputed: PartitionCounters) {
        let current = self[partition]
        var recomputed = recomputed
        totals.values += recomputed.values - current.values
        totals.tombstones += recomputed.tombstones - current.tombstones
        totals.tombstoneBytes += recomputed.tombstoneBytes - current.tombstoneBytes
        totals.expiring += recomputed.expiring - current.expiring
        totals.largeValues += recomputed.largeValues - current.largeValues
        recomputed.expiringInternalValues = current.expiringInternalValues
        recomputed.internalValues = current.internalValues
        recomputed.otherDatabaseValues = current.otherDatabaseValues
        partitions[Int(partition.number)] = recomputed
        history = DigestHistory()
    }

    mutating func removeAll() {
        partitions.update(repeating: PartitionCounters(), count: Partition.count)
        totals = PartitionCounters()
        tags = 0
        history = DigestHistory()
        databases = databases.map { _ in [] }
        candidates = EvictionCandidates()
    }

    /// Counts a value that is internal, or in a database other than 0.
    @inline(__always)
    private mutating func countValue(
        _ key: UnsafeRawBufferPointer, _ contentType: GrepvineContentType, _ number: Int,
        expires: Bool,
        by difference: Int
    ) {
        if contentType.isHidden {
            partitions[number].internalValues += difference
            totals.internalValues += difference
            guard expires else { return }
            partitions[number].expiringInternalValues += difference
            totals.expiringInternalValues += difference
            if contentType == .tag { tags += difference }
        } else if key.first == Self.databasePrefix {
            countInDatabase(key, number, expires: expires, by: difference)
        }
    }

    /// The first byte of every key in a database other than 0.
    private static let databasePrefix = UInt8(ascii: "@")

    private mutating func countInDatabase(
        _ key: UnsafeRawBufferPointer, _ partition: Int, expires: Bool, by difference: Int
    ) {
        let database = DatabaseKeyPrefix.split(key.bytes).database
        guard database > 0 else { return }
        partitions[partition].otherDatabaseValues += difference
        if databases[database].isEmpty {
            databases[database] = Array(repeating: DatabaseSize(), count: Partition.count)
        }
        databases[database][partition].keys += difference
        if expires { databases[database][partition].expiring += difference }
    }
}
