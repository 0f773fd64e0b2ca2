package import GrepvineDistCore

/// The state of the incremental scan for expired values.
struct ExpiryScan {
    /// The lowest hash covered by the next index page to scan.
    var cursor: UInt64 = 0
    var expired: UInt64 = 0
    /// The bytes written to the store since the last call to `expiryBudget`.
    var appended = 0

    mutating func reset() { cursor = 0 }

    var partition: Int { Int(cursor >> 54) }

    /// Whether the scan is partway through a partition, whose `earliestExpiry` is then only partly
    /// recomputed.
    var isMidPartition: Bool { cursor & (1 << 54 - 1) != 0 }
}

extension RecordStore {
    /// Returns how many records `expire` should examine. The aim is to scan the entire store once
    /// each time an eighth of the memory limit has been written, so that expired values never
    /// occupy much memory.
    package mutating func expiryBudget() -> Int {
        defer { expiryScan.appended = 0 }
        guard let limit = configuration.memoryLimit else { return Self.minExpiryBudget }
        let share = Double(expiryScan.appended) / Double(max(1, limit / 8))
        let records = Double(counters.totals.values + counters.totals.tombstones) * share
        return min(Self.maxExpiryBudget, Self.minExpiryBudget + Int(records))
    }

    /// The minimum number of records per scan. Examining one takes tens of nanoseconds, or more on
    /// a cache miss.
    private static let minExpiryBudget = 4096
    private static let maxExpiryBudget = 65_536

    /// Converts expired values to tombstones of the same version, examining about `budget` records
    /// and resuming there on the next call. Partitions in which nothing can have expired yet are
    /// skipped. Returns the number of records examined.
    @discardableResult
    package mutating func expire(budget: Int, now: WallTime) -> Int {
        compactor.now = now
        var examined = 0
        var skipped = 0
        while examined < budget, counters.totals.expiring > 0, skipped <= Partition.count {
            let number = expiryScan.partition
            if !expiryScan.isMidPartition {
                guard counters[number].expiring > 0,
                    counters[number].earliestExpiry <= now.milliseconds
                else {
                    skipped += 1
                    expiryScan.cursor = UInt64((number + 1) % Partition.count) << 54
                    continue
                }
                // Reset the partition's earliest expiry. This scan recomputes it, together with any
                // writes that happen during the scan.
                counters.setEarliestExpiry(.max, in: number)
            }
            examined += expirePage(now)
        }
        return examined
    }

    private mutating func expirePage(_ now: WallTime) -> Int {
        let number = expiryScan.partition
        let page = index.pageRange(at: expiryScan.cursor)
        expiryScan.cursor = page.next ?? 0
        page.page.prefetchRecords(segments.bases)
        var examined = 0
        for position in 0..<page.page.slotCount {
            guard let slot = page.page.slots.map({ $0 + position }), slot.pointee != 0
            else { continue }
            examined += 1
            let record = segments.bases.record(RecordAddress(slot: slot.pointee))
            guard record.isExpiring else { continue }
            if !record.isExpired(at: now) || !convertToTombstone(record, slot) {
                let earliest = min(counters[number].earliestExpiry, record.expiryMilliseconds)
                counters.setEarliestExpiry(earliest, in: number)
            }
        }
        return examined
    }
}
