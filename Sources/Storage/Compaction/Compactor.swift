import GrepvineDistCore

/// Log compaction, which copies the live records out of one sealed segment at a time, so that the
/// segment can be freed (docs/design/storage.md).
///
/// Writes pay for compaction in proportion to their size, and background work does the rest.
final class Compactor {
    /// The number of the segment being compacted; 0 for none.
    private(set) var victim = 0
    /// The offset in the victim of the next record to move.
    private var position = 0
    private var debt = WorkDebt()
    /// The segment number at which the next choice among cold segments begins.
    private var coldCursor = 0
    /// The bytes written or removed in the last few seconds, as a sum that decays.
    private var recentBytes = 0
    /// The bytes of the records that have been moved since startup.
    private(set) var copiedBytes: UInt64 = 0

    /// The bytes that compaction scans per byte written. A segment chosen for compaction is at
    /// least a quarter dead, so any ratio of four or more keeps up with writes.
    private static let scanRatio = 5
    /// The bytes that compaction scans per byte written near the memory limit, where the segments
    /// it chooses hold less dead data.
    static let urgentScanRatio = 24

    /// Performs compaction work in proportion to the size of a record just written or removed.
    func compactInProportion(to size: Int, in store: inout RecordStore) {
        recentBytes += size
        guard
            victim != 0 || needsCompaction(store, allowance: deadAllowance(in: store))
                || store.diskTier.needsCompaction(in: store)
        else {
            debt = WorkDebt()
            return
        }
        let ratio = store.isNearLimit ? Self.urgentScanRatio : Self.scanRatio
        guard let owed = debt.add(size * ratio) else { return }
        compact(owed, allowance: deadAllowance(in: store), in: &store)
    }

    /// Reclaims most of the dead space that writes tolerate, except in a persistent store, where
    /// every byte moved is also written to disk. Returns the bytes scanned.
    func compactInBackground(_ budget: Int, in store: inout RecordStore) -> Int {
        // Writes let dead records borrow the memory of the search indexes that are not built yet.
        let unbuilt = max(0, store.searchIndexBudget() - store.segments.totals.searchIndexBytes)
        var allowance = deadAllowance(in: store, sparing: unbuilt)
        if store.segmentLog?.isOutOfSpace ?? !isKeepingIndexes(in: store) {
            allowance = min(allowance, store.segments.totals.sealedBytes / 16)
        }
        return compact(budget, allowance: allowance, in: &store)
    }

    /// Scans about `budget` bytes, while more than `allowance` bytes are dead. Returns the bytes
    /// scanned.
    @discardableResult
    func compact(_ budget: Int, allowance: Int, in store: inout RecordStore) -> Int {
        var scanned = 0
        while scanned < budget {
            if victim == 0 {
                guard let next = nextVictim(in: store, allowance: allowance) else { break }
                begin(next, in: store)
            }
            guard let size = step(in: &store) else { break }
            scanned += size
        }
        return scanned
    }

    /// Compacts until a segment's file can be deleted, in memory or on disk. Does nothing if the
    /// log has fewer than `minDeadBytes` to reclaim.
    func compactForLogSpace(minDeadBytes: Int, in store: inout RecordStore) {
        while !store.hasFreed {
            if victim == 0 {
                guard let next = victimForLogSpace(minDeadBytes, in: store) else { return }
                begin(next, in: store)
            }
            guard step(in: &store) != nil else { return }
        }
    }

    /// Makes a sealed segment the victim.
    func begin(_ number: Int, in store: borrowing RecordStore) {
        let isSealed =
            !store.segments.states[number].isFree && !store.segments.states[number].isOpen
        invariant(isSealed, "only a sealed segment is compacted, unlike \(number)")
        let isSpilling = store.evictionMode == .spilling && number == store.evictionVictim
        invariant(
            !isSpilling, rule: "D3",
            "segment \(number) is not compacted while the index points at stubs for a part of it")
        invariant(victim == 0, "the compaction of segment \(victim) ends before that of \(number)")
        victim = number
        position = 0
        store.diskTier.beginCompaction()
    }

    /// Moves the next few live records out of the victim. Moving the last one frees the segment,
    /// which ends its compaction. Returns the bytes scanned; nil if space ran out or a disk read is
    /// pending.
    func step(in store: inout RecordStore) -> Int? {
        guard !store.segments.states[victim].isCold else { return stepOnDisk(in: &store) }
        let start = position
        var group = store.group(in: victim, from: start)
        position = group.end
        for number in 0..<group.count {
            let (address, hash) = group[number]
            guard moveOut(address, hash, in: &store) else {
                position = address.offset
                return nil
            }
        }
        return group.end - start
    }

    /// Copies a record, or the stub of a spilled one, to the open segment of `queue`. Returns false
    /// if there is no space.
    func move(
        _ record: RecordView, _ slot: UnsafeMutablePointer<UInt64>, to queue: SegmentCategory,
        mayUseReserve: Bool = false, in store: inout RecordStore
    ) -> Bool {
        if !store.dictionaries.outdated.isEmpty,
            store.fullCompaction.recompress(
                at: RecordAddress(slot: slot.pointee), slot, to: queue,
                mayUseReserve: mayUseReserve, in: &store)
        {
            return true
        }
        let size = record.footprint
        guard store.relocate(record, in: slot, to: queue, mayUseReserve: mayUseReserve) else {
            return false
        }
        countCopy(of: size)
        return true
    }

    func countCopy(of bytes: Int) { copiedBytes += UInt64(bytes) }

    /// Ends the compaction of a segment, if it is the victim.
    func end(_ number: Int) {
        if number == victim { victim = 0 }
    }

    func reset() {
        victim = 0
        debt = WorkDebt()
    }

    /// Call about ten times per second.
    func tick() { recentBytes = recentBytes * 31 / 32 }

    // MARK: Moving records

    private func stepOnDisk(in store: inout RecordStore) -> Int? {
        let address = RecordAddress(segment: victim, offset: position)
        switch store.diskTier.loadRecord(at: address, in: &store) {
        case .loaded(let size):
            position = address.offset + size
            return size
        case .salvaged(let segmentSize): return segmentSize
        case .blocked: return nil
        }
    }

    /// Moves one live record out of the victim, or converts it to a tombstone if it has expired.
    private func moveOut(
        _ address: RecordAddress, _ hash: KeyHash, in store: inout RecordStore
    ) -> Bool {
        let record = store.segments.bases.record(address)
        let slot = store.slot(ofLiveRecordAt: address, hash)
        if record.isExpiring, record.isExpired(at: store.now) {
            return store.convertToTombstone(record, slot)
        }
        // Each change to a large collection leaves a chunk's tombstone, which outlives many chunks.
        // Among new records it would be moved again and again.
        if record.isTombstone, InternalKey.contains(record.key), canSpareOpenSegment(in: store),
            move(record, slot, to: .unspillable, in: &store)
        {
            return true
        }
        var queue = store.segments.states[address.segment].queue
        // A store whose peers make all the room never scans its small queue, so it promotes here.
        if store.isEvicting, store.segments.states[address.segment].isInSmallQueue,
            slot.frequency > 0
        {
            queue = .main
            store.evictor.age(record, slot, in: store)
        }
        return move(record, slot, to: queue, mayUseReserve: true, in: &store)
    }

    /// Whether a further open segment takes no memory or log space that records need.
    private func canSpareOpenSegment(in store: borrowing RecordStore) -> Bool {
        guard store.allocatedBytes < (store.configuration.memoryLimit ?? .max) / 2 else {
            return false
        }
        guard !store.configuration.evictsOrSpills else { return false }
        return store.segmentLog?.isOutOfSpace != true
    }

    // MARK: Choosing a victim

    /// Whether compaction waits for writes to pause. Moved records lose their search index, and
    /// keeping little dead space under steady writes would move all of them again and again.
    private func isKeepingIndexes(in store: borrowing RecordStore) -> Bool {
        let totals = store.segments.totals
        return totals.searchIndexBytes > 0 && recentBytes > totals.sealedBytes / 1024
    }

    /// The dead bytes tolerated before writes trigger compaction: a quarter of the bytes in sealed
    /// segments, or less near the memory limit.
    private func deadAllowance(in store: borrowing RecordStore, sparing spared: Int = 0) -> Int {
        let sealedBytes = store.segments.totals.sealedBytes
        guard let limit = store.configuration.memoryLimit else { return sealedBytes / 4 }
        let others = store.allocatedBytes + spared - store.segments.totals.deadBytes
        let free = limit - others - store.headroomToMap
        return min(sealedBytes / 4, max(sealedBytes / 32, free))
    }

    private func needsCompaction(_ store: borrowing RecordStore, allowance: Int) -> Bool {
        var mostlyDead = store.segments.totals.mostlyDeadCount
        var deadBytes = store.segments.totals.sealedDeadBytes
        guard mostlyDead > 0 || deadBytes > allowance else { return false }
        // The segments that eviction and compression are scanning cannot be victims.
        func exclude(_ number: Int, of segments: borrowing SegmentTable) {
            guard !segments.states[number].isOpen else { return }
            deadBytes -= segments.states[number].deadBytes
            if segments.states[number].isMostlyDead { mostlyDead -= 1 }
        }
        let evicting = store.evictionVictim
        let compressing = store.compressionVictim
        exclude(evicting, of: store.segments)
        if compressing != evicting { exclude(compressing, of: store.segments) }
        return mostlyDead > 0 || deadBytes > allowance
    }

    /// Returns the next segment to compact; nil if there is too little to reclaim.
    private func nextVictim(in store: borrowing RecordStore, allowance: Int) -> Int? {
        if needsCompaction(store, allowance: allowance),
            let number = bestVictim(in: store, isCold: false)
        {
            return number
        }
        // A segment on disk comes second, because compacting it loads its records into memory.
        guard store.diskTier.needsCompaction(in: store) else { return nil }
        return bestVictim(in: store, isCold: true)
    }

    /// Returns the segment whose file is cheapest to free; nil if there is too little to reclaim.
    private func victimForLogSpace(_ minBytes: Int, in store: borrowing RecordStore) -> Int? {
        let states = store.segments.states
        if store.segments.totals.sealedDeadBytes + store.segments.totals.coldDeadBytes >= minBytes {
            return [false, true].compactMap { bestVictim(in: store, isCold: $0) }
                .max { states[$0].deadShare < states[$1].deadShare }
        }
        // A restart seals the open segments, however little they hold.
        let busy: [Int] = [store.evictionVictim, store.compressionVictim]
        return states.indices.first { number in
            let state: SegmentState = states[number]
            return state.holdsFullRecords && !state.isOpen && !busy.contains(number)
                && state.liveBytes > 0 && state.liveBytes <= state.capacity / 4
                && state.capacity - state.liveBytes >= minBytes
        }
    }

    /// Returns the sealed segment with the highest share of dead bytes, on disk if `isCold` and
    /// otherwise in memory. Skips the segments that are being scanned for eviction or compression.
    private func bestVictim(in store: borrowing RecordStore, isCold: Bool) -> Int? {
        let states = store.segments.states
        let busy = [store.evictionVictim, store.compressionVictim]
        let minDeadBytes = isCold && store.diskTier.loadsAllValues ? 0 : 1
        let candidates = isCold ? nextColdCandidates(in: store.segments) : store.segments.inMemory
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
