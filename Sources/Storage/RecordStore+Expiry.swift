package import GrepvineDistCore

/// Where the walk for expired values is.
struct ExpiryWalk {
    /// The page to look at next: the first hash that it covers.
    var cursor: UInt64 = 0
    var expired: UInt64 = 0
    /// Bytes that merges brought since the last walk.
    var appended = 0

    mutating func restart() { cursor = 0 }

    var partition: Int { Int(cursor >> 54) }

    /// Is the walk inside a partition, with its earliest expiry half known?
    var isInside: Bool { cursor & (1 << 54 - 1) != 0 }
}

extension RecordStore {
    /// How many records `expire` should look at, so that what has expired and was not noticed never
    /// takes much of the memory: all of them once while an eighth of it is written.
    package mutating func expiryBudget() -> Int {
        defer { expiryWalk.appended = 0 }
        guard let limit = configuration.memoryLimit else { return Self.leastExpiryBudget }
        let share = Double(expiryWalk.appended) / Double(max(1, limit / 8))
        let records = Double(totals.values + totals.tombstones) * share
        return min(Self.mostExpiryBudget, Self.leastExpiryBudget + Int(records))
    }

    /// Looking at a record takes some ten nanoseconds, more when it is in no cache.
    private static let leastExpiryBudget = 4096
    private static let mostExpiryBudget = 65_536

    /// Turns expired values into tombstones of the same version, looking at about `budget`
    /// records and going on there next time. Partitions in which nothing can have expired yet
    /// cost nothing. Returns how many records it looked at.
    @discardableResult
    package mutating func expire(budget: Int, now: WallTime) -> Int {
        cleaner.now = now
        var looked = 0
        var skipped = 0
        while looked < budget, totals.expiring > 0, skipped <= Partition.count {
            let number = expiryWalk.partition
            if !expiryWalk.isInside {
                guard partitions[number].expiring > 0,
                    partitions[number].earliestExpiry <= now.milliseconds
                else {
                    skipped += 1
                    expiryWalk.cursor = UInt64((number + 1) % Partition.count) << 54
                    continue
                }
                // Found anew by the walk, and by the merges that happen during it.
                partitions[number].earliestExpiry = .max
            }
            looked += expirePage(now)
        }
        return looked
    }

    private mutating func expirePage(_ now: WallTime) -> Int {
        let number = expiryWalk.partition
        let page = index.pageRange(at: expiryWalk.cursor)
        expiryWalk.cursor = page.next ?? 0
        page.page.prefetchRecords(segments.bases)
        var looked = 0
        for position in 0..<page.page.slotCount {
            guard let slot = page.page.slots.map({ $0 + position }), slot.pointee != 0
            else { continue }
            looked += 1
            let record = segments.bases.record(RecordAddress(slot: slot.pointee))
            guard record.isExpiring else { continue }
            if !record.isExpired(at: now) || !bury(record, slot) {
                partitions[number].earliestExpiry = min(
                    partitions[number].earliestExpiry, record.expiryMilliseconds)
            }
        }
        return looked
    }
}
