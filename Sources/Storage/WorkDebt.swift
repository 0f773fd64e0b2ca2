/// The scanning that writes owe to compaction or eviction. They pay in batches, which are cheaper
/// than single records and still take only microseconds.
struct WorkDebt {
    static let batchBytes = 16 << 10

    private var bytes = 0

    /// Adds segment bytes to scan. Returns all that are owed once they make a batch.
    @inline(__always)
    mutating func add(_ owed: Int) -> Int? {
        bytes += owed
        return bytes < Self.batchBytes ? nil : exchange(&bytes, with: 0)
    }
}
