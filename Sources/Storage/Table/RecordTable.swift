import GrepvineDistCore

/// The lower layer of a `RecordStore`: records in log segments, the key index that locates them, and
/// their counters (docs/design/storage.md).
///
/// The table knows no component, and chooses nothing to free. Only the methods in this file change the
/// segments, the counters and the set of indexed keys, and they keep the three consistent.
///
/// `@unchecked Sendable`: the table is the sole owner of its memory and is noncopyable.
struct RecordTable: ~Copyable, @unchecked Sendable {
    private(set) var configuration: StoreConfiguration
    private(set) var index: KeyIndex
    private(set) var segments: SegmentTable
    private(set) var counters = RecordCounters()
    private(set) var dictionaries = DictionaryTable()
    let successors = DictionarySuccessors()
    let decompressor = RecordDecompressor()
    private var expiryScan = ExpiryScan()
    private var versionHistory = SupersededVersions()
    /// The keys of the stored commit records and their parts.
    private(set) var commitRecords: Set<GrepvineKey> = []
    private(set) var collections = CollectionRegistry()
    /// The bytes of the records that have been moved since startup.
    private(set) var copiedBytes: UInt64 = 0

    /// The latest wall-clock time passed to the store, used to detect expired values.
    var now = GrepvineTime(milliseconds: .min)
    /// The table only appends to this buffer.
    var keyChanges = KeyChangeBuffer()
    /// The part of the memory limit that is left to the rest of the process.
    var yieldedBytes = 0
    var indexReservation: SearchIndexReservation

    init(configuration: StoreConfiguration) {
        self.configuration = configuration
        index = KeyIndex(configuration)
        indexReservation = SearchIndexReservation(isComplete: !configuration.evicts)
        segments = SegmentTable(
            maxSegmentSize: configuration.effectiveSegmentSize,
            firstSegmentSize: configuration.firstSegmentSize)
    }

    @inline(__always)
    func hash(of record: RecordView) -> KeyHash { index.hash(of: record) }

    @inline(__always)
    func hash(of key: GrepvineKey) -> KeyHash {
        key.bytes.withUnsafeBytes { index.hash(of: $0, Partition(of: key)) }
    }

    @inline(__always)
    func slot(of key: UnsafeRawBufferPointer, _ hash: KeyHash) -> UnsafeMutablePointer<UInt64>? {
        index.slot(of: key, hash, segments.bases)
    }

    @inline(__always)
    func record(in slot: UnsafeMutablePointer<UInt64>) -> RecordView {
        segments.bases.record(RecordAddress(slot: slot.pointee))
    }

    @inline(__always)
    func slot(ofLiveRecordAt address: RecordAddress, _ hash: KeyHash)
        -> UnsafeMutablePointer<UInt64>
    {
        guard let slot = index.slot(at: address, hash) else {
            invariantFailure("the key index points at the live record at \(address)")
        }
        return slot
    }

    /// Returns the newest record of a key, even if it is a tombstone or has expired.
    @inline(__always)
    func find(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> RecordView? {
        guard let slot = index.slot(of: key, hash, segments.bases) else { return nil }
        return segments.bases.record(RecordAddress(slot: slot.pointee))
    }

    @inline(__always)
    func find(_ key: GrepvineKey) -> RecordView? {
        key.bytes.withUnsafeBytes { find($0, index.hash(of: $0, Partition(of: key))) }
    }

    /// Visits every record of a partition in no particular order, in one scan of the partition's
    /// index.
    @inline(__always)
    func forEachRecord(in partition: Partition, _ visit: (RecordView) -> Void) {
        index.forEachSlot(in: partition, prefetchingFrom: segments.bases) {
            visit(segments.bases.record(RecordAddress(slot: $0.pointee)))
        }
    }

    /// The record's part of its partition's digest.
    func fingerprint(of record: RecordView) -> (low: UInt64, high: UInt64) {
        PartitionDigest.fingerprint(
            key: record.key.bytes, version: record.version, secret: counters.digestSecret)
    }

    /// Returns the number of keys in a partition, including tombstones.
    func keys(in partition: Partition) -> Int {
        let state = counters[partition]
        return state.values + state.tombstones
    }

    var liveKeys: Int { counters.totals.liveKeys }
    var expiringInternalKeys: Int { counters.totals.expiringInternalValues - counters.tags }
    var hasColdValues: Bool { segments.totals.coldBytes > 0 }

    /// The names of a collection's stored chunks.
    func chunkNames(of collection: GrepvineKey) -> Set<[UInt8]> {
        collections.chunkNames[collection] ?? []
    }

    func isInMainQueue(_ slot: UnsafeMutablePointer<UInt64>) -> Bool {
        segments.states[RecordAddress(slot: slot.pointee).segment].queue == .main
    }

    /// Returns whether the key index points into a segment.
    func isIndexed(segment number: Int) -> Bool {
        var offset = 0
        while offset < segments.states[number].tail {
            var group = group(in: number, from: offset)
            offset = group.end
            for position in 0..<group.count {
                let (address, hash) = group[position]
                if index.slot(at: address, hash) != nil { return true }
            }
        }
        return false
    }

    mutating func setEvictionPolicy(evicts: Bool, onlyExpiring: Bool) {
        configuration.evictsOnlyExpiring = onlyExpiring
        configuration.evicts = evicts
        configuration.spills = !evicts && segments.segmentLog != nil
    }

    mutating func keepDigestHistory(_ isKept: Bool) {
        if isKept { counters.history.start() } else { counters.history = DigestHistory() }
    }

    /// Changes the key of the digests, and computes them again.
    mutating func setDigestSecret(_ secret: SipHash.Key) {
        guard secret != counters.digestSecret else { return }
        var digests = Partition.all.map { _ in PartitionDigest.empty }
        for partition in Partition.all where keys(in: partition) > 0 {
            forEachRecord(in: partition) {
                digests[Int(partition.number)].add(
                    key: $0.key.bytes, version: $0.version, secret: secret)
            }
        }
        counters.setDigests(digests, secret: secret)
    }

    mutating func markCollectionChanged(_ collection: GrepvineKey) {
        collections.markChanged(collection)
    }

    mutating func takeChangedCollections() -> [GrepvineKey] { collections.takeChanged() }
}

/// The steps of a write. The caller has checked that the record is newer than the stored one.
extension RecordTable {
    /// The maximum size of a batch's records in bytes, chosen to fit into the largest segment.
    static let maxBatchSize = 127 << 20

    /// Allocates space for a new record; nil if memory or log space is exhausted.
    @inline(__always)
    mutating func allocate(_ size: Int, mayUseReserve: Bool = false) -> RecordAddress? {
        segments.append(size, mayUseReserve: mayUseReserve)
    }

    /// Allocates space for `size` bytes of records. In a persistent store a `LogMarker` precedes
    /// them.
    mutating func allocateBatch(of size: Int, mayUseReserve: Bool) -> RecordAddress? {
        guard segments.segmentLog != nil else { return segments.append(size) }
        return LogMarker.batch(size: size).record.withSource { header in
            guard let address = segments.append(header.size + size, mayUseReserve: mayUseReserve)
            else { return nil }
            RecordWriter.write(header, at: segments.bases.pointer(address))
            segments.markDead(address, header.size)
            return RecordAddress(segment: address.segment, offset: address.offset + header.size)
        }
    }

    /// Writes a record to space that was allocated for it, and counts it. The caller must then index
    /// it, with `supersede` if the key has a record and otherwise with `insert`.
    ///
    /// - Parameter hasEvicted: Whether eviction may have taken chunks of a collection.
    @inline(__always)
    mutating func write(
        _ source: RecordWriter.Source, _ hash: KeyHash, at address: RecordAddress,
        replacing stored: RecordView?, isCopy: Bool, hasEvicted: Bool
    ) {
        if keyChanges.isActive {
            keyChanges.record(source, hash, replacing: stored, isCopy: isCopy)
        }
        RecordWriter.write(source, at: segments.bases.pointer(address))
        segments.didWrite(at: address)
        addToCounters(source, replacing: stored, hasEvicted: hasEvicted)
    }

    /// Makes the record that was just written the successor of a key's stored record.
    @inline(__always)
    mutating func supersede(
        _ stored: RecordView, in slot: UnsafeMutablePointer<UInt64>, by address: RecordAddress
    ) {
        versionHistory.insert(versionOf: stored)
        replace(slot, stored, by: address)
    }

    /// Adds the key of the record that was just written to the index.
    @inline(__always)
    mutating func insert(_ hash: KeyHash, at address: RecordAddress) {
        index.insert(hash, address, segments.bases)
    }

    /// Returns whether it is safe to overwrite the stored record in place. If so, the caller must
    /// call `overwrite`.
    @inline(__always)
    mutating func canOverwrite(
        _ slot: UnsafeMutablePointer<UInt64>, _ stored: RecordView,
        with source: RecordWriter.Source, _ size: Int
    ) -> Bool {
        stored.size == size && !stored.isStub && !stored.containsStart(source.value)
            && !stored.containsStart(source.key)
            && segments.prepareOverwrite(RecordAddress(slot: slot.pointee), size)
    }

    /// Writes a record over its predecessor of exactly the same size, which leaves no dead bytes.
    @inline(__always)
    mutating func overwrite(
        _ slot: UnsafeMutablePointer<UInt64>, _ stored: RecordView,
        with source: RecordWriter.Source, hasEvicted: Bool
    ) {
        let address = RecordAddress(slot: slot.pointee)
        versionHistory.insert(versionOf: stored)
        addToCounters(source, replacing: stored, hasEvicted: hasEvicted)
        RecordWriter.write(source, at: segments.bases.pointer(address))
        segments.didWrite(at: address)
    }

    /// Points a slot at the key's new record and marks the old record dead.
    private mutating func replace(
        _ slot: UnsafeMutablePointer<UInt64>, _ record: RecordView, by address: RecordAddress
    ) {
        let old = RecordAddress(slot: slot.pointee)
        KeyIndex.move(slot, to: address)
        retire(record, at: old)
    }

    /// Updates the partition digest and counters for a new record, in O(1).
    private mutating func addToCounters(
        _ source: RecordWriter.Source, replacing stored: RecordView?, hasEvicted: Bool
    ) {
        costlyInvariant(
            stored.map {
                $0.version < source.version
                    || $0.version == source.version && source.isLaterEviction(than: $0)
            } ?? true,
            rule: "V2", "version \(source.version) replaces only a lower one")
        counters.addToDigest(source, replacing: stored)
        if let stored {
            if source.hasSameCounters(stored) { return }
            removeFromCounters(stored, Int(source.partition.number))
        }
        counters.add(source)
        guard source.kind != .tombstone else { return }
        if source.contentType.isCollection || source.contentType.isChunk {
            collections.add(
                source.key, source.contentType, replacing: stored, hasEvicted: hasEvicted)
        }
        if source.contentType == .commit { commitRecords.insert(GrepvineKey(Array(source.key))) }
    }

    private mutating func removeFromCounters(_ record: RecordView, _ partition: Int) {
        counters.remove(record, in: partition)
        guard !record.isTombstone else { return }
        if record.isCompressed { dictionaries.count(record, by: -1) }
        if record.contentType.isCollection || record.contentType.isChunk {
            collections.remove(record.key, record.contentType)
        }
        if record.contentType == .commit { commitRecords.remove(GrepvineKey(Array(record.key))) }
    }
}

extension RecordWriter.Source {
    /// Returns whether both records are plain byte values of equal size without expiry, so that
    /// replacing one with the other changes no counter.
    @inline(__always)
    fileprivate func hasSameCounters(_ stored: RecordView) -> Bool {
        kind == .value && expiry == nil && contentType == .bytes && stored.contentType == .bytes
            && !stored.isTombstone && !stored.isExpiring && !stored.isCompressed
            && !stored.isStub && stored.size == size
    }

    /// Two owners can evict a version at different times. All keep the later tombstone, so that
    /// they purge it in the same round.
    func isLaterEviction(than stored: RecordView) -> Bool {
        kind == .tombstone && stored.isTombstone && storedExpiry > stored.expiryMilliseconds
    }

    @inline(__always)
    init(_ record: RecordView) {
        self.init(
            key: record.key, version: record.version, kind: record.kind, expiry: record.expiry,
            contentType: record.contentType, partition: record.partition, value: record.storedValue,
            stamp: record.stamp)
    }
}

extension RecordView {
    fileprivate func containsStart(_ bytes: UnsafeRawBufferPointer) -> Bool {
        guard let first = bytes.baseAddress else { return false }
        return first >= start && first < start + size
    }
}

/// The history of replaced versions.
extension RecordTable {
    mutating func enableVersionHistory(after start: HybridTimestamp) {
        versionHistory.enable(after: start)
    }

    var hasVersionHistory: Bool { versionHistory.isEnabled }

    mutating func recordSuperseded(_ version: GrepvineVersion) {
        versionHistory.insert(version)
    }

    mutating func recordUncertain(_ version: GrepvineVersion) {
        versionHistory.markUncertain(version)
    }

    func wasStored(_ version: GrepvineVersion, isFromThisBoot: Bool) -> Bool? {
        versionHistory.contains(version, isFromThisBoot: isFromThisBoot)
    }
}

/// Moving records, from which the components build their work. No step changes a version.
extension RecordTable {
    /// Copies a record, or the stub of a spilled one, to the open segment of `queue`. Returns false
    /// if there is no space.
    mutating func move(
        _ record: RecordView, _ slot: UnsafeMutablePointer<UInt64>, to queue: SegmentCategory,
        mayUseReserve: Bool = false, under pressure: MemoryPressure
    ) -> Bool {
        let old = RecordAddress(slot: slot.pointee)
        if !dictionaries.outdated.isEmpty,
            recompress(at: old, slot, to: queue, mayUseReserve: mayUseReserve, under: pressure)
        {
            return true
        }
        let size = record.footprint
        guard let new = segments.append(copyOf: record, to: queue, mayUseReserve: mayUseReserve)
        else { return false }
        KeyIndex.move(slot, to: new)
        segments.markDead(old, size)
        copiedBytes += UInt64(size)
        return true
    }

    /// Replaces a stub by a copy of its record on disk. Returns false if there is no space.
    mutating func replaceByFullRecord(
        _ stub: RecordView, in slot: UnsafeMutablePointer<UInt64>, under pressure: MemoryPressure
    ) -> Bool {
        if !dictionaries.outdated.isEmpty,
            recompress(at: stub.coldAddress, slot, to: .main, mayUseReserve: true, under: pressure)
        {
            return true
        }
        let size = stub.size
        guard let address = segments.append(size, to: .main, mayUseReserve: true) else {
            return false
        }
        segments.bases.pointer(address).copyMemory(from: stub.coldRecord.start, byteCount: size)
        segments.didWrite(at: address)
        counters.candidates.count(segments.bases.record(address), by: 1)
        replace(slot, stub, by: address)
        copiedBytes += UInt64(size)
        return true
    }

    /// Points a slot at a new stub of its record. Returns false if there is no space.
    mutating func replaceByStub(_ record: RecordView, in slot: UnsafeMutablePointer<UInt64>) -> Bool
    {
        guard let stub = appendStub(of: record, at: RecordAddress(slot: slot.pointee)) else {
            return false
        }
        KeyIndex.move(slot, to: stub)
        return true
    }

    /// Replaces a slot's record with a compressed copy. Returns false if there is no space.
    mutating func install(
        compressed copy: RecordView, in slot: UnsafeMutablePointer<UInt64>,
        to queue: SegmentCategory,
        mayUseReserve: Bool = false
    ) -> Bool {
        guard let to = segments.append(copyOf: copy, to: queue, mayUseReserve: mayUseReserve) else {
            return false
        }
        let stored = segments.bases.record(RecordAddress(slot: slot.pointee))
        costlyInvariant(
            copy.version == stored.version, rule: "V2",
            "a compressed copy of \(copy.version) replaces its own original, not \(stored.version)")
        counters.replace(stored, by: copy)
        if stored.isCompressed { dictionaries.count(stored, by: -1) }
        dictionaries.count(copy, by: 1)
        replace(slot, stored, by: to)
        return true
    }

    /// Rewrites an expired value as a tombstone with the same version and expiry. The partition
    /// digest covers only keys and versions, so it does not change.
    mutating func convertToTombstone(
        _ record: RecordView, _ slot: UnsafeMutablePointer<UInt64>
    )
        -> Bool
    {
        let source = RecordWriter.Source(
            key: record.key, version: record.version, kind: .tombstone, expiry: record.expiry,
            contentType: record.contentType, partition: record.partition,
            value: UnsafeRawBufferPointer(start: nil, count: 0))
        guard let address = segments.append(source.size, mayUseReserve: true) else { return false }
        if keyChanges.isActive { keyChanges.record(.expired, of: record, index.hash(of: record)) }
        RecordWriter.write(source, at: segments.bases.pointer(address))
        segments.didWrite(at: address)
        removeFromCounters(record, Int(source.partition.number))
        counters.add(source)
        expiryScan.expired += 1
        replace(slot, record, by: address)
        return true
    }

    private mutating func appendStub(
        of record: RecordView, at address: RecordAddress
    ) -> RecordAddress? {
        let size = record.stubSize
        guard let stub = segments.append(size, to: .stubs) else { return nil }
        record.writeStub(at: segments.bases.pointer(stub), of: address)
        segments.didWrite(at: stub)
        counters.candidates.count(record, by: -1)
        return stub
    }

    /// Marks a record that has left the index as dead. If it is the in-memory stub of a spilled
    /// record, the full record on disk is marked too.
    private mutating func retire(_ record: RecordView, at address: RecordAddress) {
        let size = record.footprint
        if record.isStub { segments.markDead(record.coldAddress, record.size) }
        segments.markDead(address, size)
    }
}

/// The changes of segments that affect no record. `SegmentTable` describes them.
extension RecordTable {
    mutating func moveToMainQueue(segment number: Int) { segments.moveToMainQueue(number) }

    mutating func spill(segment number: Int) -> Bool { segments.spill(number) }

    mutating func sealIfMostlyDead(segment number: Int) { segments.sealIfMostlyDead(number) }

    mutating func sealAllSegments() -> Bool { segments.sealAll() }

    mutating func updateCompression(
        ofSegment number: Int, _ change: (inout CompressionProgress) -> Void
    ) {
        segments.updateCompression(number, change)
    }

    mutating func prepareSpare(isAffordable: Bool) {
        segments.prepareSpare(isAffordable: isAffordable)
    }

    mutating func releaseSpare() { segments.releaseSpare() }

    mutating func releaseIdleSpare() { segments.releaseIdleSpare() }

    mutating func takeUpcomingPage() -> HugePageToPrefault? { segments.takeUpcomingPage() }

    mutating func use(hugePages: Bool) { segments.use(hugePages: hugePages) }

    mutating func tickIndexing() { segments.tickIndexing() }

    mutating func attach(_ index: SerializedSearchIndex, toSegment number: Int) {
        segments.attach(index, to: number)
    }

    mutating func discard(_ index: SerializedSearchIndex, ofSegment number: Int) {
        segments.discard(index, of: number)
    }

    mutating func removeSearchIndex() -> Bool { segments.removeSearchIndex() }
}

/// The removal of records.
extension RecordTable {
    /// Removes a partition's tombstones and expired values up to `stable`, and returns their number.
    mutating func purge(_ partition: Partition, behind stable: HybridTimestamp) -> Int {
        let number = Int(partition.number)
        guard counters[number].tombstones > 0 || counters[number].expiring > 0 else {
            return 0
        }
        var earliest = UInt64.max
        let announced = counters[number].earliestPurge
        let count = removeAll(in: partition) { record in
            let isPurgeable = record.isPurgeable(behind: stable)
            guard record.isTombstone else { return isPurgeable }
            let horizon = HybridTimestamp.minPurgeHorizon(record.clock, record.expiryMilliseconds)
                .rawValue
            costlyInvariant(
                horizon >= announced, rule: "T4",
                "a tombstone can go at \(horizon), but rounds were told to wait until \(announced)")
            if !isPurgeable { earliest = min(earliest, horizon) }
            return isPurgeable
        }
        counters.setEarliestPurge(earliest, in: number)
        if count > 0 { index.shrink(partition, segments.bases) }
        return count
    }

    /// Removes a partition's records with timestamps up to `limit`, and returns their number.
    mutating func discard(_ partition: Partition, upTo limit: HybridTimestamp) -> Int {
        var discarded: [RecordAddress] = []
        var kept: [UInt64] = []
        index.forEachSlot(in: partition, prefetchingFrom: segments.bases) { slot in
            let address = RecordAddress(slot: slot.pointee)
            let isOld = segments.bases.record(address).clock <= limit
            if isOld { discarded.append(address) } else { kept.append(slot.pointee) }
        }
        guard !discarded.isEmpty else { return 0 }
        // Few records stay, so rebuilding the index is quicker than removing the others from it.
        index.rebuild(partition, from: kept, segments.bases)
        for address in discarded { release(at: address) }
        return discarded.count
    }

    mutating func removeAll(
        in partition: Partition, where shouldRemove: (RecordView) -> Bool
    ) -> Int {
        var removed: [(address: RecordAddress, hash: KeyHash)] = []
        index.forEachSlot(in: partition) { slot in
            let address = RecordAddress(slot: slot.pointee)
            let record = segments.bases.record(address)
            if shouldRemove(record) { removed.append((address, index.hash(of: record))) }
        }
        for (address, hash) in removed { remove(address, hash) }
        return removed.count
    }

    /// Removes the record at `address` if the index still points at it.
    mutating func remove(_ address: RecordAddress, _ hash: KeyHash) {
        guard let slot = index.slot(at: address, hash) else { return }
        remove(slot, hash)
    }

    mutating func remove(_ slot: UnsafeMutablePointer<UInt64>, _ hash: KeyHash) {
        let address = RecordAddress(slot: slot.pointee)
        index.remove(slot, hash)
        release(at: address)
    }

    mutating func removeAll() {
        index.removeAll()
        segments.removeAll()
        counters.removeAll()
        commitRecords = []
        collections.removeAll()
        for file in dictionaries.files { segments.discard(file) }
        dictionaries = DictionaryTable()
        expiryScan.reset()
    }

    /// Accounts for a record that has left the index without a successor, and frees it.
    private mutating func release(at address: RecordAddress) {
        let record = segments.bases.record(address)
        if keyChanges.isActive { keyChanges.record(.removed, of: record, index.hash(of: record)) }
        versionHistory.insert(versionOf: record)
        counters.removeFromDigest(record, in: Int(record.partition.number))
        removeFromCounters(record, Int(record.partition.number))
        retire(record, at: address)
    }
}

/// The scrub (rule A3).
extension RecordTable {
    /// Removes a partition's corrupt records, and corrects its digest and counters.
    mutating func scrub(_ partition: Partition) -> ScrubOutcome {
        var outcome = ScrubOutcome()
        dropCorrupt(in: partition, &outcome)
        var recomputed = PartitionCounters()
        forEachRecord(in: partition) { record in
            outcome.records += 1
            recomputed.digest.add(fingerprint(of: record))
            recomputed.add(record.isTombstone, record.expiryMilliseconds, record.clock, record.size)
        }
        outcome.isMiscounted = !recomputed.agrees(with: counters[partition])
        costlyInvariant(
            !outcome.isMiscounted || outcome.corrupt > 0, rule: "A3",
            "only corrupt records make the counters of \(partition) differ from a recount")
        if outcome.isMiscounted { counters.correct(partition, to: recomputed) }
        return outcome
    }

    private mutating func dropCorrupt(in partition: Partition, _ outcome: inout ScrubOutcome) {
        var corrupt: [(address: RecordAddress, hash: KeyHash)] = []
        let damaged = dictionaries.repair()
        index.forEachSlot(in: partition) { slot in
            let address = RecordAddress(slot: slot.pointee)
            let bytes = segments.writtenBytes(at: address)
            if segments.hasValidStub(at: address)
                || RecordView.validated(bytes, checkingCRC: true, isStored: true) != nil
            {
                let record = segments.bases.record(address)
                guard record.isCompressed, damaged.contains(record.dictionaryID) else { return }
                outcome.corrupt += 1
                return corrupt.append((address, index.hash(of: record)))
            }
            outcome.corrupt += 1
            // If the header is invalid, no field can be trusted, least of all the length, so the
            // record is only counted.
            guard let record = RecordView.validated(bytes, checkingCRC: false, isStored: true),
                record.partition == partition
            else { return }
            let hash = index.hash(of: record)
            if index.slot(at: address, hash) == slot { corrupt.append((address, hash)) }
        }
        for (address, hash) in corrupt { remove(address, hash) }
    }
}

/// FLUSHALL (docs/design/deletion.md). It starts a new key index with the few records that stay, and
/// frees whole segments.
extension RecordTable {
    /// Removes all records with timestamps up to `limit`.
    mutating func flush(upTo limit: HybridTimestamp, hasEvicted: Bool) -> FlushedMemory {
        let kept = readRecentRecords(keepingAbove: limit)
        let oldIndex = exchange(&index, with: KeyIndex(configuration))
        let oldCollections = collections
        collections.removeAll()
        counters.removeAll()
        commitRecords = []
        dictionaries.resetCounts()
        var live: [(address: RecordAddress, size: Int)] = []
        for slot in kept {
            let address = RecordAddress(slot: slot)
            let record = segments.bases.record(address)
            index.insert(index.hash(of: record), slot, segments.bases)
            addToCounters(RecordWriter.Source(record), replacing: nil, hasEvicted: hasEvicted)
            if record.isCompressed { dictionaries.count(record, by: 1) }
            live.append((address, record.footprint))
            guard record.isStub else { continue }
            // A spilled value is no candidate for eviction.
            counters.candidates.count(
                record.key, record.contentType, isTombstone: record.isTombstone,
                expires: record.hasExpiry, size: -record.size)
            live.append((record.coldAddress, record.size))
        }
        collections.resume(after: oldCollections)
        let freed = segments.removeAll(except: live)
        keyChanges.recordFlush(upTo: limit)
        return FlushedMemory(index: oldIndex, segments: freed, collections: oldCollections)
    }

    /// Returns the index slots of the records above `limit`, and adds the latest of the others to
    /// the history of versions.
    private mutating func readRecentRecords(keepingAbove limit: HybridTimestamp) -> [UInt64] {
        let recent = RecentZones(in: segments.states, above: limit)
        versionHistory.markUncertain(upTo: recent.floor)
        var kept: [UInt64] = []
        for zone in recent.zones {
            var offset = zone.offsets.lowerBound
            while offset < zone.offsets.upperBound {
                let address = RecordAddress(segment: zone.segment, offset: offset)
                let record = segments.bases.record(address)
                offset += record.footprint
                guard record.clock > recent.floor,
                    !segments.states[zone.segment].dead.contains(address.offset)
                else { continue }
                if record.clock <= limit {
                    versionHistory.insert(versionOf: record)
                } else if let slot = index.slot(at: address, index.hash(of: record)) {
                    // Without a slot, the record is being spilled and has a stub.
                    kept.append(slot.pointee)
                }
            }
        }
        costlyInvariant(
            kept.count == countRecords(above: limit), rule: "T4",
            "a flush up to \(limit) keeps \(kept.count) of \(countRecords(above: limit)) later records"
        )
        return kept
    }

    private func countRecords(above limit: HybridTimestamp) -> Int {
        var count = 0
        for partition in Partition.all {
            forEachRecord(in: partition) { if $0.clock > limit { count += 1 } }
        }
        return count
    }
}

/// Expiry.
extension RecordTable {
    /// The number of values that have been converted to tombstones since startup.
    var expiredKeys: UInt64 { expiryScan.expired }

    /// Counts the bytes of a merge, which raise the next `expiryBudget`.
    @inline(__always)
    mutating func didMerge(_ bytes: Int) { expiryScan.didWrite(bytes) }

    mutating func expiryBudget() -> Int {
        let records = counters.totals.values + counters.totals.tombstones
        return expiryScan.takeBudget(records: records, memoryLimit: configuration.memoryLimit)
    }

    /// Converts expired values to tombstones, examining about `budget` records. Returns the number
    /// examined.
    mutating func expire(budget: Int) -> Int {
        var examined = 0
        var skipped = 0
        while examined < budget, counters.totals.expiring > 0, skipped <= Partition.count {
            let number = expiryScan.partition
            if !expiryScan.isMidPartition {
                guard counters[number].expiring > 0,
                    counters[number].earliestExpiry <= now.milliseconds
                else {
                    skipped += 1
                    expiryScan.skipPartition()
                    continue
                }
                // Reset the partition's earliest expiry. This scan recomputes it, together with any
                // writes that happen during the scan.
                counters.setEarliestExpiry(.max, in: number)
            }
            examined += expirePage()
        }
        return examined
    }

    private mutating func expirePage() -> Int {
        let number = expiryScan.partition
        let page = expiryScan.nextPage(of: index)
        page.prefetchRecords(segments.bases)
        var examined = 0
        for position in 0..<page.slotCount {
            guard let slot = page.slots.map({ $0 + position }), slot.pointee != 0 else { continue }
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

    /// Expires a few values, unless that has already found nothing at the current time.
    mutating func expireUnlessIdle() {
        guard expiryScan.idleAt != now else { return }
        if expire(budget: 64) == 0 { expiryScan.idleAt = now }
    }
}

/// The dictionaries in the log, and the reading of compressed values.
///
/// Each dictionary has a file, which is written before any record that uses it. Uncompressed
/// records stay in the log until a checkpoint has synced the dictionary's file.
extension RecordTable {
    /// Returns a stored record with a readable value, or nil if it is corrupt.
    @inline(__always)
    func original(of record: RecordView) -> RecordView? {
        guard record.isFullRecordValid else { return nil }
        return record.isCompressed ? decompressor.original(of: record, dictionaries.all) : record
    }

    /// Adds a dictionary. Returns false if its id is taken or the log has no space.
    mutating func add(_ dictionary: ValueDictionary) -> Bool {
        guard dictionaries.all[id: dictionary.id] == nil else { return false }
        var file: UInt64?
        if segments.segmentLog != nil {
            // Many values depend on these bytes, so the file has a second copy.
            let marker = LogMarker.dictionary(dictionary)
            file = addFile(of: [marker.record, marker.record])
            guard file != nil else { return false }
        }
        dictionaries.insert(dictionary, file: file)
        return true
    }

    /// Removes the dictionaries that no value uses, and their files.
    mutating func removeUnusedDictionaries(except kept: UInt32?) {
        for file in dictionaries.removeUnused(except: kept) { segments.discard(file) }
    }

    /// Returns whether any dictionary was retired.
    mutating func retireObsoleteDictionaries() -> Bool { dictionaries.retireObsolete() }

    /// Returns the ids of the dictionaries that are damaged beyond repair.
    mutating func repairDictionaries() -> [UInt32] { dictionaries.repair() }

    /// Makes the values of all present dictionaries get another one when they move.
    mutating func beginReplacingDictionaries() {
        successors.removeAll()
        dictionaries.outdated = dictionaries.all.map(\.id)
    }

    /// Exempts a dictionary from being replaced.
    mutating func keepDictionary(_ id: UInt32) { dictionaries.outdated.removeAll { $0 == id } }

    /// Returns the number of dictionaries that have not been replaced.
    mutating func endReplacingDictionaries() -> Int {
        successors.removeAll()
        return exchange(&dictionaries.outdated, with: []).count
    }

    private mutating func addFile(of records: [Record]) -> UInt64? {
        let size = records.reduce(0) { size, record in size + record.encodedSize }
        guard let file = MemorySegment(bytes: size + MemorySegment.padding) else { return nil }
        var next = file.base
        for record in records {
            record.withSource {
                RecordWriter.write($0, at: next)
                next += $0.size
            }
        }
        return segments.addFile(file, length: size)
    }

    /// Restores the dictionaries among a previous boot's files, and returns the other files.
    mutating func adoptDictionaries(from files: [PersistedSegment]) -> [PersistedSegment] {
        // Records written during loading go to new files.
        inheritLog(freed: [], next: (files.map(\.serial).max() ?? 0) + 1)
        for file in files {
            guard let dictionary = file.dictionary else { continue }
            if dictionaries.all[id: dictionary.id] != nil || file.count < 2 && add(dictionary) {
                segments.discard(file.serial)
            } else {
                dictionaries.insert(dictionary, file: file.serial)
            }
        }
        return files.filter { $0.dictionary == nil }
    }

    private func lacksDictionary(for record: RecordView) -> Bool {
        record.isCompressed && dictionaries.all[id: record.dictionaryID] == nil
    }
}

/// The write-ahead log, and the restoring of its segments.
extension RecordTable {
    mutating func persist(with segmentLog: any WriteAheadLogStorage) {
        segments.persist(with: segmentLog)
    }

    mutating func inheritLog(freed: [UInt64], next: UInt64) {
        segments.inheritLog(freed: freed, next: next)
    }

    mutating func drainUnpersisted(
        _ body: (_ serial: UInt64, _ offset: Int, _ bytes: UnsafeRawBufferPointer) -> Void
    ) {
        segments.drainUnpersisted(body)
    }

    /// Appends a metadata record, which is dead at once. Returns false if there is no space.
    mutating func persist(metadata value: [UInt8], number: UInt64) -> Bool {
        Self.metadataRecord(value, number: number).withSource { source in
            guard let address = segments.append(source.size, mayUseReserve: true) else {
                return false
            }
            RecordWriter.write(source, at: segments.bases.pointer(address))
            segments.markDead(address, source.size)
            return true
        }
    }

    private static func metadataRecord(_ value: [UInt8], number: UInt64) -> Record {
        let version = GrepvineVersion(clock: HybridTimestamp(rawValue: number), origin: 0)
        return Record(
            key: metadataKey, version: version, contentType: .metadataRecord, value: value)
    }

    private static let metadataKey = GrepvineKey(Array("@n".utf8))

    mutating func takeFreed() -> [UInt64] { segments.takeFreed() }

    mutating func recordSync(upTo position: LogPosition) {
        segments.recordSync(upTo: position)
    }

    mutating func reserve(_ keys: Int) { index.reserve(keys) }

    /// Schedules a previous boot's file for deletion.
    mutating func discardFile(_ serial: UInt64) { segments.discard(serial) }

    /// Makes a previous boot's segment one of the table's, and indexes the records that are not
    /// `dead`. Returns false, and indexes nothing, if the segment cannot be used in place.
    mutating func adopt(
        _ persisted: PersistedSegment, dead: DeadRecordBitmap, hasEvicted: Bool,
        _ outcome: inout SegmentRestoreResult
    ) -> Bool {
        let isPatched = persisted.corrupt.allSatisfy { padCorruptRange($0, of: persisted) }
        guard isPatched, persisted.tail > 0, let number = segments.adopt(persisted) else {
            return false
        }
        var found: [(record: RecordView, hash: KeyHash)] = []
        found.reserveCapacity(Self.adoptBatchSize)
        for record in persisted.patchedRecords {
            let offset = persisted.offset(of: record)
            let isLive = !dead.contains(offset) && outcome.add(record)
            if isLive, !lacksDictionary(for: record) {
                segments.didWrite(at: RecordAddress(segment: number, offset: offset))
                let hash = index.hash(of: record)
                index.prefetchDirectory(hash)
                found.append((record, hash))
                if found.count == Self.adoptBatchSize {
                    adopt(&found, of: persisted, number, hasEvicted: hasEvicted)
                }
            } else {
                if isLive { outcome.addUnreadable(record, of: persisted) }
                segments.markDead(RecordAddress(segment: number, offset: offset), record.size)
            }
        }
        adopt(&found, of: persisted, number, hasEvicted: hasEvicted)
        return true
    }

    /// Overwrites a corrupt range with one padding record, so that a sequential scan reaches the
    /// next valid record.
    private func padCorruptRange(_ range: Range<Int>, of persisted: PersistedSegment) -> Bool {
        let valueLength = range.count - RecordLayout.headerSize - Self.metadataKey.bytes.count - 1
        guard valueLength >= 0, let segmentLog = segments.segmentLog else { return false }
        var bytes = [UInt8](repeating: 0, count: range.count)
        let padding = Self.metadataRecord(Array(repeating: 0, count: valueLength), number: 0)
        padding.withSource { source in
            bytes.withUnsafeMutableBytes {
                RecordWriter.write(source, at: $0.baseAddress.unsafelyUnwrapped)
            }
        }
        guard segmentLog.patch(persisted.serial, range.lowerBound, with: bytes) else {
            return false
        }
        if !persisted.isCold {
            UnsafeMutableRawBufferPointer(rebasing: persisted.segment.buffer[range]).copyBytes(
                from: bytes)
        }
        return true
    }

    /// The number of records indexed per batch, so that their index entries can be prefetched
    /// together.
    private static let adoptBatchSize = 64

    private mutating func adopt(
        _ found: inout [(record: RecordView, hash: KeyHash)], of persisted: PersistedSegment,
        _ number: Int, hasEvicted: Bool
    ) {
        for (_, hash) in found { index.prefetch(hash) }
        for (_, hash) in found {
            if let other = index.likelyAddress(hash) { segments.bases.prefetchHeader(at: other) }
        }
        for (record, hash) in found {
            let address = RecordAddress(segment: number, offset: persisted.offset(of: record))
            if !index(record, hash, at: address, hasEvicted: hasEvicted) {
                segments.markDead(address, record.size)
            } else if record.isCompressed {
                dictionaries.count(record, by: 1)
            }
        }
        found.removeAll(keepingCapacity: true)
    }

    /// Points the key index at a record. Returns false if the key already has this or a newer version.
    private mutating func index(
        _ record: RecordView, _ hash: KeyHash, at address: RecordAddress, hasEvicted: Bool
    ) -> Bool {
        guard let slot = index.slot(of: record.key, hash, segments.bases) else {
            addToCounters(RecordWriter.Source(record), replacing: nil, hasEvicted: hasEvicted)
            let indexed = addressToIndex(of: record, at: address)
            index.insert(hash, indexed, segments.bases)
            return true
        }
        let stored = segments.bases.record(RecordAddress(slot: slot.pointee))
        guard stored.version < record.version else { return false }
        addToCounters(RecordWriter.Source(record), replacing: stored, hasEvicted: hasEvicted)
        let indexed = addressToIndex(of: record, at: address)
        replace(slot, stored, by: indexed)
        return true
    }

    /// Returns the address that the key index should hold for a record restored from a previous
    /// boot: the record's own address or, if its segment stays on disk, that of a new stub or copy.
    private mutating func addressToIndex(
        of record: RecordView, at address: RecordAddress
    ) -> RecordAddress {
        guard segments.states[address.segment].isCold else { return address }
        if !record.isWorthSpilling,
            let copy = segments.append(copyOf: record, to: .unspillable)
        {
            segments.markDead(address, record.size)
            return copy
        }
        // A stub needs no disk space, so this works even if copying the record has failed.
        if let stub = appendStub(of: record, at: address) { return stub }
        fatalError("out of memory while loading the keys of records on disk")
    }
}
