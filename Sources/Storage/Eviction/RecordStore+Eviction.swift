package import GrepvineDistCore

/// The calls by which a node drives the `Evictor`.
extension RecordStore {
    package var evictionMode: EvictionMode { evictor.mode }

    /// The number of the segment being scanned for eviction; 0 if there is none.
    var evictionVictim: Int { evictor.victim(in: table.segments) }

    /// Evicts values that have expired or were not read recently, scanning about `bytes` bytes. It
    /// makes room below `evictionThresholds.soft` for the writes of the next tick, so that they need
    /// not evict. Returns the bytes scanned, or 0 if there was nothing to do.
    @discardableResult
    package mutating func evict(budget bytes: Int, now: GrepvineTime) -> Int {
        table.now = now
        guard configuration.evictsOrSpills else { return 0 }
        return evict(bytes, for: evictor.headroom(in: table))
    }

    /// Ages the estimates that eviction keeps. Call about ten times per second.
    package mutating func tickEviction() {
        guard configuration.memoryLimit != nil else { return }
        evictor.tick()
        if isEvicting, mayLackRoom(for: 0) { evictor.history.prepareNextPage() }
    }

    /// Changes the mode of a store that is configured to evict. Eviction removes a value from all
    /// owners, and so needs their consent. The mode stays unchanged while a partly spilled segment
    /// cannot be finished, so call this periodically.
    package mutating func setEvictionMode(_ mode: EvictionMode) {
        guard configuration.evicts, mode != evictor.mode else { return }
        invariant(
            mode != .spilling || segmentLog != nil, rule: "D3", "only a store with a log spills")
        while evictor.mode == .spilling, evictionVictim != 0 {
            guard spillGroup(force: false) != nil else { return }
        }
        evictor.setMode(mode)
        reclaimSpilledValues()
    }

    /// Whether the key is in the ghost queue, so that a larger store would still hold it.
    package func wasRecentlyEvicted(_ hash: KeyHash) -> Bool {
        configuration.evicts && evictor.isGhost(hash)
    }

    /// Evicts about this many bytes soon, for another owner. Requests do not add up.
    package mutating func makeRoom(_ bytes: Int) {
        if isEvicting { evictor.request(bytes) }
    }

    /// Lets the records of these partitions survive the next eviction scan. In a large store,
    /// `continueMarking` does most of the work.
    package mutating func markAsRead(in partitions: PartitionSet) {
        evictor.markAsRead(in: partitions)
        continueMarking()
    }

    /// Returns whether another call is needed.
    @discardableResult
    package mutating func continueMarking() -> Bool { evictor.continueMarking(in: table) }

    /// The count of recent reads of a record's key, up to three.
    package func frequency(of record: RecordView) -> UInt8 {
        UInt8(table.slot(of: record.key, hash(of: record))?.frequency ?? 0)
    }

    /// Takes over the count of reads that another owner has for a record's key.
    package mutating func raiseFrequency(of record: RecordView, to frequency: UInt8) {
        guard let slot = table.slot(of: record.key, hash(of: record)) else { return }
        slot.frequency = max(slot.frequency, min(Int(frequency), 3))
    }

    /// Whether partitions are moving to this store. Its scan then runs far ahead of the clients'
    /// reads, so it keeps the frequencies for as long as it finds unread values.
    package var isReceivingPartitions: Bool {
        get { evictor.sparableBytes != nil }
        set { evictor.sparableBytes = newValue ? evictor.sparableBytes ?? table.capacity : nil }
    }

    /// Evicts a chunked collection and notifies the other owners. Does nothing if the key holds no
    /// chunked collection.
    package mutating func evictCollection(_ collection: GrepvineKey) {
        evictor.evictCollection(collection, in: &table)
    }
}

/// The steps of eviction and spilling, in which the other components take part.
extension RecordStore {
    /// Performs eviction work in proportion to the size of an incoming record.
    mutating func evictInProportion(to size: Int) {
        guard let (budget, share) = evictor.charge(size, in: table) else { return }
        evict(budget, for: size, freeingAtMost: share)
    }

    /// Scans about `budget` bytes, until `size` more bytes fit or `share` bytes are freed. Returns
    /// the bytes scanned.
    @discardableResult
    mutating func evict(_ budget: Int, for size: Int, freeingAtMost share: Int = .max) -> Int {
        guard evictor.mode != .paused else { return 0 }
        let isSpilling = evictor.mode == .spilling
        let initialBytes = lastingBytes
        var scanned = 0
        while scanned < budget, evictor.needsRoom(for: size, in: table),
            initialBytes - lastingBytes < share, !evictor.notices.isFull
        {
            // Expired values go first, because freeing them costs no key.
            if scanned == 0 { table.expireUnlessIdle() }
            let isUrgent = evictor.isUrgent(for: size, in: table)
            if evictionVictim == 0 {
                guard let victim = evictor.chooseVictim(in: table) else { break }
                // The index is about to point at stubs instead of this segment's records, so it
                // cannot be compacted any further.
                if isSpilling { compactor.end(victim) }
            }
            let groupBytes =
                isSpilling ? spillGroup(force: isUrgent) : evictGroup(isUrgent: isUrgent)
            guard let groupBytes else { break }
            scanned += groupBytes
        }
        return scanned
    }

    /// Spills the next few records of the victim. Returns the bytes scanned; nil if the scan cannot
    /// continue now.
    ///
    /// - Parameter force: Also spills recently read records, because memory is nearly exhausted.
    mutating func spillGroup(force: Bool) -> Int? {
        let (end, isBlocked) = diskTier.spillGroup(
            in: evictionVictim, from: evictor.position, force: force, in: &table, under: pressure)
        guard !isBlocked else {
            evictor.resume(at: end)
            return nil
        }
        return evictor.didSpill(upTo: end, in: &table)
    }

    private mutating func evictGroup(isUrgent: Bool) -> Int {
        let (scanned, hasPromoted) = evictor.evictGroup(isUrgent: isUrgent, in: &table)
        if hasPromoted { compressor.didPromoteSegment() }
        return scanned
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
        evictor.notices.notifiesOwners = notifiesOwners
        evictor.decide(for: deciding)
    }

    /// Returns the eviction decisions since the last call, as concatenated `PeerEvictionNotice`s.
    package mutating func takeEvictionNotices() -> [UInt8] { evictor.notices.takeForOwners() }

    package var hasEvictionNotices: Bool { !evictor.notices.forOwners.isEmpty }

    /// Returns the records that a persistent store has evicted since the last call, in batches of
    /// `PeerEvictionNotice`s. They remain in their files, so a crash would otherwise restore them.
    package mutating func takeUnloggedEvictions() -> [[UInt8]] { evictor.notices.takeForLog() }

    package var hasUnloggedEvictions: Bool { !evictor.notices.forLog.isEmpty }

    /// The time after which evictions are dated. It must not be before the limit of any round of
    /// tombstone GC that this replica has joined.
    package var evictionTime: GrepvineTime {
        get { evictor.time }
        set { evictor.time = newValue }
    }

    /// Repeats the evictions of a batch from `takeUnloggedEvictions` after a restart.
    package mutating func restoreEvictions(_ batch: [UInt8]) { evictor.replay(batch, in: &table) }

    /// Applies another owner's eviction of `version`, so that no owner keeps that version or an
    /// older one. A newer record or the tombstone of a delete stays. Returns whether a record was
    /// removed.
    package mutating func evictRecord(
        of key: UnsafeRawBufferPointer, _ hash: KeyHash, upTo version: GrepvineVersion
    ) -> Bool {
        evictor.follow(evictionOf: key, hash, upTo: version, in: &table)
    }
}

/// The eviction history, and its transfer to a replica that is recovering its data.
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

    /// For a key that has no value here, returns the highest timestamp that an evicted version of
    /// it may have had; nil if the key was never evicted.
    package func evictionLimit(
        of key: UnsafeRawBufferPointer, _ partition: Partition
    ) -> HybridTimestamp? {
        guard !evictor.history.isEmpty else { return nil }
        // A floor would hide a held lock or a job that this replica has missed.
        if InternalKey.contains(key), InternalKey.isSystemRecord(Array(key)) { return nil }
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

    /// Whether the eviction history has an entry for this very key.
    package func wasEvicted(_ key: GrepvineKey) -> Bool {
        guard hasEvicted else { return false }
        let id = key.bytes.withUnsafeBytes(EvictionHistory.keyID(of:))
        return evictor.history.exactTimestamp(id, Partition(of: key)).rawValue > 0
    }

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
        _ = table.removeAll(in: partition) { record in
            guard !record.isDeleted else { return false }
            if InternalKey.contains(record.key), InternalKey.isSystemRecord(Array(record.key)) {
                return false
            }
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
