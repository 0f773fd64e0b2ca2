import GrepvineDistCore

/// The state of the incremental scan for expired values.
struct ExpiryScan {
    /// The lowest hash covered by the next index page to scan.
    private var cursor: UInt64 = 0
    /// The bytes written to the store since the last call of `takeBudget`.
    private var appended = 0
    var expired: UInt64 = 0
    /// The last time at which eviction found no expired value.
    var idleAt: GrepvineTime?

    /// The minimum number of records per scan. Examining one takes tens of nanoseconds, or more on
    /// a cache miss.
    private static let minBudget = 4096
    private static let maxBudget = 65_536

    var partition: Int { Int(cursor >> 54) }

    /// Whether the scan is partway through a partition, whose `earliestExpiry` is then only partly
    /// recomputed.
    var isMidPartition: Bool { cursor & (1 << 54 - 1) != 0 }

    mutating func reset() { cursor = 0 }

    mutating func skipPartition() { cursor = UInt64((partition + 1) % Partition.count) << 54 }

    mutating func nextPage(of index: borrowing KeyIndex) -> IndexPage {
        let (page, next) = index.pageRange(at: cursor)
        cursor = next ?? 0
        return page
    }

    @inline(__always)
    mutating func didWrite(_ bytes: Int) { appended += bytes }

    /// Returns how many records to examine. The aim is to scan the entire store once each time an
    /// eighth of the memory limit has been written, so that expired values never take much of it.
    mutating func takeBudget(records: Int, memoryLimit: Int?) -> Int {
        defer { appended = 0 }
        guard let memoryLimit else { return Self.minBudget }
        let share = Double(appended) / Double(max(1, memoryLimit / 8))
        return min(Self.maxBudget, Self.minBudget + Int(Double(records) * share))
    }
}
