import GrepvineDistCore
import GrepvineScan
import GrepvineStorage

/// One step of counting the keys with a prefix in this node's store. It reads only the headers and
/// keys of records, which are always in memory.
struct LocalKeyTotals {
    private(set) var types: [GrepvineContentType: PrefixStatistics.Totals] = [:]
    /// The number of records that were read.
    private(set) var visited = 0
    /// The records that were counted, if the query asks for a ranking.
    private var sizes: [(record: RecordView, bytes: UInt64)] = []

    private let query: StatisticsQuery
    private let prefixes: KeyPrefixes?
    private let time: GrepvineTime

    /// The number of records after which a step begins no further partition, and at which it stops
    /// within a partition.
    static let maxRecords = 8 << 10
    /// The largest budget of a `PrefixLookup`, which takes a few milliseconds.
    private static let maxLookupBudget = 128 << 10
    /// The number of bytes after the query's prefix in which a separator is looked for.
    private static let maxFolderLength = 256

    init(_ query: StatisticsQuery, at time: GrepvineTime) {
        self.query = query
        prefixes = KeyPrefixes([query.prefix])
        self.time = time
    }

    /// Counts the keys of some partitions from the hash `cursor`, which is 0 in the first step.
    /// Returns the hash at which to resume, or nil if no key is left.
    ///
    /// A step covers either a part of its first partition or only the ends of partitions, so the
    /// coordinator can discard the totals of a partition that another owner has to count.
    mutating func count(
        _ partitions: PartitionSet, from cursor: UInt64, in store: borrowing RecordStore
    ) -> UInt64? {
        if cursor == 0, lookUp(partitions, in: store) { return nil }
        let limit = visited + Self.maxRecords
        for (index, partition) in partitions.elements.enumerated() {
            let start = max(cursor, ScanCursor.start(of: partition))
            guard visited < limit else { return start }
            let earlier = types
            let ranked = sizes.count
            guard let resume = scan(partition, from: start, in: store) else { continue }
            if index == 0 { return resume }
            types = earlier
            sizes.removeLast(sizes.count - ranked)
            return start
        }
        return nil
    }

    /// Ranks the keys that were counted. The store must not have changed since.
    func ranking() -> KeyRanking {
        var ranking = KeyRanking()
        for (record, bytes) in sizes.sorted(by: { $0.bytes > $1.bytes }).prefix(query.limit) {
            let row = KeyRanking.Row(amount: bytes, type: record.contentType.unchunked)
            ranking.largest[GrepvineKey(Array(record.key))] = row
        }
        for (record, bytes) in sizes {
            let start = query.prefix.count
            let key = UnsafeRawBufferPointer(
                rebasing: record.key.prefix(start + Self.maxFolderLength))
            let name = Array(key[start..<KeyFolder.end(in: key, from: start)])
            ranking.prefixes[GrepvineKey(name), default: .init()].add(
                .init(amount: bytes, count: 1))
        }
        ranking.trim()
        return ranking
    }

    private mutating func scan(
        _ partition: Partition, from start: UInt64, in store: borrowing RecordStore
    ) -> UInt64? {
        var budget = Self.maxRecords
        let limit = visited + Self.maxRecords
        let resume = store.scan(
            from: start, in: partition, limit: .max, selecting: prefixes, budget: &budget
        ) { record in
            add(record, in: store)
            return visited < limit
        }
        visited += Self.maxRecords - budget
        return resume
    }

    /// Counts all keys at once if the prefix is narrow. Returns whether it did.
    private mutating func lookUp(_ partitions: PartitionSet, in store: borrowing RecordStore)
        -> Bool
    {
        guard let prefixes else { return false }
        var lookup = PrefixLookup(
            prefixes, budget: min(Self.maxLookupBudget, store.recordCount / 2))
        let found = lookup.run(in: store)
        visited += lookup.visited
        guard let found else { return false }
        let records = partitions.elements.flatMap { found[Int($0.number)] }
        // The lookup's budget does not cover the chunks of collections.
        guard !records.contains(where: \.contentType.isChunked) else { return false }
        guard query.limit == 0 || records.count <= Self.maxRecords else { return false }
        for record in records { add(record, in: store) }
        return true
    }

    private mutating func add(_ record: RecordView, in store: borrowing RecordStore) {
        let key = record.key
        let type = record.contentType
        guard record.isLive(at: time), !type.isHidden, key.starts(with: query.prefix),
            query.restriction?.scope?.contains(key.bytes) ?? true
        else { return }
        var bytes = record.keyLength + record.valueLength
        if type.isChunked { bytes += chunkBytes(of: GrepvineKey(Array(key)), in: store) }
        if query.limit > 0 { sizes.append((record, UInt64(bytes))) }
        types[type.unchunked, default: PrefixStatistics.Totals()].add(
            PrefixStatistics.Totals(
                keys: 1, expiringKeys: record.expiry == nil ? 0 : 1, bytes: UInt64(bytes)))
    }

    /// Returns the size of a collection's stored chunks. Its root has the size too, but may be on
    /// disk.
    private mutating func chunkBytes(of collection: GrepvineKey, in store: borrowing RecordStore)
        -> Int
    {
        var bytes = 0
        for name in store.chunkNames(of: collection) {
            visited += 1
            let chunk = store.find(InternalKey.chunk(name, of: collection))
            if let chunk, chunk.contentType == .chunk { bytes += chunk.valueLength }
        }
        return bytes
    }
}
