package import GrepvineDistCore

/// Eviction under memory pressure (rule E1). Any version would be accepted for an absent key, even
/// one older than the evicted value, so the store records the timestamp of each evicted record. It
/// rejects writes up to that timestamp and reports the timestamp to readers.
extension RecordStore {
    /// Whether any value has been evicted, by this node or by another owner that notified it.
    package var hasEvicted: Bool { !evictor.history.isEmpty }
    /// The highest timestamp that the eviction history has covered.
    package var evictedUpTo: HybridTimestamp { evictor.history.latest }

    /// Makes all partitions reject writes with timestamps up to `clock` for keys that have no
    /// value. Used when a previous boot evicted values and their keys are unknown.
    package mutating func raiseEvictionFloors(upTo clock: HybridTimestamp) {
        for partition in Partition.all { evictor.history.raiseFloor(partition, to: clock) }
    }

    /// Evicts values that have expired or were not read recently while memory use is above
    /// `evictionThresholds.soft`, scanning about `bytes` bytes. Writes already evict as much as
    /// they need, so this is for idle time. Returns the bytes scanned, or 0 if there was nothing to
    /// do.
    @discardableResult
    package mutating func evict(budget bytes: Int, now: WallTime) -> Int {
        compactor.now = now
        return configuration.evictsOrSpills ? evict(bytes, for: 0) : 0
    }

    /// Performs eviction work in proportion to the size of an incoming record.
    mutating func evictInProportion(to size: Int) {
        guard isAbove(evictionThresholds.soft, with: size) else {
            (evictor.debt, evictor.urgentBytes) = (0, 0)
            return
        }
        let isUrgent = isAbove(evictionThresholds.hard, with: size)
        evictor.debt +=
            size * (isUrgent ? EvictionScanState.urgentScanRatio : EvictionScanState.scanRatio)
        guard evictor.debt >= EvictionScanState.batchBytes else { return }
        let debt = evictor.debt
        evictor.debt = 0
        evict(debt, for: size)
    }

    private func isAbove(_ threshold: Int, with size: Int) -> Bool {
        // Tombstones that are about to be purged should not displace further values.
        let purged = configuration.evictsOnlyExpiring ? min(tombstoneBytes, capacity / 24) : 0
        return usedBytes + size - purged > threshold
    }

    @discardableResult
    mutating func evict(_ budget: Int, for size: Int) -> Int {
        guard evictor.mode != .paused else { return 0 }
        var scanned = 0
        while scanned < budget, isAbove(evictionThresholds.soft, with: size), evictor.canQueueNotice
        {
            if scanned == 0, counters.totals.expiring > 0 { expire(budget: 64, now: compactor.now) }
            guard evictionVictim != 0 || chooseVictim() else { break }
            let isUrgent = isAbove(evictionThresholds.hard, with: size)
            guard evictor.mode == .spilling else {
                let groupBytes = evictGroup(force: isUrgent)
                evictor.urgentBytes = isUrgent ? evictor.urgentBytes + groupBytes : 0
                scanned += groupBytes
                continue
            }
            guard let groupBytes = spillGroup(force: isUrgent) else { break }
            scanned += groupBytes
        }
        return scanned
    }

    /// The number of the segment being scanned for eviction; 0 if there is none or it has been
    /// freed.
    var evictionVictim: Int {
        guard evictor.victim != 0 else { return 0 }
        return segments.states[evictor.victim].serial == evictor.serial ? evictor.victim : 0
    }

    private mutating func chooseVictim() -> Bool {
        let isSpilling = evictor.mode == .spilling
        let isVolatile = configuration.evictsOnlyExpiring && !isSpilling
        guard !isVolatile || counters.totals.expiring > counters.totals.expiringInternalValues,
            let victim = segments.nextToEvict(
                isSpilling: isSpilling, skipping: evictor.skippedSegments)
        else { return false }
        (evictor.victim, evictor.position) = (victim, 0)
        // Stop compacting a segment that is about to be spilled to disk: the index will point at
        // in-memory stubs instead of its records.
        if isSpilling, victim == compactor.victim { compactor.victim = 0 }
        evictor.serial = segments.states[victim].serial
        // The scan undoes this when it finds a candidate.
        if isVolatile { evictor.skippedSegments[victim] = evictor.serial }
        return true
    }

    /// Examines the next few records of the segment being scanned for eviction, and evicts the
    /// eligible ones. Returns the bytes scanned.
    private mutating func evictGroup(force: Bool) -> Int {
        let (victim, start) = (evictor.victim, evictor.position)
        var group = group(in: victim, from: start)
        evictor.position = group.end
        for number in 0..<group.count {
            evictIfEligible(group[number].from, group[number].hash, force)
        }
        if evictionVictim != 0, group.end >= segments.states[victim].tail {
            segments.moveToMainQueue(victim)
            evictor.victim = 0
        }
        return group.end - start
    }

    private mutating func evictIfEligible(_ from: RecordAddress, _ hash: KeyHash, _ force: Bool) {
        guard let slot = index.slot(at: from, hash) else { return }
        let record = segments.bases.record(from)
        guard !configuration.evictsOnlyExpiring else {
            let isDecider = force || evictor.isDecider[hash.tableNumber]
            return evictIfExpiring(record, hash, slot, isDecider: isDecider)
        }
        if record.contentType.isChunk, !record.isTombstone {
            // A root that is rewritten all the time is never scanned. If a whole pass has not made
            // room, such a collection is what fills the memory.
            guard force, evictor.urgentBytes > liveBytes,
                let chunk = InternalKey.parseChunk(Array(record.key))
            else { return }
            return evictCollection(chunk.collection)
        }
        let isExpired = record.hasExpiry && record.expiryMilliseconds <= compactor.now.milliseconds
        let wasRead = slot.pointee & KeyIndex.accessedBit != 0
        slot.pointee &= ~KeyIndex.accessedBit
        // The tombstone of a delete is never evicted: it must stay until all owners have it.
        // Neither is a commit record or a system record, which no client could write again.
        guard isExpired || !wasRead && !record.isTombstone && !record.contentType.isPinned,
            force || evictor.isDecider[hash.tableNumber]
        else { return }
        if isExpired { evictor.counts.expired += 1 } else { evictor.counts.unread += 1 }
        evictor.queueNotice(record.key, record.version)
        let (version, collection) = (
            record.version, record.contentType.isChunked ? Key(Array(record.key)) : nil
        )
        evictRecord(record, from, hash)
        if let collection { evictChunks(of: collection, upTo: version) }
    }

    mutating func evictRecord(_ record: RecordView, _ from: RecordAddress, _ hash: KeyHash) {
        evictor.history.insert(EvictionHistory.keyID(of: record.key), hash.partition, record.clock)
        remove(from, hash)
    }
}

/// Coordination of evictions between the owners of a partition.
extension RecordStore {
    /// Sets the partitions that this node owns, those for which it decides evictions, and whether
    /// it must notify other owners of its decisions.
    package mutating func configureEviction(
        owned: [Partition], deciding: [Partition], notifiesOwners: Bool
    ) {
        evictor.history.setOwnedPartitions(owned)
        evictor.notifiesOwners = notifiesOwners
        for number in 0..<Partition.count { evictor.isDecider[number] = false }
        for partition in deciding { evictor.isDecider[Int(partition.number)] = true }
    }

    /// Returns the eviction decisions since the last call, as concatenated `PeerEvictionNotice`s.
    package mutating func takeEvictionNotices() -> [UInt8] {
        guard !evictor.pendingNotices.isEmpty else { return [] }
        defer { evictor.pendingNotices = [] }
        return evictor.pendingNotices
    }

    package var hasEvictionNotices: Bool { !evictor.pendingNotices.isEmpty }

    /// Applies another owner's eviction of `version`, so that no owner keeps that version or an
    /// older one. A newer record or the tombstone of a delete stays. Returns whether a record was
    /// removed.
    package mutating func evictRecord(
        of key: UnsafeRawBufferPointer, _ hash: KeyHash, upTo version: Version
    ) -> Bool {
        let slot = index.slot(of: key, hash, segments.bases)
        let stored = slot.map { segments.bases.record(RecordAddress(slot: $0.pointee)) }
        if let stored, stored.version > version { return false }
        evictor.history.insert(EvictionHistory.keyID(of: key), hash.partition, version.clock)
        defer { if chunks > 0 { evictChunks(of: Key(Array(key)), upTo: version) } }
        guard let slot, let stored, !stored.isDeleted else { return false }
        if let chunk = InternalKey.contains(key) ? InternalKey.parseChunk(Array(key)) : nil {
            chunkDirectory.changed.append(chunk.collection)
        } else {
            evictor.counts.byPeer += 1
        }
        remove(RecordAddress(slot: slot.pointee), hash)
        return true
    }

    /// For a key that has no value here, returns the highest timestamp that an evicted version of
    /// it may have had; nil if the key was never evicted.
    package func evictionLimit(
        of key: UnsafeRawBufferPointer, _ partition: Partition
    ) -> HybridTimestamp? {
        guard !evictor.history.isEmpty else { return nil }
        let limit = evictor.history.limit(of: EvictionHistory.keyID(of: key), partition)
        return limit.rawValue > 0 ? limit : nil
    }

    /// Checks an incoming record for a key that has no value. Returns the timestamp of the key's
    /// eviction if the record is no newer and must be rejected; nil if it may be stored. A delete
    /// copied from another owner is always allowed, because all owners must have it.
    func evictionLimit(
        _ source: borrowing RecordWriter.Source, _ hash: KeyHash, isCopy: Bool
    ) -> HybridTimestamp? {
        if isCopy, source.kind == .tombstone, source.expiry == nil { return nil }
        guard let limit = evictionLimit(of: source.key, hash.partition) else { return nil }
        return source.version.clock <= limit ? limit : nil
    }

    /// Removes a key from the eviction history, because its newly stored value supersedes all older
    /// versions.
    mutating func clearEviction(of key: UnsafeRawBufferPointer, _ hash: KeyHash) {
        evictor.history.remove(EvictionHistory.keyID(of: key), hash.partition)
    }
}

/// Transfer of the eviction history to a replica that is recovering its data.
extension RecordStore {
    package func evictions(
        of partition: Partition
    ) -> (floor: HybridTimestamp, entries: [(name: UInt64, clock: HybridTimestamp)]) {
        (evictor.history.floor(of: partition), evictor.history.entries(of: partition))
    }

    /// Merges another owner's eviction history for a partition and removes the local records that
    /// it rules out. `names` holds the key ids that the other owner stores, or is nil if both store
    /// the same keys.
    package mutating func mergeEvictionHistory(
        of partition: Partition, floor: HybridTimestamp,
        _ entries: [(name: UInt64, clock: HybridTimestamp)], holding names: Set<UInt64>?
    ) {
        guard floor.rawValue > 0 || !entries.isEmpty else { return }
        evictor.history.raiseFloor(partition, to: floor)
        for (name, clock) in entries { evictor.history.insert(name, partition, clock) }
        guard let names else { return }
        let history = evictor.history
        _ = removeAll(in: partition) { record in
            guard !record.isDeleted else { return false }
            let name = EvictionHistory.keyID(of: record.key)
            return record.clock <= history.exactTimestamp(name, partition)
                || record.clock <= floor && !names.contains(name)
        }
    }

    package mutating func resetEvictionHistory(of partition: Partition) {
        evictor.history.reset(partition)
    }

    package static func evictionKeyID(of key: UnsafeRawBufferPointer) -> UInt64 {
        EvictionHistory.keyID(of: key)
    }
}

extension SegmentTable {
    /// Returns the next segment to scan for eviction: the oldest sealed one of the `new` queue if
    /// that queue holds over 10% of the live bytes, otherwise of `main`. Falls back to the other
    /// queue; nil if there is no candidate.
    fileprivate func nextToEvict(isSpilling: Bool, skipping skipped: [Int: UInt64]) -> Int? {
        var (newBytes, skippedBytes) = (0, 0)
        var oldest: (new: Int?, main: Int?)
        for number in states.indices
        where states[number].holdsFullRecords && !states[number].isCold
            && !(isSpilling && states[number].queue == .unspillable)
        {
            let state = states[number]
            guard skipped[number] != state.serial else {
                skippedBytes += state.tail - state.deadBytes
                continue
            }
            if state.queue == .new || state.queue == .compressed {
                newBytes += state.tail - state.deadBytes
            }
            guard !state.isOpen else { continue }
            if state.queue == .main {
                if isEarlier(number, oldest.main) { oldest.main = number }
            } else if isEarlier(number, oldest.new) {
                oldest.new = number
            }
        }
        let hasTooManyNew = newBytes * 10 > usedBytes - deadBytes - skippedBytes
        return hasTooManyNew ? oldest.new ?? oldest.main : oldest.main ?? oldest.new
    }

    private func isEarlier(_ number: Int, _ other: Int?) -> Bool {
        other.map { states[number].queuePosition < states[$0].queuePosition } ?? true
    }
}

extension RecordView {
    var hasExpiry: Bool { expiryMilliseconds != 0 }

    /// Whether this is the tombstone of an explicit delete rather than of an expired value.
    fileprivate var isDeleted: Bool { isTombstone && !hasExpiry }
}
