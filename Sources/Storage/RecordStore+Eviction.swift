package import GrepvineDistCore

/// Eviction under memory pressure (E1). An absent key loses to every version, so the store records
/// the timestamp of each evicted record. It rejects writes up to that timestamp and reports the
/// timestamp to readers.
extension RecordStore {
    /// Whether any value has been evicted, by this node or by another owner that notified it.
    package var hasEvicted: Bool { !evictor.memory.isEmpty }

    /// Rejects absent keys up to `clock` in all partitions, because a previous boot evicted values
    /// and their keys are unknown.
    package mutating func noteEvictions(upTo clock: HybridClock) {
        for partition in Partition.all { evictor.memory.raise(partition, to: clock) }
    }

    /// Evicts expired and unread values while memory use is above the soft threshold, scanning
    /// about `bytes` bytes. Merges already evict as much as they need, so this is for idle time.
    /// Returns the bytes scanned, or 0 if there was nothing to do.
    @discardableResult
    package mutating func evict(budget bytes: Int, now: WallTime) -> Int {
        cleaner.now = now
        return configuration.decides ? evict(bytes, for: 0) : 0
    }

    /// Performs eviction work in proportion to the size of an incoming record.
    mutating func evictInProportion(to size: Int) {
        guard isAbove(evictionMarks.first, with: size) else {
            evictor.debt = 0
            return
        }
        let isLate = isAbove(evictionMarks.second, with: size)
        evictor.debt += size * (isLate ? Evictor.hurry : Evictor.pace)
        guard evictor.debt >= Evictor.batch else { return }
        let debt = evictor.debt
        evictor.debt = 0
        evict(debt, for: size)
    }

    private func isAbove(_ mark: Int, with size: Int) -> Bool {
        liveBytes + indexBytes + size > mark
    }

    @discardableResult
    private mutating func evict(_ budget: Int, for size: Int) -> Int {
        var walked = 0
        while walked < budget, isAbove(evictionMarks.first, with: size), evictor.mayDecide {
            if walked == 0, totals.expiring > 0 { expire(budget: 64, now: cleaner.now) }
            guard evictionVictim != 0 || chooseVictim() else { break }
            let presses = isAbove(evictionMarks.second, with: size)
            guard configuration.cools else {
                walked += evictGroup(anything: presses)
                continue
            }
            guard let looked = coolGroup(anything: presses) else { break }
            walked += looked
        }
        return walked
    }

    /// The number of the segment being scanned for eviction; 0 if there is none or it has been
    /// freed.
    var evictionVictim: Int {
        guard evictor.victim != 0 else { return 0 }
        return segments.states[evictor.victim].serial == evictor.serial ? evictor.victim : 0
    }

    private mutating func chooseVictim() -> Bool {
        guard let victim = segments.nextToEvict() else { return false }
        (evictor.victim, evictor.position) = (victim, 0)
        // Stop compacting this segment: the index is about to point at stubs instead of its
        // records.
        if configuration.cools, victim == cleaner.victim { cleaner.victim = 0 }
        evictor.serial = segments.states[victim].serial
        return true
    }

    /// Scans the next group of records in the victim segment and evicts the eligible ones. Returns
    /// the bytes scanned.
    private mutating func evictGroup(anything: Bool) -> Int {
        let (victim, start) = (evictor.victim, evictor.position)
        var group = group(in: victim, from: start)
        evictor.position = group.end
        for number in 0..<group.count { decide(group[number].from, group[number].hash, anything) }
        if evictionVictim != 0, group.end >= segments.states[victim].tail {
            segments.keep(victim)
            evictor.victim = 0
        }
        return group.end - start
    }

    private mutating func decide(_ from: RecordAddress, _ hash: KeyHash, _ anything: Bool) {
        guard let slot = index.slot(at: from, hash) else { return }
        let record = segments.bases.record(from)
        let isExpired = record.hasExpiry && record.expiryMilliseconds <= cleaner.now.milliseconds
        let wasRead = slot.pointee & KeyIndex.touched != 0
        slot.pointee &= ~KeyIndex.touched
        // The tombstone of a delete is never evicted: it must stay until all owners have it.
        guard isExpired || !wasRead && !record.isTombstone && !record.contentType.isPiece,
            anything || evictor.leads[hash.tableNumber]
        else { return }
        if isExpired { evictor.counts.expired += 1 } else { evictor.counts.untouched += 1 }
        evictor.note(record.key, record.version)
        letGo(record, from, hash)
    }

    private mutating func letGo(_ record: RecordView, _ from: RecordAddress, _ hash: KeyHash) {
        evictor.memory.insert(EvictionMemory.name(of: record.key), hash.partition, record.clock)
        remove(from, hash)
    }
}

/// Coordination of evictions between the owners of a partition.
extension RecordStore {
    /// Sets the partitions that this node owns, those for which it decides evictions, and whether
    /// it must notify other owners of its decisions.
    package mutating func setEviction(
        owned: [Partition], led: [Partition], tells: Bool
    ) {
        evictor.memory.own(owned)
        evictor.tells = tells
        for number in 0..<Partition.count { evictor.leads[number] = false }
        for partition in led { evictor.leads[Int(partition.number)] = true }
    }

    /// Returns the eviction decisions since the last call, as concatenated `EvictionNotice`s.
    package mutating func takeDecisions() -> [UInt8] {
        guard !evictor.decisions.isEmpty else { return [] }
        defer { evictor.decisions = [] }
        return evictor.decisions
    }

    package var hasDecisions: Bool { !evictor.decisions.isEmpty }

    /// Applies another owner's eviction of `version`, so that no owner keeps that version or an
    /// older one. A newer record or the tombstone of a delete stays. Returns whether a record was
    /// removed.
    package mutating func letGo(
        of key: UnsafeRawBufferPointer, _ hash: KeyHash, upTo version: Version
    ) -> Bool {
        let slot = index.slot(of: key, hash, segments.bases)
        let stored = slot.map { segments.bases.record(RecordAddress(slot: $0.pointee)) }
        if let stored, stored.version > version { return false }
        evictor.memory.insert(EvictionMemory.name(of: key), hash.partition, version.clock)
        guard let slot, let stored, !stored.isDeleted else { return false }
        evictor.counts.told += 1
        remove(RecordAddress(slot: slot.pointee), hash)
        return true
    }

    /// Returns the highest timestamp at which a key without a value here may have been evicted; nil
    /// if it never was.
    package func evictionLimit(
        of key: UnsafeRawBufferPointer, _ partition: Partition
    ) -> HybridClock? {
        guard !evictor.memory.isEmpty else { return nil }
        let limit = evictor.memory.limit(of: EvictionMemory.name(of: key), partition)
        return limit.rawValue > 0 ? limit : nil
    }

    /// Returns the eviction timestamp that rules out an incoming record for a key without a value;
    /// nil if the record may be stored. A delete copied from another owner is always allowed,
    /// because all owners must have it.
    func evictionLimit(
        _ source: borrowing RecordWriter.Source, _ hash: KeyHash, isCopy: Bool
    ) -> HybridClock? {
        if isCopy, source.kind == .tombstone, source.expiry == nil { return nil }
        guard let limit = evictionLimit(of: source.key, hash.partition) else { return nil }
        return source.version.clock <= limit ? limit : nil
    }

    /// Removes a key from the eviction history, because its newly stored value supersedes all older
    /// versions.
    mutating func forgetEviction(of key: UnsafeRawBufferPointer, _ hash: KeyHash) {
        evictor.memory.remove(EvictionMemory.name(of: key), hash.partition)
    }
}

/// Transfer of the eviction history to a replica that is recovering its data.
extension RecordStore {
    package func evictions(
        of partition: Partition
    ) -> (floor: HybridClock, entries: [(name: UInt64, clock: HybridClock)]) {
        (evictor.memory.floor(of: partition), evictor.memory.entries(of: partition))
    }

    /// Merges another owner's eviction history for a partition and removes the local records that
    /// it rules out. `names` holds the key ids that the other owner stores, or is nil if both store
    /// the same keys.
    package mutating func learnEvictions(
        of partition: Partition, floor: HybridClock,
        _ entries: [(name: UInt64, clock: HybridClock)], holding names: Set<UInt64>?
    ) {
        guard floor.rawValue > 0 || !entries.isEmpty else { return }
        evictor.memory.raise(partition, to: floor)
        for (name, clock) in entries { evictor.memory.insert(name, partition, clock) }
        guard let names else { return }
        let memory = evictor.memory
        _ = removeAll(in: partition) { record in
            guard !record.isDeleted else { return false }
            let name = EvictionMemory.name(of: record.key)
            return record.clock <= memory.exactly(name, partition)
                || record.clock <= floor && !names.contains(name)
        }
    }

    package mutating func forgetEvictions(of partition: Partition) {
        evictor.memory.forget(partition)
    }

    package static func evictionName(of key: UnsafeRawBufferPointer) -> UInt64 {
        EvictionMemory.name(of: key)
    }
}

extension SegmentTable {
    /// Returns the oldest sealed segment of the queue that is over its share, or else of the other
    /// queue; nil if there is no candidate.
    fileprivate func nextToEvict() -> Int? {
        var newBytes = 0
        var oldest: (new: Int?, kept: Int?)
        for number in states.indices
        where states[number].hasCopy && !states[number].isCold && states[number].queue != .small {
            let state = states[number]
            if state.queue == .new { newBytes += state.tail - state.deadBytes }
            guard !state.isOpen else { continue }
            if state.queue == .kept {
                if isEarlier(number, oldest.kept) { oldest.kept = number }
            } else if isEarlier(number, oldest.new) {
                oldest.new = number
            }
        }
        let hasTooManyNew = newBytes * 10 > usedBytes - deadBytes
        return hasTooManyNew ? oldest.new ?? oldest.kept : oldest.kept ?? oldest.new
    }

    private func isEarlier(_ number: Int, _ other: Int?) -> Bool {
        other.map { states[number].turn < states[$0].turn } ?? true
    }
}

extension RecordView {
    var hasExpiry: Bool { expiryMilliseconds != 0 }

    /// Whether this is the tombstone of an explicit delete rather than of an expired value.
    fileprivate var isDeleted: Bool { isTombstone && !hasExpiry }
}
