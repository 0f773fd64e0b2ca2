import GrepvineDistCore
import GrepvineScan
import GrepvineStorage

/// One page of a key listing, which is filled from this node's store.
struct LocalKeyPage {
    private(set) var keys: [GrepvineKey] = []
    /// The number of records whose keys were read.
    private(set) var visited = 0
    /// The approximate number of keys at which the page is full.
    private(set) var limit: Int

    private let kind: UInt8?
    private let prefixes: KeyPrefixes?
    private let time: GrepvineTime
    private var bytes = 0
    /// The number of records read through the key index.
    private var scanned = 0

    /// The largest `limit`.
    static let maxKeys = 10_000
    /// The size of the keys at which a page is full, so that it fits into a frame.
    private static let maxBytes = 4 << 20
    /// The number of records read through the key index at which a page is full, even without keys.
    private static let maxScanned = 32 << 10
    /// The largest budget of a `PrefixLookup`, which takes a few milliseconds.
    private static let maxLookupBudget = 128 << 10
    /// The smallest `limit` after a `PrefixLookup`, which has to be repeated for every page.
    private static let minKeysPerLookup = 1000

    /// - Parameter kind: The type of value that the keys must have; nil for any.
    init(limit: Int, kind: UInt8?, prefixes: KeyPrefixes? = nil, at time: GrepvineTime) {
        self.limit = min(limit, Self.maxKeys)
        self.kind = kind
        self.prefixes = prefixes
        self.time = time
    }

    var isFull: Bool { keys.count >= limit || bytes >= Self.maxBytes || scanned >= Self.maxScanned }

    /// Adds the keys from the hash `start` to the end of partition `last`, until the page is full.
    /// Returns the hash at which to resume, or nil if no key is left.
    ///
    /// - Parameter covers: Whether to list a partition.
    mutating func fill(
        from start: UInt64, through last: Partition, of store: borrowing RecordStore,
        where covers: (Partition) -> Bool
    ) -> UInt64? {
        let first = KeyHash(bits: start).partition
        let partitions = Partition.all[...Int(last.number)].dropFirst(Int(first.number))
        // The last pages of a SCAN have the budget of the first, so that they are as large.
        let isOpenEnded = first < last && last == Partition.all.last
        let span = isOpenEnded ? Partition.count : partitions.count
        let found = start == ScanCursor.start(of: first) ? lookUp(span, in: store) : nil
        for partition in partitions where covers(partition) {
            let position = max(start, ScanCursor.start(of: partition))
            guard position == start || !isFull else { return position }
            if let records = found?[Int(partition.number)], fitInOnePage(records) {
                // The order is that of a scan, so that it reveals nothing about other keys.
                let hashed = records.map { (hash: store.hash(of: $0).bits, record: $0) }
                for entry in hashed.sorted(by: { $0.hash < $1.hash }) { add(entry.record) }
            } else if let resume = scan(from: position, of: store) {
                return resume
            }
        }
        return nil
    }

    /// Adds keys of one partition in hash order. Returns the hash at which to resume, or nil at the
    /// end of the partition.
    private mutating func scan(from start: UInt64, of store: borrowing RecordStore) -> UInt64? {
        var budget = Self.maxScanned
        let resume = store.scan(
            from: start, in: KeyHash(bits: start).partition, limit: limit - keys.count,
            selecting: prefixes, budget: &budget
        ) { record in
            add(record)
            return bytes < Self.maxBytes
        }
        scanned += Self.maxScanned - budget
        visited += Self.maxScanned - budget
        return resume
    }

    /// Returns the records with the prefixes, by partition number, if finding them costs less than
    /// half as much as scanning this many partitions.
    private mutating func lookUp(_ partitionCount: Int, in store: borrowing RecordStore)
        -> [[RecordView]]?
    {
        guard let prefixes else { return nil }
        let records = store.recordCount * partitionCount / Partition.count
        var lookup = PrefixLookup(prefixes, budget: min(Self.maxLookupBudget, records / 2))
        let found = lookup.run(in: store)
        visited += lookup.visited
        if found != nil { limit = max(limit, Self.minKeysPerLookup) }
        return found
    }

    /// A cursor can point into a partition only in hash order, so the records that a lookup has
    /// found in it must be returned together.
    private func fitInOnePage(_ records: [RecordView]) -> Bool {
        records.count <= limit && records.reduce(0) { $0 + $1.keyLength } <= Self.maxBytes
    }

    private mutating func add(_ record: RecordView) {
        guard record.isLive(at: time), !record.contentType.isHidden,
            kind ?? record.contentType.kind == record.contentType.kind
        else { return }
        keys.append(GrepvineKey(Array(record.key)))
        bytes += record.keyLength
    }
}
