import GrepvineDistCore

/// Records the timestamps of evicted keys, so that an equally old or older version is never
/// accepted as new (rule E1). Recent evictions are stored per key. Older ones are summarised by
/// their highest timestamp, the partition's eviction floor.
///
/// Each partition has a set of 8-way buckets. A full bucket drops its lowest timestamp, which
/// raises the floor as little as possible. The table has a fixed size once allocated.
///
/// A flush keeps the history. Suppose that a key is written twice after the timestamp of a flush
/// that is on its way, C misses the second write, and A and B evict it. If the flush then cleared
/// their tables, a read would return the first value from C.
struct EvictionHistory {
    private var table: MemorySegment?
    private var floors = [HybridTimestamp](
        repeating: HybridTimestamp(rawValue: 0), count: Partition.count)
    /// The region of the table that each partition uses; nil for a partition that this node does
    /// not own.
    private var regions: [Int?] = (0..<Partition.count).map { $0 }
    private var regionCount = Partition.count
    private var buckets = 1
    /// The length of the table's part that has been given out for prefaulting.
    private var preparedBytes = 0
    private var upcoming: HugePageToPrefault?
    /// How many evicted keys the history can record individually, over all partitions.
    private let capacity: Int
    /// Whether nothing has ever been evicted. Writes and reads check this first to skip the lookup.
    private(set) var isEmpty = true
    /// The highest timestamp that was ever recorded.
    private(set) var latest = HybridTimestamp(rawValue: 0)

    static let ways = 8
    static let entryBytes = 16
    /// The bucket limit per partition, chosen so that one partition's history fits into one
    /// message.
    static let maxBuckets = 2048

    /// Creates an empty history.
    ///
    /// - Parameter preallocate: Allocates the table now, so that the first eviction needs no
    ///   memory.
    init(capacity: Int, preallocate: Bool) {
        self.capacity = capacity
        if preallocate { allocate() }
    }

    var bytes: Int { table?.footprint ?? 0 }

    /// Returns a non-zero hash of the key that is the same on all nodes. It is needed before
    /// the cluster's secret is known. A client would have to try 2⁶⁴ keys to get that of another.
    static func keyID(of key: UnsafeRawBufferPointer) -> UInt64 {
        max(1, SipHash13(key.bytes, .zero).finalized())
    }

    /// Divides the history table among the partitions that this node owns. If that set has changed,
    /// each owned partition keeps only its highest evicted timestamp (its floor) instead of per-key
    /// entries, and the history of the other partitions is discarded.
    mutating func setOwnedPartitions(_ partitions: [Partition]) {
        var regions = [Int?](repeating: nil, count: Partition.count)
        for (region, partition) in partitions.enumerated() {
            regions[Int(partition.number)] = region
        }
        guard regions != self.regions else { return }
        for partition in Partition.all {
            if regions[Int(partition.number)] == nil {
                reset(partition)
            } else {
                collapseIntoFloor(partition)
            }
        }
        self.regions = regions
        regionCount = partitions.count
        guard table != nil else { return }
        table = nil
        allocate()
    }

    /// Records that versions of a key up to this timestamp were evicted.
    mutating func insert(_ id: UInt64, _ partition: Partition, _ clock: HybridTimestamp) {
        isEmpty = false
        latest = max(latest, clock)
        allocate()
        guard let bucket = bucket(of: id, partition) else {
            return raiseFloor(partition, to: clock)
        }
        var lowest = 0
        for way in 0..<Self.ways {
            if bucket[2 * way] == id {
                bucket[2 * way + 1] = max(bucket[2 * way + 1], clock.rawValue)
                return
            }
            if bucket[2 * way + 1] < bucket[2 * lowest + 1] { lowest = way }
        }
        // A full bucket drops its lowest timestamp, which then raises the floor: the bound that
        // covers all keys without an entry. An empty entry has timestamp 0 and so raises nothing.
        let displaced = min(bucket[2 * lowest + 1], clock.rawValue)
        raiseFloor(partition, to: HybridTimestamp(rawValue: displaced))
        guard bucket[2 * lowest + 1] < clock.rawValue else { return }
        bucket[2 * lowest] = id
        bucket[2 * lowest + 1] = clock.rawValue
    }

    /// Returns the highest timestamp at which the key may have been evicted; 0 if it never was.
    func limit(of id: UInt64, _ partition: Partition) -> HybridTimestamp {
        max(floor(of: partition), exactTimestamp(id, partition))
    }

    func exactTimestamp(_ id: UInt64, _ partition: Partition) -> HybridTimestamp {
        guard let bucket = bucket(of: id, partition) else { return HybridTimestamp(rawValue: 0) }
        for way in 0..<Self.ways where bucket[2 * way] == id {
            return HybridTimestamp(rawValue: bucket[2 * way + 1])
        }
        return HybridTimestamp(rawValue: 0)
    }

    /// Removes a key's entry once a newer value has been stored.
    mutating func remove(_ id: UInt64, _ partition: Partition) {
        guard let bucket = bucket(of: id, partition) else { return }
        for way in 0..<Self.ways where bucket[2 * way] == id {
            bucket[2 * way] = 0
            bucket[2 * way + 1] = 0
        }
    }

    func floor(of partition: Partition) -> HybridTimestamp { floors[Int(partition.number)] }

    mutating func raiseFloor(_ partition: Partition, to clock: HybridTimestamp) {
        let number = Int(partition.number)
        if clock.rawValue > 0 {
            isEmpty = false
            latest = max(latest, clock)
        }
        floors[number] = max(floors[number], clock)
    }

    /// Returns the key ids and timestamps recorded for a partition, in no particular order.
    func entries(of partition: Partition) -> [(name: UInt64, clock: HybridTimestamp)] {
        guard let words = words(of: partition) else { return [] }
        var entries: [(UInt64, HybridTimestamp)] = []
        for position in 0..<buckets * Self.ways where words[2 * position] != 0 {
            entries.append(
                (words[2 * position], HybridTimestamp(rawValue: words[2 * position + 1])))
        }
        return entries
    }

    /// Forgets all evictions of a partition, both per key and partition-wide, for example before
    /// they are fetched again from other owners.
    mutating func reset(_ partition: Partition) {
        collapseIntoFloor(partition)
        floors[Int(partition.number)] = HybridTimestamp(rawValue: 0)
    }

    private mutating func collapseIntoFloor(_ partition: Partition) {
        guard let words = words(of: partition) else { return }
        for position in 0..<buckets * Self.ways where words[2 * position] != 0 {
            raiseFloor(partition, to: HybridTimestamp(rawValue: words[2 * position + 1]))
            words[2 * position] = 0
            words[2 * position + 1] = 0
        }
    }

    /// Allocates the table, unless it exists.
    mutating func allocate() {
        guard table == nil, regionCount > 0 else { return }
        buckets = min(Self.maxBuckets, max(1, capacity / Self.ways / regionCount))
        table = MemorySegment(bytes: regionCount * buckets * Self.ways * Self.entryBytes)
        preparedBytes = 0
    }

    /// Chooses one more page of the table for prefaulting. The first evictions would otherwise touch
    /// all pages at once.
    mutating func prepareNextPage() {
        guard let table, upcoming == nil,
            let page = HugePageToPrefault(in: table, at: preparedBytes)
        else { return }
        upcoming = page
        preparedBytes += Int(HugePageToPrefault.size)
    }

    mutating func takeUpcomingPage() -> HugePageToPrefault? { upcoming.take() }

    private func words(of partition: Partition) -> UnsafeMutablePointer<UInt64>? {
        guard let table, let region = regions[Int(partition.number)] else { return nil }
        let first = region * buckets * Self.ways * Self.entryBytes
        return (table.base + first).assumingMemoryBound(to: UInt64.self)
    }

    private func bucket(of id: UInt64, _ partition: Partition) -> UnsafeMutablePointer<UInt64>? {
        words(of: partition).map { $0 + Int(id % UInt64(buckets)) * Self.ways * 2 }
    }
}
