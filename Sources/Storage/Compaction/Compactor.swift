import GrepvineDistCore

/// Log compaction, which copies the live records out of one sealed segment at a time, so that the
/// segment can be freed (docs/design/storage.md).
///
/// Writes pay for compaction in proportion to their size, and background work does the rest.
final class Compactor {
    /// The numbers of the segments that eviction and compression are scanning, which cannot be
    /// victims; 0 for none.
    struct BusySegments {
        let evicting: Int
        let compressing: Int

        func contains(_ number: Int) -> Bool { number == evicting || number == compressing }
    }

    /// The segment being compacted; number 0 for none. The serial detects reuse of the number.
    private var current: (number: Int, serial: UInt64) = (0, 0)
    /// The offset in the victim of the next record to move.
    private(set) var position = 0
    private var debt = WorkDebt()
    /// The segment number at which the next choice among cold segments begins.
    private var coldCursor = 0
    /// The bytes written or removed in the last few seconds, as a sum that decays.
    private var recentBytes = 0

    /// The bytes that compaction scans per byte written. A segment chosen for compaction is at
    /// least a quarter dead, so any ratio of four or more keeps up with writes.
    private static let scanRatio = 5
    /// The bytes that compaction scans per byte written near the memory limit, where the segments
    /// it chooses hold less dead data.
    static let urgentScanRatio = 24

    /// Returns the segment being compacted; 0 if there is none. The death of its last record frees a
    /// segment, which ends its compaction.
    @inline(__always)
    func victim(in segments: borrowing SegmentTable) -> Int {
        segments.number(current.number, ifSerialIs: current.serial)
    }

    /// Counts a record that was just written or removed.
    func didWrite(_ size: Int) { recentBytes += size }

    /// Forgets the victim and the work that writes owe.
    func reset() {
        current.number = 0
        debt = WorkDebt()
    }

    /// Counts a write that has to pay for compaction. Returns the bytes to scan now, if any.
    func charge(_ size: Int, isUrgent: Bool) -> Int? {
        debt.add(size * (isUrgent ? Self.urgentScanRatio : Self.scanRatio))
    }

    /// Makes a sealed segment the victim.
    func begin(_ number: Int, in segments: borrowing SegmentTable) {
        let isSealed = !segments.states[number].isFree && !segments.states[number].isOpen
        invariant(isSealed, "only a sealed segment is compacted, unlike \(number)")
        let victim = victim(in: segments)
        invariant(victim == 0, "the compaction of segment \(victim) ends before that of \(number)")
        current = (number, segments.states[number].serial)
        position = 0
    }

    func resume(at offset: Int) { position = offset }

    /// Ends the compaction of a segment, if it is the victim.
    func end(_ number: Int) {
        if number == current.number { current.number = 0 }
    }

    /// Call about ten times per second.
    func tick() { recentBytes = recentBytes * 31 / 32 }

    // MARK: Moving records

    /// Returns whether a record of the victim moves on to the main queue. A store whose peers make
    /// all the room never scans its small queue, so it promotes during compaction.
    @inline(__always)
    func promotes(
        _ record: RecordView, _ slot: UnsafeMutablePointer<UInt64>, in table: borrowing RecordTable,
        under pressure: MemoryPressure
    ) -> Bool {
        guard table.isEvicting(under: pressure), slot.frequency > 0,
            table.segments.states[RecordAddress(slot: slot.pointee).segment].isInSmallQueue
        else { return false }
        guard record.isExpiring else { return true }
        return !record.isExpired(at: table.now)
    }

    /// Moves one live record out of the victim, or converts it to a tombstone if it has expired.
    /// Returns false if there is no space.
    func moveOut(
        _ record: RecordView, _ slot: UnsafeMutablePointer<UInt64>, isPromoted: Bool,
        in table: inout RecordTable, under pressure: MemoryPressure
    ) -> Bool {
        if record.isExpiring, record.isExpired(at: table.now) {
            return table.convertToTombstone(record, slot)
        }
        // Each change to a large collection leaves a chunk's tombstone, which outlives many chunks.
        // Among new records it would be moved again and again.
        if record.isTombstone, InternalKey.contains(record.key),
            canSpareOpenSegment(in: table, under: pressure),
            table.move(record, slot, to: .unspillable, under: pressure)
        {
            return true
        }
        let segment = RecordAddress(slot: slot.pointee).segment
        let queue = isPromoted ? .main : table.segments.states[segment].queue
        return table.move(record, slot, to: queue, mayUseReserve: true, under: pressure)
    }

    /// Whether a further open segment takes no memory or log space that records need.
    private func canSpareOpenSegment(
        in table: borrowing RecordTable, under pressure: MemoryPressure
    ) -> Bool {
        guard table.allocatedBytes(under: pressure) < (table.configuration.memoryLimit ?? .max) / 2
        else {
            return false
        }
        guard !table.configuration.evictsOrSpills else { return false }
        return table.segments.segmentLog?.isOutOfSpace != true
    }

    // MARK: Choosing a victim

    /// Whether compaction waits for writes to pause. Moved records lose their search index, and
    /// keeping little dead space under steady writes would move all of them again and again.
    private func isKeepingIndexes(in table: borrowing RecordTable) -> Bool {
        let totals = table.segments.totals
        return totals.searchIndexBytes > 0 && recentBytes > totals.sealedBytes / 1024
    }

    /// The dead bytes tolerated before writes trigger compaction: a quarter of the bytes in sealed
    /// segments, or less near the memory limit.
    func deadAllowance(
        in table: borrowing RecordTable, under pressure: MemoryPressure, sparing spared: Int = 0
    ) -> Int {
        let sealedBytes = table.segments.totals.sealedBytes
        guard let limit = table.configuration.memoryLimit else { return sealedBytes / 4 }
        let others =
            table.allocatedBytes(under: pressure) + spared - table.segments.totals.deadBytes
        let free = limit - others - table.headroomToMap
        return min(sealedBytes / 4, max(sealedBytes / 32, free))
    }

    /// The dead bytes that background work tolerates. It reclaims most of what writes leave, except
    /// in a persistent store, where every byte moved is also written to disk.
    func backgroundAllowance(in table: borrowing RecordTable, under pressure: MemoryPressure) -> Int
    {
        // Writes let dead records borrow the memory of the search indexes that are not built yet.
        let unbuilt =
            table.searchIndexBudget(under: pressure) - table.segments.totals.searchIndexBytes
        let allowance = deadAllowance(in: table, under: pressure, sparing: max(0, unbuilt))
        guard table.segments.segmentLog?.isOutOfSpace ?? !isKeepingIndexes(in: table) else {
            return allowance
        }
        return min(allowance, table.segments.totals.sealedBytes / 16)
    }

    /// Returns whether a segment in memory is mostly dead, or all have more than `allowance` dead
    /// bytes together.
    @inline(__always)
    func needsCompaction(
        in table: borrowing RecordTable, allowance: Int, busy: @autoclosure () -> BusySegments
    ) -> Bool {
        var mostlyDead = table.segments.totals.mostlyDeadCount
        var deadBytes = table.segments.totals.sealedDeadBytes
        guard mostlyDead > 0 || deadBytes > allowance else { return false }
        func exclude(_ number: Int, of segments: borrowing SegmentTable) {
            guard !segments.states[number].isOpen else { return }
            deadBytes -= segments.states[number].deadBytes
            if segments.states[number].isMostlyDead { mostlyDead -= 1 }
        }
        let busy = busy()
        exclude(busy.evicting, of: table.segments)
        if busy.compressing != busy.evicting { exclude(busy.compressing, of: table.segments) }
        return mostlyDead > 0 || deadBytes > allowance
    }

    /// Returns the segment whose file is cheapest to free; nil if there is too little to reclaim.
    func victimForLogSpace(
        _ minBytes: Int, in table: borrowing RecordTable, busy: BusySegments, loadsAllValues: Bool
    ) -> Int? {
        let states = table.segments.states
        if table.segments.totals.sealedDeadBytes + table.segments.totals.coldDeadBytes >= minBytes {
            let inMemory = victimInMemory(in: table, busy: busy)
            let onDisk = victimOnDisk(in: table, busy: busy, loadsAllValues: loadsAllValues)
            return [inMemory, onDisk].compactMap(\.self).max {
                states[$0].deadShare < states[$1].deadShare
            }
        }
        // A restart seals the open segments, however little they hold.
        return states.indices.first { number in
            let state: SegmentState = states[number]
            return state.holdsFullRecords && !state.isOpen && !busy.contains(number)
                && state.liveBytes > 0 && state.liveBytes <= state.capacity / 4
                && state.capacity - state.liveBytes >= minBytes
        }
    }

    /// Returns the sealed segment in memory with the highest share of dead bytes.
    func victimInMemory(in table: borrowing RecordTable, busy: BusySegments) -> Int? {
        bestVictim(among: table.segments.inMemory, minDeadBytes: 1, in: table, busy: busy)
    }

    /// Returns a segment on disk with a high share of dead bytes.
    ///
    /// - Parameter loadsAllValues: Whether a segment without dead bytes will do.
    func victimOnDisk(in table: borrowing RecordTable, busy: BusySegments, loadsAllValues: Bool)
        -> Int?
    {
        bestVictim(
            among: nextColdCandidates(in: table.segments), minDeadBytes: loadsAllValues ? 0 : 1,
            in: table, busy: busy)
    }

    private func bestVictim(
        among candidates: [Int], minDeadBytes: Int, in table: borrowing RecordTable,
        busy: BusySegments
    ) -> Int? {
        let states = table.segments.states
        return candidates.filter {
            !states[$0].isOpen && states[$0].deadBytes >= minDeadBytes && !busy.contains($0)
        }.max { states[$0].deadShare < states[$1].deadShare }
    }

    /// Returns all cold segments of a short log. Those of a long one take turns, and each turn
    /// includes a segment with at least the average share of dead bytes.
    private func nextColdCandidates(in segments: borrowing SegmentTable) -> [Int] {
        let states = segments.states
        let average =
            Double(segments.totals.coldDeadBytes) / Double(max(1, segments.totals.coldBytes))
        var candidates: [Int] = []
        var hasAverage = false
        for _ in states.indices {
            if hasAverage, candidates.count >= SegmentTable.maxColdCandidates { break }
            let number = coldCursor % states.count
            coldCursor = (number + 1) % states.count
            guard states[number].isCold else { continue }
            candidates.append(number)
            if states[number].deadShare >= average { hasAverage = true }
        }
        return candidates
    }
}
