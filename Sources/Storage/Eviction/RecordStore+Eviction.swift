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
    package mutating func evict(budget bytes: Int, now: GrepvineTime) -> Int {
        compactor.now = now
        return configuration.evictsOrSpills ? evict(bytes, for: 0) : 0
    }

    /// Whether the key is in the ghost queue, so that a larger store would still hold it.
    package func wasRecentlyEvicted(_ hash: KeyHash) -> Bool {
        configuration.evicts && evictor.ghosts.contains(hash)
    }

    /// The bytes by which memory use exceeds the threshold for eviction.
    package var missingBytes: Int { max(0, lastingBytes - evictionThresholds.soft) }

    /// Evicts about this many bytes soon, for another owner. Requests do not add up.
    package mutating func makeRoom(_ bytes: Int) {
        if isEvicting { evictor.requestedBytes = max(evictor.requestedBytes, bytes) }
    }

    /// Lets the records of a partition survive the next eviction scan.
    package mutating func markAsRead(in partition: Partition) {
        index.forEachSlot(in: partition) { $0.markAsRead() }
    }

    /// Ages the estimates that eviction keeps. Call about ten times per second.
    package mutating func tickEviction() {
        guard configuration.memoryLimit != nil else { return }
        evictor.recentBytes = evictor.recentBytes / 32 * 31
        evictor.written.tick(capacity: capacity)
        evictor.evicted.tick(capacity: capacity)
        evictor.requestedBytes = evictor.requestedBytes / 8 * 7
        evictor.orphanedBytes = evictor.orphanedBytes / 32 * 31
    }

    /// Whether a write of `size` bytes must call `makeRoom` first.
    @inline(__always)
    func mayLackRoom(for size: Int) -> Bool {
        guard let limit = configuration.memoryLimit else { return false }
        return allocatedBytes + size > limit / 2
    }

    /// Evicts, compresses, spills and compacts for records of `size` bytes. Eviction comes first,
    /// so that the write does not wait for compression. Nothing is evicted for what cannot fit.
    ///
    /// - Parameters:
    ///   - isTransfer: Whether a move or a recovery sends the record. Its other owners hold it
    ///     compressed, so a store that evicted first would make all of them lose keys.
    ///   - replacedBytes: Returns the size of the records that the new ones replace, or nil if they
    ///     are superseded.
    @inline(never)
    mutating func makeRoom(
        toWrite size: Int, isTransfer: Bool, replacedBytes: (borrowing RecordStore) -> Int?
    ) {
        var growth = size
        if isEvicting {
            guard let old = replacedBytes(self) else { return }
            growth = max(0, size - old)
            if isTransfer {
                compress(toFit: growth + capacity - evictionThresholds.soft)
            } else {
                evictor.recentBytes += size
            }
            if growth <= room, canHoldBesideUnevictable(size) { evictInProportion(to: growth) }
            // The scan may have taken the records that were to be replaced.
            if old > 0, let left = replacedBytes(self), left < old {
                growth = size
                if growth <= room { evictInProportion(to: growth) }
            }
        }
        compress(toFit: growth)
        if evictor.mode == .spilling { evictInProportion(to: size) }
        guard !canAllocate(size) else { return }
        compactUnderPressure(for: size, mayEvict: growth <= room && canHoldBesideUnevictable(size))
    }

    /// A record is allocated before its predecessor is freed.
    private func canHoldBesideUnevictable(_ size: Int) -> Bool {
        size <= segments.maxSegmentSize || size - 4 * segments.maxSegmentSize <= room
    }

    /// Performs eviction work in proportion to the size of an incoming record.
    private mutating func evictInProportion(to size: Int) {
        guard needsRoom(for: size) else {
            (evictor.debt, evictor.urgentBytes) = (0, 0)
            return
        }
        let isUrgent = lastingBytes + size > evictionThresholds.hard
        evictor.debt +=
            size * (isUrgent ? EvictionScanState.urgentScanRatio : EvictionScanState.scanRatio)
        guard evictor.debt >= EvictionScanState.batchBytes else { return }
        let debt = evictor.debt
        evictor.debt = 0
        evict(debt, for: size)
    }

    private func needsRoom(for size: Int) -> Bool {
        lastingBytes + size > evictionThresholds.soft || evictor.requestedBytes > 0
    }

    /// The bytes of the tombstones and chunks that evictions have left, and that will soon go.
    var transientBytes: Int {
        guard configuration.evictsOnlyExpiring, let limit = configuration.memoryLimit else {
            return 0
        }
        return min(tombstoneBytes, limit / 32) + evictor.orphanedBytes
    }

    private var lastingBytes: Int { usedBytes - transientBytes }

    @discardableResult
    mutating func evict(_ budget: Int, for size: Int) -> Int {
        guard evictor.mode != .paused else { return 0 }
        var scanned = 0
        while scanned < budget, needsRoom(for: size), evictor.canQueueNotice {
            if scanned == 0, expiryScan.idleAt != compactor.now,
                expire(budget: 64, now: compactor.now) == 0
            {
                expiryScan.idleAt = compactor.now
            }
            guard evictionVictim != 0 || chooseVictim() else { break }
            let isUrgent = lastingBytes + size > evictionThresholds.hard
            guard evictor.mode == .spilling else {
                let groupBytes = evictGroup(isUrgent: isUrgent)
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
                isSpilling: isSpilling, smallShare: evictor.ghosts.smallQueueShare,
                skipping: evictor.skippedSegments)
        else { return false }
        (evictor.victim, evictor.position) = (victim, 0)
        // Stop compacting a segment that is about to be spilled to disk: the index will point at
        // in-memory stubs instead of its records.
        if isSpilling, victim == compactor.victim { compactor.victim = 0 }
        evictor.serial = segments.states[victim].serial
        // The scan undoes this when it finds a candidate.
        if !isSpilling { evictor.skippedSegments[victim] = evictor.serial }
        return true
    }

    /// Examines the next few records of the segment being scanned for eviction, and evicts the
    /// eligible ones. Returns the bytes scanned.
    private mutating func evictGroup(isUrgent: Bool) -> Int {
        let (victim, start) = (evictor.victim, evictor.position)
        var group = group(in: victim, from: start)
        evictor.position = group.end
        var hasCandidate = false
        for number in 0..<group.count {
            let (from, hash) = group[number]
            if examine(from, hash, isUrgent: isUrgent) { hasCandidate = true }
        }
        if hasCandidate, !evictor.skippedSegments.isEmpty { evictor.skippedSegments[victim] = nil }
        if evictionVictim != 0, group.end >= segments.states[victim].tail {
            segments.moveToMainQueue(victim)
            (evictor.victim, compressor.searchedAt) = (0, 0)
        }
        return group.end - start
    }

    /// Evicts a record of the scanned segment, or lowers its frequency. Returns whether the record
    /// is a candidate for eviction at all.
    private mutating func examine(_ from: RecordAddress, _ hash: KeyHash, isUrgent: Bool) -> Bool {
        guard let slot = index.slot(at: from, hash), evictor.isDecider[hash.tableNumber] else {
            return false
        }
        let record = segments.bases.record(from)
        if record.contentType.isChunk, !record.isTombstone {
            // A root that is rewritten all the time is never scanned. If the scan finds nothing
            // else, such a collection is what fills the memory.
            guard !configuration.evictsOnlyExpiring else { return false }
            if evictor.urgentBytes > EvictionScanState.maxPasses * liveBytes,
                let chunk = InternalKey.parseChunk(Array(record.key))
            {
                evictCollection(chunk.collection)
            }
            return true
        }
        guard policyMayTake(record) else { return false }
        if slot.frequency == 0 || record.isExpired(at: compactor.now) {
            evict(record, in: slot, hash)
        } else if isInMainQueue(slot) {
            slot.frequency /= 2
        } else if !isUrgent {
            // An urgent scan can reach the record again before any read, so it keeps the count.
            slot.frequency = 1
        }
        return true
    }

    /// The tombstone of a delete is never evicted: it must stay until all owners have it. Neither
    /// is a commit record or a system record, which no client could write again.
    private func policyMayTake(_ record: RecordView) -> Bool {
        if configuration.evictsOnlyExpiring {
            return record.isExpiring && !record.contentType.isHidden
                && !record.isExpired(at: evictor.time + .milliseconds(1))
        }
        return record.isExpired(at: compactor.now)
            || !record.isTombstone && !record.contentType.isPinned
    }

    /// Evicts a record by this store's own decision, and notifies the other owners.
    private mutating func evict(
        _ record: RecordView, in slot: UnsafeMutablePointer<UInt64>, _ hash: KeyHash
    ) {
        guard !configuration.evictsOnlyExpiring else {
            return replaceByTombstone(record, in: slot, hash)
        }
        let isExpired = record.isExpired(at: compactor.now)
        if isExpired { evictor.counts.expired += 1 } else { evictor.counts.unread += 1 }
        evictor.queueNotice(record.key, record.version)
        let (version, collection) = (
            record.version, record.contentType.isChunked ? GrepvineKey(Array(record.key)) : nil
        )
        evictRecord(record, in: slot, hash)
        if let collection { evictChunks(of: collection, upTo: version) }
    }

    private mutating func evictRecord(
        _ record: RecordView, in slot: UnsafeMutablePointer<UInt64>, _ hash: KeyHash
    ) {
        evictor.history.insert(EvictionHistory.keyID(of: record.key), hash.partition, record.clock)
        removeEvicted(record, in: slot, hash)
    }

    private mutating func removeEvicted(
        _ record: RecordView, in slot: UnsafeMutablePointer<UInt64>, _ hash: KeyHash
    ) {
        if segments.isPersistent { evictor.queueForLog(record.key, record.version) }
        willEvict(record, in: slot, hash)
        remove(slot, hash)
    }

    /// Accounts for an eviction under either policy, whichever owner has decided it.
    private mutating func willEvict(
        _ record: RecordView, in slot: UnsafeMutablePointer<UInt64>, _ hash: KeyHash
    ) {
        evictor.evicted.record(record.footprint)
        evictor.requestedBytes = max(0, evictor.requestedBytes - record.footprint)
        guard record.isLive(at: compactor.now), !record.contentType.isChunk else { return }
        evictor.ghosts.insert(hash, fromMain: isInMainQueue(slot), storedKeys: liveKeys)
    }

    private func isInMainQueue(_ slot: UnsafeMutablePointer<UInt64>) -> Bool {
        segments.states[RecordAddress(slot: slot.pointee).segment].queue == .main
    }

    /// The size in bytes up to which the value of an atomic command may be a lock or a counter.
    /// Larger ones are usually ordinary values, which some libraries write with `NX`.
    private static let maxLockSize = 128

    /// Returns whether a key that is getting a value skips the small queue: it comes from the ghost
    /// queue, or may be a lock or a counter, which clients use without reading it.
    mutating func startsAsRead(_ source: RecordWriter.Source, _ hash: KeyHash) -> Bool {
        evictor.ghosts.readmit(hash, storedKeys: liveKeys)
            || source.version.isReadModifyWrite && source.value.count <= Self.maxLockSize
    }

    /// Accounts for a new version of a key, which is appended to the small queue. A key of the main
    /// queue or the ghost queue is marked, so that it moves on to the main queue.
    mutating func willReplace(
        _ stored: RecordView, in slot: UnsafeMutablePointer<UInt64>,
        with source: RecordWriter.Source, _ hash: KeyHash
    ) {
        if source.kind == .value {
            let isRead = stored.isTombstone ? startsAsRead(source, hash) : isInMainQueue(slot)
            if isRead { slot.markAsRead() }
        } else if stored.contentType.isChunk {
            evictor.orphanedBytes = max(0, evictor.orphanedBytes - stored.footprint)
        } else if source.version == stored.version.afterEviction {
            willEvict(stored, in: slot, hash)
            guard stored.contentType.isChunked else { return }
            let collection = GrepvineKey(Array(stored.key))
            for name in chunkNames(of: collection) {
                evictor.orphanedBytes +=
                    find(InternalKey.chunk(name, of: collection))?.footprint ?? 0
            }
        }
    }

    /// Returns whether records of `size` bytes that replace `old` bytes fit under the memory limit.
    /// Live data and indexes may use `capacity`; the rest is headroom for dead
    /// bytes and compaction. A tombstone that is no larger than the record it replaces is always
    /// admitted.
    func admits(_ size: Int, freeing old: Int, isTombstone: Bool) -> Bool {
        guard let limit = configuration.memoryLimit else { return true }
        if isTombstone, old >= size { return true }
        // Up to a bound, tombstones awaiting a purge do not count against live data. Deletes and
        // writes that add nothing get an extra reserve, so they succeed in a full store. It holds
        // two segments, because overwrites stay uncompressed until their segment is sealed.
        let reserve =
            min(tombstoneBytes, limit / 32) + (isTombstone || size <= old ? limit / 32 : 0)
        return usedBytes + size - old <= capacity + reserve + evictor.orphanedBytes
            && canAllocate(size)
    }

    /// Returns whether appending `size` bytes leaves compaction a segment below the memory limit.
    /// The chunks of evicted collections count as free.
    func canAllocate(_ size: Int) -> Bool {
        let mapped = segments.bytesToMap(for: size)
        guard mapped > 0, let limit = configuration.memoryLimit else { return true }
        return allocatedBytes - evictor.orphanedBytes + mapped + segments.maxSegmentSize <= limit
    }

    /// Returns whether an ordinary write that adds this many bytes is certain to be rejected.
    package func refuses(growth: Int) -> Bool {
        guard evictor.mode != .spilling, growth - tombstoneBytes > room else { return false }
        return configuration.compression == .off || growth > capacity
            || !segments.states.contains { $0.awaitsCompression || $0.compression.hasSkipped }
    }

    /// Returns whether a write that `admits` has rejected may exceed the memory limit.
    ///
    /// A removal writes its new chunks before the old ones are deleted, and a transaction also
    /// writes a commit record. The reserve therefore covers twice the data of a small store. In a
    /// large store it covers an expiry time for every key. The bound is on the bytes in use, not on
    /// `room`, so that it also holds while eviction is behind.
    func reserveAdmits(_ size: Int, freeing old: Int, _ admission: WriteAdmission) -> Bool {
        guard admission != .ordinary, let reserve = memoryReserve else { return false }
        return usedBytes + size - old <= capacity + (admission == .repair ? reserve / 4 : reserve)
    }

    private var memoryReserve: Int? {
        configuration.memoryLimit.map { max(min(2 * capacity, 256 << 20), $0 / 4) }
    }

    /// The bytes that transactions may write in total. Overwriting a compressed value can free
    /// almost nothing, so their net growth is no bound. A quarter of the reserve stays unused.
    package var maxTransactionBytes: Int {
        guard savedBytes > 0, !canSpill, let reserve = memoryReserve else { return .max }
        return max(0, room + reserve / 4 * 3)
    }

    /// Whether a store with compressed values has used a quarter of its reserve.
    package var isOvercommitted: Bool {
        guard savedBytes > 0, let reserve = memoryReserve else { return false }
        return room + reserve / 4 < 0
    }

    /// Returns whether a write may use the log's reserved space. Repairs stop early enough to leave
    /// compaction the space that it needs.
    func mayUseLogReserve(_ admission: WriteAdmission) -> Bool {
        admission == .repair ? segmentLog?.isReserveLow == false : admission != .ordinary
    }

    /// Whether writes that add data are being rejected, or soon will be, for lack of memory or disk
    /// space.
    package var isShortOfSpace: Bool { isFull || segmentLog?.isOutOfSpace == true }

    /// The bytes used by live records and indexes.
    package var usedBytes: Int { liveBytes + indexBytes }
    /// `usedBytes`, and the bytes of the records that were spilled to disk.
    package var dataBytes: Int { usedBytes + (hasColdValues ? statistics.coldBytes : 0) }
    /// The bytes by which compression has reduced `dataBytes`.
    package var savedBytes: Int { dictionaries.statistics.savedBytes }
    /// The bytes that `s3fifo` would remove: all that were spilled, and those above its threshold.
    package var excessBytes: Int { dataBytes - min(usedBytes, evictionThresholds.soft) }
    /// The `usedBytes` at which eviction starts; nil if the store has no memory limit.
    package var evictionStart: Int? { maxUsedBytes == nil ? nil : evictionThresholds.soft }

    /// The limit of `usedBytes`; nil if the store has no memory limit.
    package var maxUsedBytes: Int? { configuration.memoryLimit == nil ? nil : capacity }

    /// Whether memory use is within 1/64 of capacity. Rejected writes are not a reliable sign of a
    /// full store: the owner that applies a write last never sees it if the other owners have
    /// already rejected it, yet that owner is just as full.
    package var isFull: Bool { lastingBytes >= capacity - capacity / 64 }

    /// The bytes that live records and indexes may use; `Int.max` without a memory limit.
    var capacity: Int { configuration.memoryLimit.map(Self.capacity(forLimit:)) ?? .max }

    /// The memory use at which eviction starts, and at which it becomes urgent. Spilling starts
    /// earlier: it loses nothing, and more dead space saves writes to disk.
    var evictionThresholds: (soft: Int, hard: Int) {
        guard let limit = configuration.memoryLimit else { return (.max, .max) }
        if evictor.mode == .spilling { return (limit / 32 * 22, limit / 32 * 23) }
        return (capacity - limit / 32, capacity - limit / 64)
    }

    /// Whether fewer than four segments fit below the memory limit, in which case compaction speeds
    /// up.
    package var isNearLimit: Bool {
        guard let limit = configuration.memoryLimit else { return false }
        return allocatedBytes + 4 * segments.maxSegmentSize > limit
    }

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
    package mutating func expire(budget: Int, now: GrepvineTime) -> Int {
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

    private mutating func expirePage(_ now: GrepvineTime) -> Int {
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

/// Coordination of evictions between the owners of a partition.
extension RecordStore {
    /// Sets the partitions that this node owns, those for which it decides evictions, and whether
    /// it must notify other owners of its decisions.
    package mutating func configureEviction(
        owned: [Partition], deciding: [Partition], notifiesOwners: Bool
    ) {
        evictor.history.setOwnedPartitions(owned)
        evictor.notifiesOwners = notifiesOwners
        if deciding.contains(where: { !evictor.isDecider[Int($0.number)] }) {
            (evictor.skippedSegments, evictor.urgentBytes) = ([:], 0)
        }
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

    /// Returns the records that a persistent store has evicted since the last call, in batches of
    /// `PeerEvictionNotice`s. They remain in their files, so a crash would otherwise restore them.
    package mutating func takeUnloggedEvictions() -> [[UInt8]] {
        exchange(&evictor.unloggedNotices, with: [])
    }

    package var hasUnloggedEvictions: Bool { !evictor.unloggedNotices.isEmpty }

    /// Repeats the evictions of one such batch after a restart, without counting them.
    package mutating func restoreEvictions(_ batch: [UInt8]) {
        let counts = evictor.counts
        defer { evictor.counts = counts }
        batch.withUnsafeBytes { bytes in
            var remaining = bytes
            while let (key, version, _, size) = PeerEvictionNotice.first(of: remaining) {
                let hash = hash(of: key, partition: Slot(of: key.bytes).partition)
                _ = evictRecord(of: key, hash, upTo: version)
                remaining = UnsafeRawBufferPointer(rebasing: remaining[size...])
            }
        }
    }

    /// Applies another owner's eviction of `version`, so that no owner keeps that version or an
    /// older one. A newer record or the tombstone of a delete stays. Returns whether a record was
    /// removed.
    package mutating func evictRecord(
        of key: UnsafeRawBufferPointer, _ hash: KeyHash, upTo version: GrepvineVersion
    ) -> Bool {
        let slot = index.slot(of: key, hash, segments.bases)
        let stored = slot.map { segments.bases.record(RecordAddress(slot: $0.pointee)) }
        if let stored, stored.version > version { return false }
        evictor.history.insert(EvictionHistory.keyID(of: key), hash.partition, version.clock)
        defer { if chunks > 0 { evictChunks(of: GrepvineKey(Array(key)), upTo: version) } }
        guard let slot, let stored, !stored.isDeleted else { return false }
        if let chunk = InternalKey.contains(key) ? InternalKey.parseChunk(Array(key)) : nil {
            chunkDirectory.changed.append(chunk.collection)
        } else {
            evictor.counts.byPeer += 1
        }
        removeEvicted(stored, in: slot, hash)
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
    /// Returns the next segment to scan for eviction: the oldest sealed one of the small queue if
    /// that queue holds over its share of the live bytes, otherwise of the main queue. Falls back
    /// to the other queue; nil if there is no candidate.
    fileprivate func nextToEvict(
        isSpilling: Bool, smallShare: Double, skipping skipped: [Int: UInt64]
    ) -> Int? {
        var (newBytes, skippedBytes) = (0, 0)
        var oldest: (new: Int?, main: Int?)
        for number in states.indices
        where states[number].holdsFullRecords && !states[number].isCold
            && !(isSpilling && states[number].queue == .unspillable)
        {
            let state = states[number]
            guard skipped[number] != state.serial else {
                skippedBytes += state.liveBytes
                continue
            }
            if state.isInSmallQueue { newBytes += state.liveBytes }
            guard !state.isOpen else { continue }
            if state.queue == .main {
                if isEarlier(number, oldest.main) { oldest.main = number }
            } else if isEarlier(number, oldest.new) {
                oldest.new = number
            }
        }
        let hasTooManyNew =
            Double(newBytes) > smallShare * Double(usedBytes - deadBytes - skippedBytes)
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

/// Eviction under `volatile-s3fifo` (docs/design/deletion.md). An evicted value becomes a tombstone
/// with the very next version, so it loses against every other change of the key. Its expiry is the
/// time of the eviction, so only a later round of tombstone GC can purge it.
extension RecordStore {
    /// The time after which evictions are dated. It must not be before the limit of any round of
    /// tombstone GC that this replica has joined.
    package var evictionTime: GrepvineTime {
        get { evictor.time }
        set { evictor.time = newValue }
    }

    private mutating func replaceByTombstone(
        _ record: RecordView, in slot: UnsafeMutablePointer<UInt64>, _ hash: KeyHash
    ) {
        guard let version = record.version.afterEviction else { return }
        let time = evictor.time + .milliseconds(1)
        let source = RecordWriter.Source(
            key: record.key, version: version, kind: .tombstone, expiry: time, contentType: .bytes,
            partition: record.partition, value: UnsafeRawBufferPointer(start: nil, count: 0))
        guard let address = segments.append(source.size, mayUseReserve: true)
        else { return }
        evictor.counts.unread += 1
        evictor.queueNotice(record.key, version, expiry: time)
        if keyChanges.isActive { keyChanges.record(source, hash, replacing: record, isCopy: false) }
        write(source, hash, at: address, replacing: record, in: slot)
    }
}

/// Eviction of chunked collections (docs/design/data-types.md). A collection is evicted as a whole:
/// its root, the record under its own key, decides when, and its chunks go with it.
extension RecordStore {
    /// Evicts a chunked collection and notifies the other owners. Does nothing if the key holds no
    /// chunked collection.
    package mutating func evictCollection(_ collection: GrepvineKey) {
        guard let root = find(collection), !root.isTombstone, root.contentType.isChunked else {
            return
        }
        let version = root.version
        evictor.counts.unread += 1
        evictor.queueNotice(root.key, version)
        evict(collection)
        evictChunks(of: collection, upTo: version)
    }

    /// Evicts the chunks that a root of this version can list. Newer chunks belong to a write that
    /// is still in flight.
    private mutating func evictChunks(of collection: GrepvineKey, upTo version: GrepvineVersion) {
        let names = chunkNames(of: collection).sorted { $0.lexicographicallyPrecedes($1) }
        for name in names {
            let chunk = InternalKey.chunk(name, of: collection)
            if let stored = find(chunk), stored.version <= version { evict(chunk) }
        }
    }

    /// Whether the eviction history has an entry for this very key.
    package func wasEvicted(_ key: GrepvineKey) -> Bool {
        guard hasEvicted else { return false }
        let id = key.bytes.withUnsafeBytes(EvictionHistory.keyID(of:))
        return evictor.history.exactTimestamp(id, Partition(of: key)).rawValue > 0
    }

    private mutating func evict(_ key: GrepvineKey) {
        key.bytes.withUnsafeBytes { bytes in
            let hash = hash(of: bytes, partition: Partition(of: key))
            guard let slot = index.slot(of: bytes, hash, segments.bases) else { return }
            let address = RecordAddress(slot: slot.pointee)
            evictRecord(segments.bases.record(address), in: slot, hash)
        }
    }
}

/// The policy for values that were not read recently, when a store nears its memory limit.
package enum EvictionMode: Sendable {
    case evicting
    /// Values leave memory but remain readable from the log.
    case spilling
    /// Values stay in memory, and writes are rejected at the limit.
    case paused
}

/// Suspension of eviction, which removes a value from all owners and so needs their consent.
extension RecordStore {
    package var evictionMode: EvictionMode { evictor.mode }

    /// Switches eviction on or off. A persistent store that does not evict spills values to disk.
    /// Eviction begins only with a call of `setEvictionMode`.
    package mutating func setEvictionPolicy(evicts: Bool, onlyExpiring: Bool = false) {
        guard configuration.memoryLimit != nil,
            evicts != configuration.evicts || onlyExpiring != configuration.evictsOnlyExpiring
        else { return }
        configuration.evictsOnlyExpiring = onlyExpiring
        (evictor.skippedSegments, compactor.loadsColdSegments) = ([:], false)
        (configuration.evicts, configuration.spills) = (evicts, !evicts && segmentLog != nil)
        if evicts, !onlyExpiring { evictor.history.allocate() }
        // A partly spilled segment must be finished, which `setEvictionMode` does.
        guard evictor.mode != .spilling else { return }
        (evictor.mode, evictor.victim) = (configuration.spills ? .spilling : .paused, 0)
    }

    /// Changes the mode of a store that is configured to evict. The mode stays unchanged while a
    /// partly spilled segment cannot be finished, so call this periodically.
    package mutating func setEvictionMode(_ mode: EvictionMode) {
        guard configuration.evicts, mode != evictor.mode else { return }
        precondition(mode != .spilling || segmentLog != nil, "spilling requires a log")
        while evictor.mode == .spilling, evictionVictim != 0 {
            guard spillGroup(force: false) != nil else { return }
        }
        (evictor.mode, evictor.victim) = (mode, 0)
        evictor.skippedSegments = [:]
        reclaimSpilledValues()
    }

    /// Under `s3fifo`, lets compaction load the values that are only on disk, because the eviction
    /// scan never visits them. If the data exceeds the memory limit, they are evicted instead.
    package mutating func reclaimSpilledValues() {
        compactor.loadsColdSegments = false
        guard isEvicting, hasColdValues, !configuration.evictsOnlyExpiring,
            let limit = configuration.memoryLimit
        else { return }
        let stubBytes = segments.states.reduce(0) { $0 + ($1.queue == .stubs ? $1.liveBytes : 0) }
        compactor.loadsColdSegments = dataBytes - stubBytes <= limit
        guard !compactor.loadsColdSegments else { return }
        for partition in Partition.all { evictSpilledValues(in: partition) }
    }

    private mutating func evictSpilledValues(in partition: Partition) {
        var spilled: [(key: [UInt8], version: GrepvineVersion)] = []
        index.forEachSlot(in: partition) { slot in
            let record = segments.bases.record(RecordAddress(slot: slot.pointee))
            guard record.isStub, !record.isTombstone, !record.contentType.isChunk,
                !record.contentType.isPinned
            else { return }
            spilled.append((Array(record.key), record.version))
        }
        for (key, version) in spilled {
            key.withUnsafeBytes { key in
                let keyHash = hash(of: key, partition: partition)
                _ = evictRecord(of: key, keyHash, upTo: version)
            }
        }
    }
}

/// The state of the incremental scan for expired values.
struct ExpiryScan {
    /// The lowest hash covered by the next index page to scan.
    var cursor: UInt64 = 0
    var expired: UInt64 = 0
    /// The last time at which eviction found no expired value.
    var idleAt: GrepvineTime?
    /// The bytes written to the store since the last call to `expiryBudget`.
    var appended = 0

    mutating func reset() { cursor = 0 }

    var partition: Int { Int(cursor >> 54) }

    /// Whether the scan is partway through a partition, whose `earliestExpiry` is then only partly
    /// recomputed.
    var isMidPartition: Bool { cursor & (1 << 54 - 1) != 0 }
}
