package import GrepvineDistCore

/// A node's log-structured record store: versioned records in append-only segments, located through
/// a hash index.
///
/// The store is confined to one thread; other threads read from `snapshot()`. No call blocks, and a
/// single-key call costs at most its own record, one index page and a proportional amount of
/// compaction.
///
/// The store keeps the log and the key index. Its components free memory, and each has its own
/// state:
///
/// - the `Compactor` reclaims dead records, and a `FullCompaction` replaces all segments,
/// - the `Compressor` shrinks values,
/// - the `Evictor` removes values,
/// - the `DiskTier` leaves them on disk.
///
/// A component gets the store as an argument, and changes the index and the counters only through
/// the methods in this file.
///
/// `@unchecked Sendable`: the store is the sole owner of its memory and is noncopyable.
package struct RecordStore: ~Copyable, @unchecked Sendable {
    package private(set) var configuration: StoreConfiguration
    private(set) var index: KeyIndex
    var segments: SegmentTable
    private(set) var counters = RecordCounters()
    var dictionaries = DictionaryTable()
    let decompressor = RecordDecompressor()

    let compactor = Compactor()
    let fullCompaction = FullCompaction()
    private(set) var compressor = Compressor()
    private(set) var evictor: Evictor
    let diskTier = DiskTier()

    /// The part of the memory limit that the store leaves to the rest of the process. It counts as
    /// used, like the store's own tables.
    package var yieldedBytes = 0
    private var expiryScan = ExpiryScan()
    private(set) var indexReservation: SearchIndexReservation
    private var versionHistory = SupersededVersions()
    /// The latest wall-clock time passed to the store, used to detect expired values.
    var now = GrepvineTime(milliseconds: .min)
    /// The keys of the stored commit records and their parts.
    package private(set) var commitRecords: Set<GrepvineKey> = []
    package private(set) var collections = CollectionRegistry()
    /// The store only appends to this buffer. Its listeners set its filters and empty it.
    package var keyChanges = KeyChangeBuffer()
    /// The number of writes rejected at the memory limit, counting each retry.
    package private(set) var rejectedMerges: UInt64 = 0

    package init(configuration: StoreConfiguration) {
        self.configuration = configuration
        index = KeyIndex(configuration)
        evictor = Evictor(configuration)
        indexReservation = SearchIndexReservation(isComplete: !configuration.evicts)
        segments = SegmentTable(
            maxSegmentSize: configuration.effectiveSegmentSize,
            firstSegmentSize: configuration.firstSegmentSize)
    }

    /// Returns the hash that the other methods use to locate a key. The caller supplies the key's
    /// partition.
    package func hash(of key: UnsafeRawBufferPointer, partition: Partition) -> KeyHash {
        index.hash(of: key, partition)
    }

    package func hash(of record: RecordView) -> KeyHash { index.hash(of: record) }

    /// Returns the newest record of a key, even if it is a tombstone or has expired. The view is
    /// valid until the next mutation, and may be the input of that mutation unless the store
    /// has a memory limit. Read its value through `original(of:)`.
    package func find(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> RecordView? {
        guard let slot = index.slot(of: key, hash, segments.bases) else { return nil }
        return segments.bases.record(RecordAddress(slot: slot.pointee))
    }

    /// Like `find`, but also counts a read, which delays compression and eviction.
    package func read(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> RecordView? {
        guard let slot = index.slot(of: key, hash, segments.bases) else { return nil }
        slot.countRead()
        return segments.bases.record(RecordAddress(slot: slot.pointee))
    }

    /// Returns a record for a request, which counts as a `read` unless the store evicts. Eviction
    /// counts only clients' reads, once on each owner (rule E2).
    package func access(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> RecordView? {
        configuration.evicts ? find(key, hash) : read(key, hash)
    }

    package func digest(of partition: Partition) -> PartitionDigest {
        counters[partition].digest
    }

    /// Returns the low halves of the partitions' digests, without the writes above `cut` that have
    /// been stored since `keepDigestHistory`.
    package func shortDigests(of partitions: [Partition], upTo cut: HybridTimestamp) -> [UInt64] {
        let differences = counters.history.differences(above: cut)
        return partitions.map { counters[$0].digest.low &- (differences?[Int($0.number)] ?? 0) }
    }

    /// The lowest cut at which `shortDigests` leaves out nothing that is stored now.
    package var latestDigestChange: HybridTimestamp { counters.history.latest }

    /// Starts or continues the `DigestHistory`, or frees it.
    package mutating func keepDigestHistory(_ isKept: Bool) {
        if isKept { counters.history.start() } else { counters.history = DigestHistory() }
    }

    /// Returns the number of keys of database 0 in a partition whose newest record is a value,
    /// excluding internal keys.
    package func liveKeys(in partition: Partition) -> Int {
        counters[partition].liveKeys - counters[partition].otherDatabaseValues
    }

    /// The number of the partition's live keys, including those of databases other than 0.
    package func liveKeysOfAllDatabases(in partition: Partition) -> Int {
        counters[partition].liveKeys
    }

    /// Returns the key counts of the given partitions, by database number.
    package func databaseSizes(in selection: [Partition]) -> [Int: DatabaseSize] {
        counters.databaseSizes(in: selection)
    }

    /// The number of partitions that have a value.
    package var occupiedPartitionCount: Int {
        (0..<Partition.count).count { counters[$0].values > 0 }
    }

    /// The number of keys in all databases whose newest record is a value, excluding internal keys.
    package var liveKeys: Int { counters.totals.liveKeys }
    /// The number of system records and commit records that have an expiry.
    package var expiringInternalKeys: Int { counters.totals.expiringInternalValues - counters.tags }

    package func hash(of key: GrepvineKey) -> KeyHash {
        key.bytes.withUnsafeBytes { hash(of: $0, partition: Partition(of: key)) }
    }

    /// Whether any value's record may be larger than 4 KiB.
    package var hasLargeRecords: Bool {
        counters.totals.largeValues > 0 || hasLargeCompressedValues
    }
    package var hasLargeCompressedValues: Bool { dictionaries.largeValues > 0 }

    /// Returns an untouched huge page that the store will soon write to, so that it can be prefaulted.
    /// Each page is returned once.
    package mutating func takeUpcomingPage() -> HugePageToPrefault? {
        if segments.wantsSpare {
            let limit = configuration.memoryLimit ?? .max
            segments.prepareSpare(
                isAffordable: allocatedBytes + 3 * segments.maxSegmentSize <= limit)
        }
        if let page = segments.takeUpcomingPage() { return page }
        return evictor.history.takeUpcomingPage()
    }

    /// Chooses the size of the memory pages that appends touch from now on. Zeroing a huge page
    /// stalls a request for milliseconds, which matters while the store grows fast. When huge pages
    /// are allowed again, the kernel merges the small ones in the background.
    package mutating func use(hugePages: Bool) { segments.use(hugePages: hugePages) }

    package var statistics: StoreStatistics {
        var compression = dictionaries.statistics
        compression.inlineBytes = compressor.inlineBytes
        var evictions = evictor.counts
        evictions.spilled = diskTier.spilledValues
        return StoreStatistics(
            liveKeys: liveKeys, tombstones: counters.totals.tombstones,
            tombstoneBytes: counters.totals.tombstoneBytes,
            expiringKeys: counters.totals.expiring - counters.totals.expiringInternalValues,
            segments: segments.totals.count, liveBytes: liveBytes,
            deadBytes: segments.totals.deadBytes,
            indexBytes: index.bytes, allocatedBytes: allocatedBytes,
            copiedBytes: compactor.copiedBytes, expiredKeys: expiryScan.expired,
            searchIndexBytes: segments.totals.searchIndexBytes,
            searchIndexedBytes: segments.totals.indexedBytes,
            evictions: evictions,
            coldBytes: segments.totals.coldBytes - segments.totals.coldDeadBytes,
            compression: compression)
    }

    /// Returns a point-in-time snapshot for other threads to read. Each key appears once, in no
    /// particular order.
    package func snapshot() -> [SegmentSnapshot] {
        let dictionaries = dictionaries.all
        return segments.states.compactMap {
            $0.deadBytes < $0.tail ? $0.snapshot(dictionaries) : nil
        }
    }

    /// Changes the key of the digests, and computes them again. A node does so when it first learns
    /// of its cluster, and then usually has no records.
    package mutating func setDigestSecret(_ secret: SipHash.Key) {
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

    /// Removes all records without writing tombstones, so any version of a key can be merged again.
    package mutating func removeAll() {
        index.removeAll()
        segments.removeAll()
        counters.removeAll()
        commitRecords = []
        collections.removeAll()
        compactor.reset()
        for file in dictionaries.files { segments.discard(file) }
        compressor = Compressor()
        dictionaries = DictionaryTable()
        evictor = Evictor(configuration)
        diskTier.resetCounts()
        expiryScan.reset()
    }

    /// Stores a record if its version is higher than the stored one (last writer wins). Every write
    /// enters the store through a merge (rule W1).
    ///
    /// If `expected` is given, the stored version must also not be higher than it. An absent key is
    /// lower than every version. The bytes may come from a record that `find` returned, unless the
    /// store has a memory limit.
    package mutating func merge(
        key: UnsafeRawBufferPointer, hash: KeyHash, version: GrepvineVersion,
        kind: RecordKind = .value,
        expiry: GrepvineTime? = nil, contentType: GrepvineContentType = .bytes,
        value: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: nil, count: 0),
        ifNotAbove expected: GrepvineVersion? = nil
    ) -> MergeOutcome {
        merge(
            RecordWriter.Source(
                key: key, version: version, kind: kind, expiry: expiry, contentType: contentType,
                partition: hash.partition, value: value),
            hash, expected, isCopy: false, .ordinary)
    }

    /// Stores a validated, encoded record if its version is higher than the stored one. `isCopy`
    /// marks a record copied from another owner. A copied delete is accepted even if it is older
    /// than an evicted version of the key, because all owners must have it.
    package mutating func merge(
        _ record: RecordView, hash: KeyHash, ifNotAbove expected: GrepvineVersion? = nil,
        isCopy: Bool = false, admission: WriteAdmission = .ordinary
    ) -> MergeOutcome {
        precondition(!record.isCompressed, "a compressed record cannot be merged")
        var source = RecordWriter.Source(record)
        if !record.isStub { source.stored = record.start }
        return merge(source, hash, expected, isCopy: isCopy, admission)
    }

    private mutating func merge(
        _ source: RecordWriter.Source, _ hash: KeyHash, _ expected: GrepvineVersion?, isCopy: Bool,
        _ admission: WriteAdmission
    ) -> MergeOutcome {
        if mayLackRoom(for: source.size) {
            let isTransfer = isCopy && !evictor.decides(hash)
            makeRoom(toWrite: source.size, isTransfer: isTransfer) { store in
                guard let stored = store.find(source.key, hash) else { return 0 }
                return stored.version < source.version ? stored.footprint : nil
            }
        }
        let slot = index.slot(of: source.key, hash, segments.bases)
        let stored = slot.map { segments.bases.record(RecordAddress(slot: $0.pointee)) }
        if let version = stored?.version {
            if version == source.version, stored.map(source.isLaterEviction(than:)) != true {
                if let stored, !source.isSameValue(as: stored, dictionaries.all) {
                    return .conflictingValue
                }
                // The same tombstone is already stored, but it may be older than an evicted version
                // of the key and accepted only as a copy from another owner. Its writer must then
                // get a rejection rather than an ack.
                if source.kind == .tombstone,
                    let limit = evictionLimit(source, hash, isCopy: isCopy)
                {
                    return .evicted(limit)
                }
                return .identical
            }
            if version > source.version { return .superseded(version) }
            if let expected, version > expected { return .superseded(version) }
        }
        let mayHaveBeenEvicted = !evictor.history.isEmpty && (stored?.isTombstone ?? true)
        if mayHaveBeenEvicted, let limit = evictionLimit(source, hash, isCopy: isCopy) {
            return .evicted(limit)
        }
        let size = source.size
        if let slot, let stored, canOverwrite(slot, stored, with: source, size) {
            if keyChanges.isActive {
                keyChanges.record(source, hash, replacing: stored, isCopy: isCopy)
            }
            overwrite(slot, stored, with: source)
            if mayHaveBeenEvicted, source.kind == .value { clearEviction(of: source.key, hash) }
            expiryScan.didWrite(size)
            return .accepted
        }
        guard let address = allocate(for: source, replacing: stored, admission) else {
            return .overloaded
        }
        write(source, hash, at: address, replacing: stored, in: slot, isCopy: isCopy)
        if mayHaveBeenEvicted, source.kind == .value {
            clearEviction(of: source.key, hash)
        }
        expiryScan.didWrite(size)
        compactor.compactInProportion(to: size, in: &self)
        return .accepted
    }

    /// Writes a record to space that was allocated for it, and makes it the key's newest record.
    @inline(__always)
    mutating func write(
        _ source: RecordWriter.Source, _ hash: KeyHash, at address: RecordAddress,
        replacing stored: RecordView?, in slot: UnsafeMutablePointer<UInt64>?, isCopy: Bool
    ) {
        if keyChanges.isActive {
            keyChanges.record(source, hash, replacing: stored, isCopy: isCopy)
        }
        RecordWriter.write(source, at: segments.bases.pointer(address))
        segments.didWrite(at: address)
        addToCounters(source, replacing: stored)
        if let slot, let stored {
            if configuration.evicts {
                evictor.willReplace(stored, slot, with: source, hash, in: self)
            }
            versionHistory.insert(versionOf: stored)
            replace(slot, stored, by: address)
        } else {
            costlyInvariant(
                evictionLimit(source, hash, isCopy: true) == nil, rule: "E1",
                "version \(source.version) does not return after its eviction")
            index.insert(hash, address, segments.bases)
            if configuration.evicts, source.kind == .value,
                evictor.startsAsRead(source, hash, storedKeys: liveKeys)
            {
                index.slot(at: address, hash)?.markAsRead()
            }
        }
    }

    /// Allocates space for a record, or returns nil if memory or the log is full.
    @inline(__always)
    private mutating func allocate(
        for source: RecordWriter.Source, replacing stored: RecordView?, _ admission: WriteAdmission
    ) -> RecordAddress? {
        let size = source.size
        let old = stored?.footprint ?? 0
        let admission = source.admission(requested: admission, replacing: stored)
        // The record arrives uncompressed, and later writes compress it like its predecessor.
        let original = stored.map { $0.isStub ? old : $0.originalSize } ?? 0
        guard
            admits(size, freeing: original, isTombstone: source.kind == .tombstone)
                || reserveAdmits(size, freeing: old, admission)
        else {
            rejectedMerges += 1
            return nil
        }
        guard admission != .ordinary || source.kind == .tombstone else {
            return segments.append(size)
        }
        // Deleting a missing key frees nothing, so it gets only the reserve for repairs.
        let mayUseReserve = mayUseLogReserve(admission == .ordinary ? .repair : admission)
        return segments.append(size, mayUseReserve: mayUseReserve)
    }

    /// Removes a key without leaving a tombstone if its record still has this version, for example
    /// to evict a value or purge an old tombstone. Returns whether the key was removed.
    package mutating func remove(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, ifVersion version: GrepvineVersion
    ) -> Bool {
        guard let slot = index.slot(of: key, hash, segments.bases) else { return false }
        let record = segments.bases.record(RecordAddress(slot: slot.pointee))
        guard record.version == version else { return false }
        let size = record.footprint
        remove(slot, hash)
        compactor.compactInProportion(to: size, in: &self)
        return true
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
        _ source: RecordWriter.Source, replacing stored: RecordView?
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

    /// The number of stored chunks: sections of large collections, each under an `InternalKey`.
    package var chunks: Int { collections.chunkCount }

    /// The keys of the collections of which any chunk is stored, in no particular order.
    package var collectionsWithChunks: [GrepvineKey] { Array(collections.chunkNames.keys) }

    /// The names of a collection's stored chunks, including any that its root does not list.
    package func chunkNames(of collection: GrepvineKey) -> Set<[UInt8]> {
        collections.chunkNames[collection] ?? []
    }

    package var hasChangedCollections: Bool { !collections.changed.isEmpty }

    /// Returns the collections that need checking since the last call, because their root was
    /// deleted, has expired or was overwritten by a plain value, or because eviction may have taken
    /// a chunk that their root lists.
    package mutating func takeChangedCollections() -> [GrepvineKey] {
        collections.takeChanged()
    }

    /// Like `find(_:_:)`, for callers that have no hash.
    package func find(_ key: GrepvineKey) -> RecordView? {
        key.bytes.withUnsafeBytes { find($0, hash(of: $0, partition: Partition(of: key))) }
    }

    /// The number of keys in the key index, including deleted and internal ones.
    package var recordCount: Int { index.count }

    package var segmentCount: Int { segments.totals.count }

    /// Returns the number of keys in a partition, including tombstones.
    package func keys(in partition: Partition) -> Int {
        let state = counters[partition]
        return state.values + state.tombstones
    }

    /// Updates each segment's activity counters, and the memory for search indexes. Call about ten
    /// times per second.
    ///
    /// - Parameter isSearched: Whether searches are frequent enough for a store that evicts to
    ///   give up values for indexes.
    package mutating func tickIndexing(isSearched: Bool = true) {
        compactor.tick()
        segments.tickIndexing()
        if isSearched || !configuration.evicts {
            guard !indexReservation.isComplete else { return }
            // A part of the reservation builds no index, and would only take memory from values.
            guard canCompleteIndexReservation else { return indexReservation.release() }
            if canGrowIndexReservation { indexReservation.grow() }
        } else if !segments.removeSearchIndex() {
            indexReservation.release()
        }
    }

    /// Attaches a finished index to its segment. Returns false if the segment was freed or the
    /// index does not fit into memory.
    package mutating func attach(_ index: SerializedSearchIndex, to job: SegmentIndexingJob) -> Bool
    {
        guard segments.states.indices.contains(job.number),
            segments.number(job.number, ifSerialIs: job.serial) != 0, indexReservation.isComplete
        else { return false }
        guard hasMemory(forIndexOf: index.footprint, segments.states[job.number]) else {
            segments.discard(index, of: job.number)
            return false
        }
        segments.attach(index, to: job.number)
        return true
    }

    /// Verifies the checksums of a partition's records, recomputes its digest and counters, and
    /// corrects any mismatch (rule A3). The scrub runs to completion with no writes in between.
    package mutating func scrub(_ partition: Partition) -> ScrubOutcome {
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

extension RecordWriter.Source {
    /// Corrects the admission that a writer requested by what this replica stores. Deleting a value
    /// is always a removal. Rewriting a value that this replica lacks adds data here.
    @inline(__always)
    func admission(requested: WriteAdmission, replacing stored: RecordView?) -> WriteAdmission {
        if kind == .tombstone { return stored?.isTombstone == false ? .removal : requested }
        guard requested == .removal else { return requested }
        return stored?.isTombstone == false || contentType.isHidden ? .removal : .repair
    }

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
    fileprivate func isLaterEviction(than stored: RecordView) -> Bool {
        kind == .tombstone && stored.isTombstone && storedExpiry > stored.expiryMilliseconds
    }

    /// Returns whether a stored record of the same version has the same content. An expired value
    /// and the tombstone it was converted to count as equal.
    fileprivate func isSameValue(as stored: RecordView, _ dictionaries: [ValueDictionary]) -> Bool {
        // Read repair sends a tombstone without its expiry.
        if kind == .tombstone, stored.isTombstone { return true }
        guard stored.expiry == expiry else { return false }
        guard stored.kind == kind else { return expiry != nil }
        guard stored.contentType == contentType,
            stored.valueLength == value.count, stored.stamp == stamp
        else {
            return false
        }
        // A spilled value is assumed to be equal, to avoid a disk read.
        guard !stored.isStub else { return true }
        guard stored.isCompressed else { return stored.hasValue(value) }
        // The store's own decompressor may hold the source.
        return withExtendedLifetime(RecordDecompressor()) {
            $0.original(of: stored, dictionaries)?.hasValue(value) ?? true
        }
    }

    @inline(__always)
    init(_ record: RecordView) {
        self.init(
            key: record.key, version: record.version, kind: record.kind, expiry: record.expiry,
            contentType: record.contentType, partition: record.partition, value: record.storedValue,
            stamp: record.stamp)
    }
}

/// In-place updates (docs/design/storage.md). A record of exactly the same size as its predecessor
/// overwrites it, which leaves no dead bytes to compact.
extension RecordStore {
    /// Returns whether it is safe to overwrite the stored record in place. If so, the caller must
    /// call `overwrite`.
    @inline(__always)
    private mutating func canOverwrite(
        _ slot: UnsafeMutablePointer<UInt64>, _ stored: RecordView,
        with source: RecordWriter.Source, _ size: Int
    ) -> Bool {
        stored.size == size && !stored.isStub && !stored.containsStart(source.value)
            && !stored.containsStart(source.key)
            && segments.prepareOverwrite(RecordAddress(slot: slot.pointee), size)
    }

    private mutating func overwrite(
        _ slot: UnsafeMutablePointer<UInt64>, _ stored: RecordView, with source: RecordWriter.Source
    ) {
        let address = RecordAddress(slot: slot.pointee)
        versionHistory.insert(versionOf: stored)
        addToCounters(source, replacing: stored)
        RecordWriter.write(source, at: segments.bases.pointer(address))
        segments.didWrite(at: address)
        guard configuration.evictsOrSpills else { return }
        // The record keeps its place in the queue, although it was just written.
        slot.markAsRead()
        if source.kind == .value { evictor.didOverwriteValue(in: address.segment) }
    }
}

extension RecordView {
    fileprivate func containsStart(_ bytes: UnsafeRawBufferPointer) -> Bool {
        guard let first = bytes.baseAddress else { return false }
        return first >= start && first < start + size
    }
}

/// Write batches: records of several keys that are stored all or not at all
/// (docs/design/storage.md).
extension RecordStore {
    /// The maximum size of a batch's records in bytes, chosen to fit into the largest segment.
    package static let maxBatchSize = 127 << 20

    /// Returns the bytes that the records of a batch occupy in a segment.
    package static func size(ofBatch records: [Record]) -> Int {
        records.reduce(0) { size, record in size + record.encodedSize }
    }

    /// Stores the records, which must have distinct keys, if each is newer than the stored version
    /// of its key and there is space for all. With any outcome but `accepted`, none was stored.
    package mutating func merge(
        batch records: [Record], admission: WriteAdmission = .ordinary
    ) -> MergeOutcome {
        let size = Self.size(ofBatch: records)
        precondition(size <= Self.maxBatchSize, "a batch of \(size) bytes fits into no segment")
        // Making room can change stored records, so it comes before they are compared.
        if mayLackRoom(for: size) {
            makeRoom(toWrite: size, isTransfer: false) { store in
                var replaced = 0
                for record in records { replaced += store.find(record.key)?.footprint ?? 0 }
                return replaced
            }
        }
        var replaced = 0
        for record in records {
            let (stored, limit) = record.withSource { source in
                let hash = hash(of: source.key, partition: source.partition)
                return (find(source.key, hash), evictionLimit(source, hash, isCopy: false))
            }
            if let stored, stored.version >= record.version { return .superseded(stored.version) }
            if let limit, stored?.isTombstone ?? true { return .evicted(limit) }
            replaced += stored?.footprint ?? 0
        }
        let isDelete = records.allSatisfy { $0.kind == .tombstone }
        guard
            admits(size, freeing: replaced, isTombstone: isDelete)
                || reserveAdmits(size, freeing: replaced, admission)
        else {
            rejectedMerges += 1
            return .overloaded
        }
        // One allocation reserves the memory and the log space of all records. Compaction and
        // eviction must not scan that space before it is filled.
        guard var address = allocateBatch(of: size, admission) else { return .overloaded }
        for record in records {
            address = record.withSource { write($0, inBatchAt: address) }
        }
        expiryScan.didWrite(size)
        compactor.compactInProportion(to: size, in: &self)
        return .accepted
    }

    /// Allocates space for `size` bytes of records. In a persistent store a `LogMarker` precedes
    /// them.
    private mutating func allocateBatch(of size: Int, _ admission: WriteAdmission) -> RecordAddress?
    {
        guard segmentLog != nil else { return segments.append(size) }
        let mayUseReserve = mayUseLogReserve(admission)
        return LogMarker.batch(size: size).record.withSource { header in
            guard let address = segments.append(header.size + size, mayUseReserve: mayUseReserve)
            else { return nil }
            RecordWriter.write(header, at: segments.bases.pointer(address))
            markDead(address, header.size)
            return RecordAddress(segment: address.segment, offset: address.offset + header.size)
        }
    }

    /// Writes one record of a batch, and returns the address of the next.
    private mutating func write(
        _ source: RecordWriter.Source, inBatchAt address: RecordAddress
    ) -> RecordAddress {
        let hash = hash(of: source.key, partition: source.partition)
        let slot = index.slot(of: source.key, hash, segments.bases)
        let stored = slot.map { segments.bases.record(RecordAddress(slot: $0.pointee)) }
        if hasEvicted, stored?.isTombstone ?? true, source.kind == .value {
            clearEviction(of: source.key, hash)
        }
        write(source, hash, at: address, replacing: stored, in: slot, isCopy: false)
        return RecordAddress(segment: address.segment, offset: address.offset + source.size)
    }
}

/// The history of replaced versions.
extension RecordStore {
    /// Starts recording replaced versions, which other replicas and coordinators may query.
    /// Versions up to `start` may have been stored in a previous boot.
    package mutating func enableVersionHistory(after start: HybridTimestamp) {
        versionHistory.enable(after: start)
    }

    /// Whether replaced versions are recorded. False on a node that has never had peers.
    package var hasVersionHistory: Bool { versionHistory.isEnabled }

    /// Adds to the history the version of an atomic command (a read-modify-write through Paxos)
    /// that arrived after a newer write. The command still counts as applied just before that
    /// write, because its Paxos promise kept older writes out.
    package mutating func recordSuperseded(_ version: GrepvineVersion) {
        versionHistory.insert(version)
    }

    /// Records that a write may take effect without being stored here, so that `wasStored` does
    /// not deny it.
    package mutating func recordUncertain(_ version: GrepvineVersion) {
        versionHistory.markUncertain(version)
    }

    /// Returns whether the version was once stored here and then replaced or removed; nil if that
    /// is no longer known.
    ///
    /// - Parameter isFromThisBoot: This node assigned the version in its current boot.
    package func wasStored(_ version: GrepvineVersion, isFromThisBoot: Bool = false) -> Bool? {
        versionHistory.contains(version, isFromThisBoot: isFromThisBoot)
    }
}

/// The steps from which the components build their work. Each keeps the log, the key index and the
/// counters consistent, and none changes a version.
extension RecordStore {
    @inline(__always)
    func slot(of key: UnsafeRawBufferPointer, _ hash: KeyHash) -> UnsafeMutablePointer<UInt64>? {
        index.slot(of: key, hash, segments.bases)
    }

    @inline(__always)
    func record(in slot: UnsafeMutablePointer<UInt64>) -> RecordView {
        segments.bases.record(RecordAddress(slot: slot.pointee))
    }

    /// Copies a record, or the stub of a spilled one, to the open segment of `queue`. Returns false
    /// if there is no space.
    mutating func relocate(
        _ record: RecordView, in slot: UnsafeMutablePointer<UInt64>, to queue: SegmentCategory,
        mayUseReserve: Bool
    ) -> Bool {
        let old = RecordAddress(slot: slot.pointee)
        let size = record.footprint
        guard let new = segments.append(copyOf: record, to: queue, mayUseReserve: mayUseReserve)
        else { return false }
        KeyIndex.move(slot, to: new)
        markDead(old, size)
        return true
    }

    /// Replaces a stub by a copy of its record on disk. Returns false if there is no space.
    mutating func replaceByFullRecord(
        _ stub: RecordView, in slot: UnsafeMutablePointer<UInt64>
    ) -> Bool {
        guard let address = segments.append(stub.size, to: .main, mayUseReserve: true) else {
            return false
        }
        segments.bases.pointer(address).copyMemory(
            from: stub.coldRecord.start, byteCount: stub.size)
        segments.didWrite(at: address)
        counters.candidates.count(segments.bases.record(address), by: 1)
        replace(slot, stub, by: address)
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

    mutating func appendStub(
        of record: RecordView, at address: RecordAddress
    ) -> RecordAddress? {
        let size = record.stubSize
        guard let stub = segments.append(size, to: .stubs) else { return nil }
        record.writeStub(at: segments.bases.pointer(stub), of: address)
        segments.didWrite(at: stub)
        counters.candidates.count(record, by: -1)
        return stub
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

    /// Marks a record that has left the index as dead. If it is the in-memory stub of a spilled
    /// record, the full record on disk is marked too.
    private mutating func retire(_ record: RecordView, at address: RecordAddress) {
        let size = record.footprint
        if record.isStub { markDead(record.coldAddress, record.size) }
        markDead(address, size)
    }

    mutating func markDead(_ address: RecordAddress, _ size: Int) {
        if segments.markDead(address, size) { compactor.end(address.segment) }
    }

    /// Releases the spare segment if it has been unused for a while. Call several times per second.
    package mutating func releaseIdleSpare() { segments.releaseIdleSpare() }

    mutating func markCollectionChanged(_ collection: GrepvineKey) {
        collections.markChanged(collection)
    }
}

/// The removal of records.
extension RecordStore {
    /// Removes a partition's tombstones and expired values from the store and the digest, up to
    /// `stable`, the time up to which the owners have agreed to purge. Returns the number removed.
    package mutating func purge(_ partition: Partition, behind stable: HybridTimestamp) -> Int {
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

    /// Removes all records with timestamps up to `limit`, because they may have been deleted on
    /// other replicas. Returns the number removed.
    package mutating func discard(_ partition: Partition, upTo limit: HybridTimestamp) -> Int {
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

    /// Returns a lower bound on how far the stable point (the time up to which tombstones may be
    /// purged) must advance to free any tombstone of the partition; nil if it has no tombstones.
    package func earliestPurge(in partition: Partition) -> HybridTimestamp? {
        let state = counters[partition]
        return state.tombstones > 0 ? HybridTimestamp(rawValue: state.earliestPurge) : nil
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

/// FLUSHALL (docs/design/deletion.md). It starts a new key index with the few records that stay, and
/// frees whole segments.
extension RecordStore {
    /// Removes all records with timestamps up to `limit`. Listeners learn of the flush, but not of
    /// its keys.
    package mutating func flush(upTo limit: HybridTimestamp) -> FlushedMemory {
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
            addToCounters(RecordWriter.Source(record), replacing: nil)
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
        if segments.states[compactor.victim].isFree { compactor.reset() }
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

/// Making room, which takes all components.
extension RecordStore {
    /// Takes the steps that `RoomStep.next` chooses for records of `size` bytes.
    ///
    /// - Parameters:
    ///   - isTransfer: Whether a move or a recovery sends the records.
    ///   - replacedBytes: Returns the size of the records that the new ones replace, or nil if they
    ///     are superseded.
    @inline(never)
    private mutating func makeRoom(
        toWrite size: Int, isTransfer: Bool, replacedBytes: (borrowing RecordStore) -> Int?
    ) {
        let mode = isEvicting || evictor.mode == .spilling ? evictor.mode : .paused
        guard let replaced = mode == .evicting ? replacedBytes(self) : 0 else { return }
        if mode == .evicting, !isTransfer { evictor.willWrite(size) }
        var growth = max(0, size - replaced)
        var budget = Compactor.urgentScanRatio * (segments.maxSegmentSize + size)
        var last: RoomStep? = nil
        var hadEffect: Bool = false
        // Decided once for all rounds, because the tombstones of evictions lower the room.
        var fitsUnderPressure: Bool?
        while budget > 0,
            let step = RoomStep.next(
                after: last, hadEffect: hadEffect, mode: mode, isTransfer: isTransfer,
                fits: fitsUnderPressure ?? fits(size, growth: growth),
                canAllocate: canAllocate(size))
        {
            last = step
            hadEffect = false
            switch step {
            case .compressForTransfer: compress(toFit: growth + capacity - evictionThresholds.soft)
            case .evict, .evictAgain: evictor.evictInProportion(to: growth, in: &self)
            case .recount:
                if replaced > 0, let left = replacedBytes(self), left < replaced {
                    growth = size
                    hadEffect = true
                }
            case .compress: compress(toFit: growth)
            case .spill: evictor.evictInProportion(to: size, in: &self)
            case .releaseSpare:
                if fitsUnderPressure == nil { fitsUnderPressure = fits(size, growth: growth) }
                segments.releaseSpare()
            case .compact:
                let allowance = segments.totals.sealedBytes / 64
                let scanned = compactor.compact(
                    WorkDebt.batchBytes, allowance: allowance, in: &self)
                budget -= scanned
                hadEffect = scanned > 0
            case .evictForSegment:
                let needed = max(size, capacity - usedBytes)
                let scanned = evictor.evict(WorkDebt.batchBytes, for: needed, in: &self)
                budget -= scanned
                hadEffect = scanned > 0
            }
        }
    }

    /// Switches eviction on or off. A persistent store that does not evict spills values to disk.
    /// Eviction begins only with a call of `setEvictionMode`.
    package mutating func setEvictionPolicy(evicts: Bool, onlyExpiring: Bool = false) {
        guard configuration.memoryLimit != nil,
            evicts != configuration.evicts || onlyExpiring != configuration.evictsOnlyExpiring
        else { return }
        configuration.evictsOnlyExpiring = onlyExpiring
        diskTier.stopReclaiming()
        configuration.evicts = evicts
        configuration.spills = !evicts && segmentLog != nil
        if evicts, !onlyExpiring { evictor.history.allocate() }
        // A partly spilled segment must be finished, which `setEvictionMode` does.
        guard evictor.mode != .spilling else { return }
        _ = evictor.setMode(configuration.spills ? .spilling : .paused, in: &self)
    }
}

/// Expiry.
extension RecordStore {
    /// Returns how many records `expire` should examine.
    package mutating func expiryBudget() -> Int {
        let records = counters.totals.values + counters.totals.tombstones
        return expiryScan.takeBudget(records: records, memoryLimit: configuration.memoryLimit)
    }

    /// Converts expired values to tombstones of the same version, examining about `budget` records
    /// and resuming there on the next call. Partitions in which nothing can have expired yet are
    /// skipped. Returns the number of records examined.
    @discardableResult
    package mutating func expire(budget: Int, now: GrepvineTime) -> Int {
        self.now = now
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
            examined += expirePage(now)
        }
        return examined
    }

    private mutating func expirePage(_ now: GrepvineTime) -> Int {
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
        if expire(budget: 64, now: now) == 0 { expiryScan.idleAt = now }
    }
}

/// The dictionaries in the log, and the reading of compressed values.
///
/// Each dictionary has a file, which is written before any record that uses it. Uncompressed
/// records stay in the log until a checkpoint has synced the dictionary's file.
extension RecordStore {
    /// Returns a record of this store with a readable value, or nil if it is corrupt. The result is
    /// valid until the next mutation, and the next call of this method or of `load`.
    @inline(__always)
    package func original(of record: RecordView) -> RecordView? {
        guard record.isFullRecordValid else { return nil }
        return record.isCompressed ? decompressor.original(of: record, dictionaries.all) : record
    }

    /// Adds a dictionary. Returns false if its id is taken or the log has no space.
    mutating func add(_ dictionary: ValueDictionary) -> Bool {
        guard dictionaries.all[id: dictionary.id] == nil else { return false }
        var file: UInt64?
        if segmentLog != nil {
            // Many values depend on these bytes, so the file has a second copy.
            let marker = LogMarker.dictionary(dictionary)
            file = addFile(of: [marker.record, marker.record])
            guard file != nil else { return false }
        }
        dictionaries.insert(dictionary, file: file)
        return true
    }

    private mutating func addFile(of records: [Record]) -> UInt64? {
        let size = Self.size(ofBatch: records)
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

    /// Restores the dictionaries among a previous boot's files, and returns the other files, which
    /// can then be adopted. A file that has lost one of its copies is written again.
    package mutating func adoptDictionaries(from files: [PersistedSegment]) -> [PersistedSegment] {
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
extension RecordStore {
    /// Attaches the write-ahead log. Every segment created from now on is persisted.
    package mutating func persist(with segmentLog: any WriteAheadLogStorage) {
        segments.persist(with: segmentLog)
    }

    /// Takes over the log from a previous store. The segments in `freed` become deletable, and new
    /// serial numbers start no lower than `next`.
    package mutating func inheritLog(freed: [UInt64], next: UInt64) {
        segments.inheritLog(freed: freed, next: next)
    }

    package var segmentLog: (any WriteAheadLogStorage)? { segments.segmentLog }

    /// Whether anything was appended since the last `drainUnpersisted`.
    package var hasUnpersisted: Bool { segments.hasUnpersisted }

    /// Passes all bytes appended since the last call to `body`, to be written to the log.
    package mutating func drainUnpersisted(
        _ body: (_ serial: UInt64, _ offset: Int, _ bytes: UnsafeRawBufferPointer) -> Void
    ) {
        segments.drainUnpersisted(body)
    }

    /// Appends a metadata record for the node's next boot. The record belongs to no key and is
    /// marked dead at once, so readers never see it. Returns false if there is no space.
    package mutating func persist(metadata value: [UInt8], number: UInt64) -> Bool {
        Self.metadataRecord(value, number: number).withSource { source in
            guard let address = segments.append(source.size, mayUseReserve: true) else {
                return false
            }
            RecordWriter.write(source, at: segments.bases.pointer(address))
            markDead(address, source.size)
            return true
        }
    }

    private static func metadataRecord(_ value: [UInt8], number: UInt64) -> Record {
        let version = GrepvineVersion(clock: HybridTimestamp(rawValue: number), origin: 0)
        return Record(
            key: metadataKey, version: version, contentType: .metadataRecord, value: value)
    }

    private static let metadataKey = GrepvineKey(Array("@n".utf8))

    package var hasFreed: Bool { !segments.freed.isEmpty }

    /// Returns the serial numbers of segments freed since the last call. Delete them from the log
    /// only after the current dead-record bitmaps (`deadRecords`) are durable; otherwise a restart
    /// could revive an old value once the record that replaced or deleted it is gone.
    package mutating func takeFreed() -> [UInt64] { segments.takeFreed() }

    /// The dead-record bitmap of every persisted segment by serial number, including segments with
    /// no dead records.
    package var deadRecords: [UInt64: DeadRecordBitmap] {
        dictionaries.files.reduce(into: segments.deadRecords) { $0[$1] = DeadRecordBitmap() }
    }

    /// The serial number of the next segment, which is higher than all used so far.
    package var nextSerial: UInt64 { segments.nextSerial }

    /// The position at which the log ends once all appended bytes have been written.
    package var logEnd: LogPosition { segments.logEnd }

    /// Notes in the log that it has been synced up to a position.
    package mutating func recordSync(upTo position: LogPosition) {
        segments.recordSync(upTo: position)
    }

    package mutating func reserve(_ keys: Int) { index.reserve(keys) }

    /// Restores a segment from a previous boot, without copying it where possible. Segments may be
    /// adopted in any order: the highest version of each key wins.
    package mutating func adopt(_ persisted: PersistedSegment, dead: DeadRecordBitmap)
        -> SegmentRestoreResult
    {
        let dead = persisted.addingIncompleteBatches(to: dead)
        var outcome = SegmentRestoreResult()
        outcome.corrupt = persisted.corrupt
        outcome.tornBytes = persisted.tornBytes
        let isPatched = persisted.corrupt.allSatisfy { padCorruptRange($0, of: persisted) }
        guard isPatched, persisted.tail > 0, let number = segments.adopt(persisted) else {
            // The segment cannot be used in place, so copy its valid records to new segments.
            for record in persisted.records {
                guard !dead.contains(persisted.offset(of: record)), outcome.add(record) else {
                    continue
                }
                if let record = original(of: record) {
                    _ = merge(record, hash: index.hash(of: record), isCopy: true)
                } else {
                    outcome.addUnreadable(record, of: persisted)
                }
            }
            segments.discard(persisted.serial)
            return outcome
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
                if found.count == Self.adoptBatchSize { adopt(&found, of: persisted, number) }
            } else {
                if isLive { outcome.addUnreadable(record, of: persisted) }
                markDead(RecordAddress(segment: number, offset: offset), record.size)
            }
        }
        adopt(&found, of: persisted, number)
        return outcome
    }

    /// Removes the older versions of keys whose newest record in the log lacks its value, once all
    /// segments are adopted. Such a key is then absent here, and never stale.
    package mutating func removeVersions(before valueless: [(key: GrepvineKey, GrepvineVersion)]) {
        for (key, version) in valueless {
            guard let stored = find(key)?.version, stored < version else { continue }
            key.bytes.withUnsafeBytes { _ = remove($0, hash(of: key), ifVersion: stored) }
        }
    }

    /// Overwrites a corrupt range with one padding record, so that a sequential scan reaches the
    /// next valid record.
    private func padCorruptRange(_ range: Range<Int>, of persisted: PersistedSegment) -> Bool {
        let valueLength = range.count - RecordLayout.headerSize - Self.metadataKey.bytes.count - 1
        guard valueLength >= 0, let segmentLog else { return false }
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
        _ number: Int
    ) {
        for (_, hash) in found { index.prefetch(hash) }
        for (_, hash) in found {
            if let other = index.likelyAddress(hash) { segments.bases.prefetchHeader(at: other) }
        }
        for (record, hash) in found {
            let address = RecordAddress(segment: number, offset: persisted.offset(of: record))
            if !index(record, hash, at: address) {
                markDead(address, record.size)
            } else if record.isCompressed {
                dictionaries.count(record, by: 1)
            }
        }
        found.removeAll(keepingCapacity: true)
    }

    /// Points the key index at a record. Returns false if the key already has this or a newer version.
    private mutating func index(
        _ record: RecordView, _ hash: KeyHash, at address: RecordAddress
    ) -> Bool {
        guard let slot = index.slot(of: record.key, hash, segments.bases) else {
            addToCounters(RecordWriter.Source(record), replacing: nil)
            let indexed = diskTier.addressToIndex(of: record, at: address, in: &self)
            index.insert(hash, indexed, segments.bases)
            return true
        }
        let stored = segments.bases.record(RecordAddress(slot: slot.pointee))
        guard stored.version < record.version else { return false }
        addToCounters(RecordWriter.Source(record), replacing: stored)
        let indexed = diskTier.addressToIndex(of: record, at: address, in: &self)
        replace(slot, stored, by: indexed)
        return true
    }
}
