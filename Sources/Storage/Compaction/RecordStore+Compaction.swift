package import GrepvineDistCore

/// The calls by which a node drives the `Compactor` and the `FullCompaction`.
extension RecordStore {
    /// Compacts sealed segments with a high share of dead data, scanning about `bytes` bytes, and
    /// converts the expired values in them to tombstones. Writes already do the compaction that they
    /// need. Returns the bytes scanned, or 0 if there was nothing to do.
    @discardableResult
    package mutating func compact(budget bytes: Int, now: GrepvineTime) -> Int {
        table.now = now
        return compact(bytes, allowance: compactor.backgroundAllowance(in: table, under: pressure))
    }

    /// Compacts until a segment's file can be deleted, because the log's reserve is running out.
    /// Does nothing if the log has fewer than `minDeadBytes` to reclaim.
    package mutating func compactForLogSpace(minDeadBytes: Int) {
        while !hasFreed {
            if compactionVictim == 0 {
                let next = compactor.victimForLogSpace(
                    minDeadBytes, in: table, busy: busySegments,
                    loadsAllValues: diskTier.loadsAllValues)
                guard let next else { return }
                beginCompaction(of: next)
            }
            guard compactGroup() != nil else { return }
        }
    }

    /// Starts a full compaction. Returns false if the log has no space for a new file.
    package mutating func beginFullCompaction() -> Bool {
        guard fullCompaction.begin(in: &table) else { return false }
        compressor.restart()
        return true
    }

    /// Does about `budget` bytes of a full compaction. Returns whether it made progress.
    package mutating func continueFullCompaction(budget: Int) -> Bool {
        guard fullCompaction.boundary > 0 else { return false }
        // Compressing values again is work too, whichever step moves them.
        let start = table.successors.workedBytes
        var scanned = 0
        // Spilled records pass through memory.
        if evictionMode == .spilling { evict(2 * budget, for: 0) }
        while scanned + table.successors.workedBytes - start < budget,
            let bytes = stepFullCompaction()
        {
            scanned += max(1, bytes)
        }
        return scanned > 0 || table.successors.workedBytes > start
    }

    /// Ends or abandons a full compaction. Returns the number of old dictionaries still in use.
    package mutating func endFullCompaction() -> Int {
        compressor.removeUnusedDictionaries(in: &table)
        return fullCompaction.end(in: &table)
    }

    /// The live bytes that the full compaction has yet to move. Writes never add to them.
    package var bytesAwaitingFullCompaction: Int {
        fullCompaction.remainingBytes(in: table.segments)
    }
}

/// The steps of compaction, in which the other components take part.
extension RecordStore {
    /// The number of the segment being compacted; 0 if there is none.
    var compactionVictim: Int { compactor.victim(in: table.segments) }

    private var busySegments: Compactor.BusySegments {
        Compactor.BusySegments(evicting: evictionVictim, compressing: compressionVictim)
    }

    /// Performs compaction work in proportion to the size of a record just written or removed.
    mutating func compactInProportion(to size: Int) {
        compactor.didWrite(size)
        let pressure = pressure
        guard compactionVictim != 0 || needsCompaction(under: pressure) else {
            return compactor.reset()
        }
        let isUrgent = table.isNearLimit(under: pressure)
        guard let owed = compactor.charge(size, isUrgent: isUrgent) else { return }
        compact(owed, allowance: compactor.deadAllowance(in: table, under: pressure))
    }

    @inline(__always)
    private func needsCompaction(under pressure: MemoryPressure) -> Bool {
        let allowance = compactor.deadAllowance(in: table, under: pressure)
        return compactor.needsCompaction(in: table, allowance: allowance, busy: busySegments)
            || diskTier.needsCompaction(in: table, under: pressure)
    }

    /// Scans about `budget` bytes, while more than `allowance` bytes are dead. Returns the bytes
    /// scanned.
    @discardableResult
    mutating func compact(_ budget: Int, allowance: Int) -> Int {
        var scanned = 0
        while scanned < budget {
            if compactionVictim == 0 {
                guard let next = nextToCompact(allowance: allowance) else { break }
                beginCompaction(of: next)
            }
            guard let size = compactGroup() else { break }
            scanned += size
        }
        return scanned
    }

    /// Returns the next segment to compact; nil if there is too little to reclaim.
    private func nextToCompact(allowance: Int) -> Int? {
        let busy = busySegments
        if compactor.needsCompaction(in: table, allowance: allowance, busy: busy),
            let number = compactor.victimInMemory(in: table, busy: busy)
        {
            return number
        }
        // A segment on disk comes second, because compacting it loads its records into memory.
        guard diskTier.needsCompaction(in: table, under: pressure) else { return nil }
        return compactor.victimOnDisk(
            in: table, busy: busy, loadsAllValues: diskTier.loadsAllValues)
    }

    /// Makes a sealed segment the victim.
    func beginCompaction(of number: Int) {
        let isSpilling = isBeingSpilled(segment: number)
        invariant(
            !isSpilling, rule: "D3",
            "segment \(number) is not compacted while the index points at stubs for a part of it")
        compactor.begin(number, in: table.segments)
        diskTier.beginCompaction()
    }

    /// Moves the next few live records out of the victim. Moving the last one frees the segment,
    /// which ends its compaction. Returns the bytes scanned; nil if space ran out or a disk read is
    /// pending.
    mutating func compactGroup() -> Int? {
        let victim = compactionVictim
        let start = compactor.position
        guard !table.segments.states[victim].isCold else {
            return compactOnDisk(at: RecordAddress(segment: victim, offset: start))
        }
        let pressure = pressure
        var group = table.group(in: victim, from: start)
        compactor.resume(at: group.end)
        for number in 0..<group.count {
            let (address, hash) = group[number]
            let record = table.segments.bases.record(address)
            let slot = table.slot(ofLiveRecordAt: address, hash)
            let isPromoted = compactor.promotes(record, slot, in: table, under: pressure)
            if isPromoted { evictor.age(record, slot, in: table) }
            guard
                compactor.moveOut(record, slot, isPromoted: isPromoted, in: &table, under: pressure)
            else {
                compactor.resume(at: address.offset)
                return nil
            }
        }
        return group.end - start
    }

    private mutating func compactOnDisk(at address: RecordAddress) -> Int? {
        switch diskTier.loadRecord(at: address, in: &table, under: pressure) {
        case .loaded(let size):
            compactor.resume(at: address.offset + size)
            return size
        case .salvaged(let segmentSize): return segmentSize
        case .blocked: return nil
        }
    }

    /// Returns the bytes scanned; nil if the full compaction is complete or must wait.
    private mutating func stepFullCompaction() -> Int? {
        guard compactionVictim == 0 else { return compactGroup() }
        guard let next = fullCompaction.nextSegment(in: table, under: pressure) else { return nil }
        // The index points at stubs for a part of this segment, so its spilling must end first.
        if isBeingSpilled(segment: next) { return spillGroup(force: false) }
        beginCompaction(of: next)
        return compactGroup()
    }

    private func isBeingSpilled(segment number: Int) -> Bool {
        evictionMode == .spilling && number == evictionVictim
    }
}
