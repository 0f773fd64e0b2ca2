import GrepvineDistCore

/// Eviction under memory pressure (rule E1, docs/design/deletion.md).
///
/// The evictor scans segments in the order of S3-FIFO, and frees the records that have not been
/// read. In a store that spills, it only chooses the segments that leave memory.
///
/// Any version would be accepted for an absent key, even one older than the evicted value. The
/// `history` therefore keeps the timestamp of each evicted record. The store rejects writes up to
/// that timestamp, and reports it to readers.
///
/// After a crash the files can exceed the memory limit, and a restart leaves the oldest on disk.
/// They hold the most popular keys, so compaction loads them in the background, and their values
/// are evicted only if the data no longer fits.
final class Evictor {
    private var scan: EvictionScanState
    private var ghosts = GhostQueue()
    /// The partitions whose records have yet to be marked as read.
    private var unmarked = PartitionSet()
    private(set) var counts = EvictionCounts()
    var history: EvictionHistory
    var notices = EvictionNotices()
    /// The time after which the evictions of `volatile-s3fifo` are dated.
    var time = GrepvineTime(milliseconds: 0)
    /// The bytes of read values that the scan may pass without lowering their frequency; nil unless
    /// partitions are moving to the store. Each evicted byte adds `sparedPerEvictedByte`.
    var sparableBytes: Int?

    /// The size in bytes up to which the value of an atomic command may be a lock or a counter.
    /// Larger ones are usually ordinary values, which some libraries write with `NX`.
    private static let maxLockSize = 128
    /// Bounds the work of a scan that lowers no frequency.
    private static let sparedPerEvictedByte = 4
    /// The number of records that one call marks as read, in about half a millisecond.
    private static let marksPerSlice = 64 << 10
    /// The recent writes above which LZ4 HC would need over 2 % of a core.
    private static let fastWriteBytes = 4 << 20

    init(_ configuration: StoreConfiguration) {
        scan = EvictionScanState(configuration)
        let entries = configuration.evictionHistorySize.map { $0 * Partition.count }
        history = EvictionHistory(
            capacity: entries ?? (configuration.memoryLimit ?? 1 << 29) / 1024,
            preallocate: configuration.evicts && !configuration.evictsOnlyExpiring)
    }

    var mode: EvictionMode { scan.mode }
    var pressure: MemoryPressure {
        @inline(__always) get {
            // Without an overflow check, the compiler drops the sum for callers that ignore it.
            MemoryPressure(
                evictionMode: mode, evictionTableBytes: history.bytes &+ ghosts.bytes,
                orphanedBytes: orphanedBytes)
        }
    }
    /// The offset in the victim of the next record to scan.
    var position: Int { scan.position }
    /// The bytes still to evict for another owner.
    var requestedBytes: Int { scan.requestedBytes }
    /// The bytes of the chunks that await deletion, because `volatile-s3fifo` evicted their root.
    var orphanedBytes: Int { scan.orphanedBytes }
    /// Whether clients write so much that compression must be fast.
    var isWrittenFast: Bool { scan.recentBytes > Self.fastWriteBytes }

    /// Whether new values stay for a while: the store turns over slowly, or keys that return have
    /// enlarged the small queue.
    func keepsNewValues(capacity: Int) -> Bool {
        scan.recentlyEvictedBytes < capacity / 2 || ghosts.smallQueueShare > 0.25
    }

    /// Returns the number of the segment being scanned; 0 if there is none or it has been freed.
    @inline(__always)
    func victim(in segments: borrowing SegmentTable) -> Int { scan.victim(in: segments) }

    /// Whether this node makes the eviction decisions for the key's partition.
    func decides(_ hash: KeyHash) -> Bool { scan.decides(hash) }

    func decide(for partitions: [Partition]) { scan.decide(for: partitions) }

    func isGhost(_ hash: KeyHash) -> Bool { ghosts.contains(hash) }

    /// Evicts about this many bytes soon, for another owner.
    func request(_ bytes: Int) { scan.request(bytes) }

    /// Ages the estimates. Call about ten times per second.
    func tick() { scan.tick() }

    /// Changes the mode, and abandons the scan. A partly spilled segment must be finished first.
    func setMode(_ newMode: EvictionMode) { scan.setMode(newMode) }

    // MARK: Making room

    func needsRoom(for size: Int, in table: borrowing RecordTable) -> Bool {
        let pressure = pressure
        let threshold = table.evictionThresholds(under: pressure).soft
        return table.lastingBytes(under: pressure) + size > threshold || requestedBytes > 0
    }

    func isUrgent(for size: Int, in table: borrowing RecordTable) -> Bool {
        let pressure = pressure
        let threshold = table.evictionThresholds(under: pressure).hard
        return table.lastingBytes(under: pressure) + size > threshold
    }

    /// Counts an incoming record. Returns the work that is now due: the bytes to scan, and the bytes
    /// after whose eviction the scan may stop.
    func charge(_ size: Int, in table: borrowing RecordTable) -> (budget: Int, share: Int)? {
        let isEvicting = table.isEvicting(under: pressure)
        if isEvicting { capFrequencies(writing: size, in: table) }
        guard needsRoom(for: size, in: table) else {
            scan.didFindRoom()
            return nil
        }
        let isUrgent = isUrgent(for: size, in: table)
        guard let debt = scan.charge(size, isUrgent: isUrgent) else { return nil }
        let isPaced = isEvicting && !isUrgent && requestedBytes == 0
        return (debt, isPaced ? EvictionScanState.share(forDebt: debt) : .max)
    }

    /// Lowers the highest frequency by one shortly before the store is full. No scan has aged the
    /// frequencies yet, so the first one could not tell a popular key from one that once was.
    private func capFrequencies(writing size: Int, in table: borrowing RecordTable) {
        let due = scan.partitionsToCap(
            writing: size, usedBytes: table.lastingBytes(under: pressure),
            threshold: table.evictionThresholds(under: pressure).soft)
        for number in due {
            table.index.forEachSlot(in: Partition(number: UInt16(number))) {
                if $0.frequency == 3 { $0.frequency = 2 }
            }
        }
    }

    /// Returns the room to make for the writes of the next tick, so that they need not evict.
    func headroom(in table: borrowing RecordTable) -> Int {
        table.isEvicting(under: pressure) ? min(scan.bytesPerTick, table.capacity / 64) : 0
    }

    func resume(at offset: Int) { scan.resume(at: offset) }

    /// Follows the spilling of the victim's records up to `end`, and releases its memory after the
    /// last one. Returns the bytes scanned; nil if the memory cannot be released now.
    func didSpill(upTo end: Int, in table: inout RecordTable) -> Int? {
        let victim = victim(in: table.segments)
        let start = scan.position
        scan.resume(at: end)
        guard victim != 0, end >= table.segments.states[victim].tail else { return end - start }
        costlyInvariant(
            end == start || !table.isIndexed(segment: victim), rule: "D3",
            "the index holds only stubs for segment \(victim), which is leaving memory")
        guard table.spill(segment: victim) else { return nil }
        scan.endScan()
        return max(1, end - start)
    }

    /// Starts on the next segment, and returns its number; nil if there is no candidate.
    func chooseVictim(in table: borrowing RecordTable) -> Int? {
        // `volatile-s3fifo` would scan all segments in vain if no client's key expires.
        if table.configuration.evictsOnlyExpiring, mode != .spilling,
            table.counters.totals.expiring <= table.expiringInternalKeys
        {
            return nil
        }
        return scan.beginScan(in: table.segments, smallShare: ghosts.smallQueueShare)
    }

    /// Examines the next few records of the victim, and evicts the eligible ones. Returns the bytes
    /// scanned, and whether the rest of the victim has moved to the back of the main queue.
    func evictGroup(isUrgent: Bool, in table: inout RecordTable) -> (
        scanned: Int, hasPromoted: Bool
    ) {
        let victim = victim(in: table.segments)
        let start = scan.position
        var group = table.group(in: victim, from: start)
        scan.resume(at: group.end)
        var hasCandidate = false
        for number in 0..<group.count {
            let (address, hash) = group[number]
            if examine(address, hash, isUrgent: isUrgent, in: &table) { hasCandidate = true }
        }
        if hasCandidate { scan.didFindCandidate(in: victim) }
        let isFinished =
            scan.victim(in: table.segments) != 0 && group.end >= table.segments.states[victim].tail
        if isFinished {
            table.moveToMainQueue(segment: victim)
            scan.endScan()
        }
        scan.didScan(group.end - start, isUrgent: isUrgent)
        return (group.end - start, isFinished)
    }

    /// Evicts a record of the victim, or lowers its frequency. Returns whether the record is a
    /// candidate for eviction at all.
    private func examine(
        _ address: RecordAddress, _ hash: KeyHash, isUrgent: Bool, in table: inout RecordTable
    ) -> Bool {
        guard let slot = table.index.slot(at: address, hash), decides(hash) else { return false }
        let record = table.segments.bases.record(address)
        if record.contentType.isChunk, !record.isTombstone {
            return examine(chunk: record, in: &table)
        }
        guard policyMayTake(record, in: table) else { return false }
        if slot.frequency == 0 || record.isExpired(at: table.now) {
            let earned = Self.sparedPerEvictedByte * record.footprint
            sparableBytes = sparableBytes.map { min($0, table.capacity - earned) + earned }
            evictAndNotify(record, slot, hash, in: &table)
            return true
        }
        if let sparable = sparableBytes, sparable >= record.footprint {
            sparableBytes = sparable - record.footprint
            return true
        }
        if table.isInMainQueue(slot) || !isUrgent { age(record, slot, in: table) }
        return true
    }

    /// Lowers the frequency of a read value that stays in the main queue or moves there.
    ///
    /// A scan that is ahead of the reads keeps the order of the frequencies. If it levelled them, it
    /// would next evict the oldest values, which include the most popular.
    func age(
        _ record: RecordView, _ slot: UnsafeMutablePointer<UInt64>, in table: borrowing RecordTable
    ) {
        let isAhead = scan.isAheadOfReads(liveBytes: table.liveBytes)
        if table.isInMainQueue(slot) {
            slot.frequency = isAhead ? slot.frequency - 1 : slot.frequency / 2
        } else if !isAhead {
            slot.frequency = 1
        }
        scan.didSpare(record.footprint, liveBytes: table.liveBytes)
    }

    /// A chunk goes with its root. But a root that is rewritten all the time is never scanned, so if
    /// the scan finds nothing else, such a collection is what fills the memory.
    private func examine(chunk record: RecordView, in table: inout RecordTable) -> Bool {
        guard !table.configuration.evictsOnlyExpiring else { return false }
        if scan.isStuck(liveBytes: table.liveBytes),
            let chunk = InternalKey.parseChunk(Array(record.key))
        {
            evictCollection(chunk.collection, in: &table)
        }
        return true
    }

    /// The tombstone of a delete is never evicted: it must stay until all owners have it. Neither
    /// is a commit record or a system record, which no client could write again.
    private func policyMayTake(_ record: RecordView, in table: borrowing RecordTable) -> Bool {
        if table.configuration.evictsOnlyExpiring {
            return record.isExpiring && !record.contentType.isPinned && !record.contentType.isChunk
                && !record.isExpired(at: time + .milliseconds(1))
        }
        // No floor covers a system record, so even an expired one must stay to hide older versions.
        if InternalKey.contains(record.key), InternalKey.isSystemRecord(Array(record.key)) {
            return false
        }
        return record.isExpired(at: table.now)
            || !record.isTombstone && !record.contentType.isPinned
    }

    // MARK: Evicting a record

    /// Evicts a record by this store's own decision, and notifies the other owners.
    private func evictAndNotify(
        _ record: RecordView, _ slot: UnsafeMutablePointer<UInt64>, _ hash: KeyHash,
        in table: inout RecordTable
    ) {
        guard !table.configuration.evictsOnlyExpiring else {
            return replaceByTombstone(record, slot, hash, in: &table)
        }
        if record.isExpired(at: table.now) {
            counts.expired += 1
        } else {
            counts.unread += 1
        }
        let version = record.version
        notices.queueForOwners(record.key, version)
        let collection = record.contentType.isChunked ? GrepvineKey(Array(record.key)) : nil
        history.insert(EvictionHistory.keyID(of: record.key), hash.partition, record.clock)
        remove(record, slot, hash, from: &table)
        if let collection { evictChunks(of: collection, upTo: version, in: &table) }
    }

    /// Evicts a value under `volatile-s3fifo`. It becomes a tombstone with the very next version, so
    /// it loses against every other change of the key. Its expiry is the time of the eviction, so
    /// only a later round of tombstone GC can purge it.
    private func replaceByTombstone(
        _ record: RecordView, _ slot: UnsafeMutablePointer<UInt64>, _ hash: KeyHash,
        in table: inout RecordTable
    ) {
        guard let version = record.version.afterEviction else { return }
        let evictedAt = time + .milliseconds(1)
        let source = RecordWriter.Source(
            key: record.key, version: version, kind: .tombstone, expiry: evictedAt,
            contentType: .bytes, partition: record.partition,
            value: UnsafeRawBufferPointer(start: nil, count: 0))
        guard let address = table.allocate(source.size, mayUseReserve: true) else { return }
        counts.unread += 1
        notices.queueForOwners(record.key, version, expiry: evictedAt)
        table.write(
            source, hash, at: address, replacing: record, isCopy: false,
            hasEvicted: !history.isEmpty)
        if table.configuration.evicts { willReplace(record, slot, with: source, hash, in: table) }
        table.supersede(record, in: slot, by: address)
    }

    /// Applies another owner's eviction of `version`. Returns whether a record was removed.
    func follow(
        evictionOf key: UnsafeRawBufferPointer, _ hash: KeyHash, upTo version: GrepvineVersion,
        in table: inout RecordTable
    ) -> Bool {
        let slot = table.slot(of: key, hash)
        let stored = slot.map { table.record(in: $0) }
        // The key has been written again since.
        if let stored, stored.version > version { return false }
        history.insert(EvictionHistory.keyID(of: key), hash.partition, version.clock)
        defer {
            if table.collections.chunkCount > 0 {
                evictChunks(of: GrepvineKey(Array(key)), upTo: version, in: &table)
            }
        }
        guard let slot, let stored, !stored.isDeleted else { return false }
        if let chunk = InternalKey.contains(key) ? InternalKey.parseChunk(Array(key)) : nil {
            table.markCollectionChanged(chunk.collection)
        } else {
            counts.byPeer += 1
        }
        remove(stored, slot, hash, from: &table)
        return true
    }

    /// Repeats a batch of logged `PeerEvictionNotice`s after a restart, without counting them.
    func replay(_ batch: [UInt8], in table: inout RecordTable) {
        let before = counts
        defer { counts = before }
        batch.withUnsafeBytes { bytes in
            var remaining = bytes
            while let (key, version, _, size) = PeerEvictionNotice.first(of: remaining) {
                let hash = table.index.hash(of: key, Slot(of: key.bytes).partition)
                _ = follow(evictionOf: key, hash, upTo: version, in: &table)
                remaining = UnsafeRawBufferPointer(rebasing: remaining[size...])
            }
        }
    }

    /// Evicts a chunked collection as a whole, and notifies the other owners
    /// (docs/design/data-types.md). Does nothing if the key holds no such collection.
    func evictCollection(_ collection: GrepvineKey, in table: inout RecordTable) {
        guard let root = table.find(collection), !root.isTombstone, root.contentType.isChunked
        else {
            return
        }
        let version = root.version
        counts.unread += 1
        notices.queueForOwners(root.key, version)
        evict(collection, in: &table)
        evictChunks(of: collection, upTo: version, in: &table)
    }

    /// Evicts whatever record the key has, and notifies nobody.
    func evict(_ key: GrepvineKey, in table: inout RecordTable) {
        let hash = table.hash(of: key)
        guard let slot = key.bytes.withUnsafeBytes({ table.slot(of: $0, hash) }) else { return }
        let record = table.record(in: slot)
        history.insert(EvictionHistory.keyID(of: record.key), hash.partition, record.clock)
        remove(record, slot, hash, from: &table)
    }

    /// Evicts the chunks that a root of this version can list. Newer chunks belong to a write that
    /// is still in flight.
    private func evictChunks(
        of collection: GrepvineKey, upTo version: GrepvineVersion, in table: inout RecordTable
    ) {
        let names = table.chunkNames(of: collection).sorted { $0.lexicographicallyPrecedes($1) }
        for name in names {
            let chunk = InternalKey.chunk(name, of: collection)
            if let stored = table.find(chunk), stored.version <= version {
                evict(chunk, in: &table)
            }
        }
    }

    private func remove(
        _ record: RecordView, _ slot: UnsafeMutablePointer<UInt64>, _ hash: KeyHash,
        from table: inout RecordTable
    ) {
        costlyInvariant(
            record.clock
                <= history.limit(of: EvictionHistory.keyID(of: record.key), hash.partition),
            rule: "E1", "the history covers the evicted version \(record.version)")
        if table.segments.isPersistent { notices.queueForLog(record.key, record.version) }
        willEvict(record, slot, hash, in: table)
        table.remove(slot, hash)
    }

    /// Accounts for an eviction under either policy, whichever owner has decided it.
    private func willEvict(
        _ record: RecordView, _ slot: UnsafeMutablePointer<UInt64>, _ hash: KeyHash,
        in table: borrowing RecordTable
    ) {
        scan.willEvict(record.footprint)
        guard record.isLive(at: table.now), !record.contentType.isChunk else { return }
        let isInMain = table.isInMainQueue(slot)
        if isInMain { scan.willEvictFromMain(record.footprint, liveBytes: table.liveBytes) }
        ghosts.insert(hash, fromMain: isInMain, storedKeys: table.liveKeys)
    }

    // MARK: Writes and reads

    /// Counts a client's write to a store that is half full.
    func willWrite(_ bytes: Int) { scan.willWrite(bytes) }

    /// Notes that a value was overwritten in place, so that its segment has a candidate again.
    func didOverwriteValue(in segment: Int) { scan.didFindCandidate(in: segment) }

    /// Returns whether a key that is getting a value skips the small queue: it comes from the ghost
    /// queue, or may be a lock or a counter, which clients use without reading it.
    func startsAsRead(_ source: RecordWriter.Source, _ hash: KeyHash, storedKeys: Int) -> Bool {
        ghosts.readmit(hash, storedKeys: storedKeys)
            || source.version.isReadModifyWrite && source.value.count <= Self.maxLockSize
    }

    /// Accounts for a new version of a key, which is appended to the small queue. A key of the main
    /// queue or the ghost queue is marked, so that it moves on to the main queue.
    func willReplace(
        _ stored: RecordView, _ slot: UnsafeMutablePointer<UInt64>,
        with source: RecordWriter.Source,
        _ hash: KeyHash, in table: borrowing RecordTable
    ) {
        if source.kind == .value {
            let isRead =
                stored.isTombstone
                ? startsAsRead(source, hash, storedKeys: table.liveKeys) : table.isInMainQueue(slot)
            if isRead { slot.markAsRead() }
        } else if stored.contentType.isChunk {
            scan.countOrphans(-stored.footprint)
        } else if source.version == stored.version.afterEviction {
            willEvict(stored, slot, hash, in: table)
            guard stored.contentType.isChunked else { return }
            let collection = GrepvineKey(Array(stored.key))
            for name in table.chunkNames(of: collection) {
                scan.countOrphans(
                    table.find(InternalKey.chunk(name, of: collection))?.footprint ?? 0)
            }
        }
    }

    /// Lets the records of these partitions survive the next scan, once `continueMarking` has
    /// reached them.
    func markAsRead(in partitions: PartitionSet) { unmarked.formUnion(partitions) }

    /// Returns whether another call is needed.
    func continueMarking(in table: borrowing RecordTable) -> Bool {
        var marked = 0
        while marked < Self.marksPerSlice, let partition = unmarked.popFirst() {
            table.index.forEachSlot(in: partition) { $0.markAsRead() }
            marked += table.keys(in: partition)
        }
        return !unmarked.isEmpty
    }
}
