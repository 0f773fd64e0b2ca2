import GrepvineCompression
package import GrepvineDistCore

/// A node's log-structured record store: versioned records in append-only segments, located through
/// a hash index.
///
/// The store is confined to one thread; other threads read from `snapshot()`. No call blocks, and a
/// single-key call costs at most its own record, one index page and a proportional amount of
/// compaction.
///
/// Everything that changes the store is in this file. Extensions in other files only read it.
///
/// `@unchecked Sendable`: the store is the sole owner of its memory and is noncopyable.
package struct RecordStore: ~Copyable, @unchecked Sendable {
    package private(set) var configuration: StoreConfiguration
    private(set) var index: KeyIndex
    private(set) var segments: SegmentTable
    private(set) var counters = RecordCounters()
    /// The part of the memory limit that the store leaves to the rest of the process. It counts as
    /// used, like the store's own tables.
    package var yieldedBytes = 0
    private(set) var compactor = CompactionState()
    private var fullCompaction = FullCompaction()
    private var compressor = CompressionState()
    private(set) var dictionaries = DictionaryTable()
    private let decompressor = RecordDecompressor()
    private var expiryScan = ExpiryScan()
    private(set) var evictor: EvictionScanState
    private var demotion = DemotionScan()
    private(set) var indexReservation: SearchIndexReservation
    private var versionHistory = SupersededVersions()
    /// The latest wall-clock time passed to the store, used to detect expired values.
    private var now = GrepvineTime(milliseconds: .min)
    /// The keys of the stored commit records and their parts.
    package private(set) var commitRecords: Set<GrepvineKey> = []
    package private(set) var collections = CollectionRegistry()
    /// The store only appends to this buffer. Its listeners set its filters and empty it.
    package var keyChanges = KeyChangeBuffer()
    /// The partition of each record found corrupt on disk since the last `takeCorruptPartitions`.
    private var corruptOnDisk: [Partition] = []
    /// The number of writes rejected at the memory limit, counting each retry.
    package private(set) var rejectedMerges: UInt64 = 0

    package init(configuration: StoreConfiguration) {
        self.configuration = configuration
        index = KeyIndex(configuration)
        evictor = EvictionScanState(configuration)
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
    /// has a memory limit. Read its value through `original(of:)`, unless it is a witness.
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
        counters.totals.largeValues > 0 || hasLargeCompressedValues || hasWitnesses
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
            evictions: evictor.counts,
            coldBytes: segments.totals.coldBytes - segments.totals.coldDeadBytes,
            compression: compression, witnesses: counters.totals.witnesses,
            witnessedBytes: counters.totals.witnessedBytes)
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
        compressor = CompressionState()
        dictionaries = DictionaryTable()
        evictor = EvictionScanState(configuration)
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
        precondition(!record.isWitness || !record.isStub, "a witness on disk cannot be merged")
        if record.isWitness, let rewritten = storedValue(rewrittenBy: record, hash) {
            return rewritten.withSource { merge($0, hash, expected, isCopy: isCopy, admission) }
        }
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
        if keyChanges.isActive {
            keyChanges.record(source, hash, replacing: stored, isCopy: isCopy)
        }
        write(source, hash, at: address, replacing: stored, in: slot)
        if mayHaveBeenEvicted, source.kind == .value {
            clearEviction(of: source.key, hash)
        }
        expiryScan.didWrite(size)
        compactInProportion(to: size)
        return .accepted
    }

    /// Writes a record to space that was allocated for it, and makes it the key's newest record.
    @inline(__always)
    private mutating func write(
        _ source: RecordWriter.Source, _ hash: KeyHash, at address: RecordAddress,
        replacing stored: RecordView?, in slot: UnsafeMutablePointer<UInt64>?
    ) {
        RecordWriter.write(source, at: segments.bases.pointer(address))
        segments.didWrite(at: address)
        addToCounters(source, replacing: stored)
        if let slot, let stored {
            if configuration.evicts { willReplace(stored, in: slot, with: source, hash) }
            versionHistory.insert(versionOf: stored)
            replace(slot, stored, by: address)
        } else {
            costlyInvariant(
                evictionLimit(source, hash, isCopy: true) == nil, rule: "E1",
                "version \(source.version) does not return after its eviction")
            index.insert(hash, address, segments.bases)
            if configuration.evicts, source.kind == .value, startsAsRead(source, hash) {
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
        let original = stored.map { $0.isStub || $0.isWitness ? old : $0.originalSize } ?? 0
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
        compactInProportion(to: size)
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
            if record.isWitness { recomputed.countWitness(of: record.valueLength, by: 1) }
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
            && !stored.isTombstone && !stored.isExpiring && !stored.lacksPlainValue
            && !stored.isStub && stored.size == size && witnessedLength == nil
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
            stored.valueLength == witnessedLength ?? value.count, stored.stamp == stamp
        else {
            return false
        }
        // A spilled value is assumed to be equal, to avoid a disk read.
        guard !stored.isStub, !stored.isWitness, witnessedLength == nil else { return true }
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
        if record.isWitness { witnessedLength = record.valueLength }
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
        if source.kind == .value { evictor.didFindCandidate(in: address.segment) }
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
        compactInProportion(to: size)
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
        if keyChanges.isActive { keyChanges.record(source, hash, replacing: stored, isCopy: false) }
        if hasEvicted, stored?.isTombstone ?? true, source.kind == .value {
            clearEviction(of: source.key, hash)
        }
        write(source, hash, at: address, replacing: stored, in: slot)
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

/// Compaction, and the removal of records.
extension RecordStore {
    /// Compacts sealed segments with a high share of dead data, scanning about `bytes` bytes, and
    /// converts expired values to tombstones. Writes already do the compaction that they need;
    /// periodic calls reclaim most of the remaining dead space, except in a persistent store, where
    /// every byte moved is also written to disk. Returns the bytes scanned, or 0 if there was
    /// nothing to do.
    @discardableResult
    package mutating func compact(budget bytes: Int, now: GrepvineTime) -> Int {
        self.now = now
        // Writes let dead records borrow the memory of the search indexes that are not built yet.
        let allowance = deadAllowance(
            sparing: max(0, searchIndexBudget() - segments.totals.searchIndexBytes))
        let isEager = segmentLog?.isOutOfSpace ?? !isKeepingIndexes
        return compact(
            bytes, allowance: isEager ? min(allowance, segments.totals.sealedBytes / 16) : allowance
        )
    }

    /// Whether compaction waits for writes to pause. Moved records lose their search index, and
    /// keeping little dead space under steady writes would move all of them again and again.
    private var isKeepingIndexes: Bool {
        segments.totals.searchIndexBytes > 0
            && compactor.recentBytes > segments.totals.sealedBytes / 1024
    }

    /// Compacts until a segment's file can be deleted, in memory or on disk, because the log's
    /// reserve is running out. Does nothing if the log has fewer than `minDeadBytes` to reclaim.
    package mutating func compactForLogSpace(minDeadBytes: Int) {
        while !hasFreed,
            segments.totals.sealedDeadBytes + segments.totals.coldDeadBytes >= minDeadBytes
        {
            if compactor.victim == 0 {
                let victims = [false, true].compactMap {
                    bestCompactionVictim(isCold: $0)
                }
                let best = victims.max {
                    segments.states[$0].deadShare < segments.states[$1].deadShare
                }
                guard let best else { return }
                beginCompaction(of: best)
            }
            guard compactGroup() != nil else { return }
        }
    }

    /// Releases the spare segment if it has been unused for a while. Call several times per second.
    package mutating func releaseIdleSpare() { segments.releaseIdleSpare() }

    /// The dead bytes tolerated before writes trigger compaction: a quarter of the bytes in sealed
    /// segments, or less near the memory limit.
    private func deadAllowance(sparing spared: Int = 0) -> Int {
        let quarter = segments.totals.sealedBytes / 4
        guard let limit = configuration.memoryLimit else { return quarter }
        let others = allocatedBytes + spared - segments.totals.deadBytes
        let free = limit - others - headroomToMap
        return min(quarter, max(segments.totals.sealedBytes / 32, free))
    }

    /// Returns the next segment to compact; nil if there is too little to reclaim.
    private func nextToCompact(_ allowance: Int) -> Int? {
        if needsCompaction(allowance), let victim = bestCompactionVictim(isCold: false) {
            return victim
        }
        // A segment spilled to disk comes second: compacting it loads its live records into memory.
        return needsColdCompaction ? bestCompactionVictim(isCold: true) : nil
    }

    private var needsColdCompaction: Bool {
        guard hasColdValues else { return false }
        if compactor.loadsColdSegments { return usedBytes <= evictionThresholds.hard }
        return segments.totals.coldDeadBytes * 5 > segments.totals.coldBytes && !isNearLimit
    }

    /// Returns the sealed segment with the highest share of dead bytes, on disk if `isCold` and
    /// otherwise in memory. Skips the segments that are being scanned for eviction or compression.
    private func bestCompactionVictim(isCold: Bool) -> Int? {
        let states = segments.states
        let busy = [evictionVictim, compressionVictim]
        let minDeadBytes = isCold && compactor.loadsColdSegments ? 0 : 1
        return states.indices.filter {
            !states[$0].isOpen && states[$0].deadBytes >= minDeadBytes
                && states[$0].isCold == isCold && !busy.contains($0)
        }.max { states[$0].deadShare < states[$1].deadShare }
    }

    private func needsCompaction(_ allowance: Int) -> Bool {
        var mostlyDead = segments.totals.mostlyDeadCount
        var deadBytes = segments.totals.sealedDeadBytes
        guard mostlyDead > 0 || deadBytes > allowance else { return false }
        func exclude(_ number: Int) {
            guard !segments.states[number].isOpen else { return }
            deadBytes -= segments.states[number].deadBytes
            if segments.states[number].isMostlyDead { mostlyDead -= 1 }
        }
        exclude(evictionVictim)
        if compressionVictim != evictionVictim { exclude(compressionVictim) }
        return mostlyDead > 0 || deadBytes > allowance
    }

    /// Performs compaction work in proportion to the size of a record just written or removed.
    private mutating func compactInProportion(to size: Int) {
        let hasWork =
            compactor.victim != 0 || needsCompaction(deadAllowance()) || needsColdCompaction
        guard let debt = compactor.charge(size, hasWork: hasWork, isUrgent: hasWork && isNearLimit)
        else { return }
        compact(debt, allowance: deadAllowance())
    }

    @discardableResult
    private mutating func compact(_ budget: Int, allowance: Int) -> Int {
        var scanned = 0
        while scanned < budget {
            if compactor.victim == 0 {
                guard let victim = nextToCompact(allowance) else { break }
                beginCompaction(of: victim)
            }
            guard let size = compactGroup() else { break }
            scanned += size
        }
        return scanned
    }

    mutating func beginCompaction(of number: Int) {
        let isSealed = !segments.states[number].isFree && !segments.states[number].isOpen
        invariant(isSealed, "only a sealed segment is compacted, unlike \(number)")
        invariant(
            evictor.mode != .spilling || number != evictionVictim, rule: "D3",
            "segment \(number) is not compacted while the index points at stubs for a part of it")
        compactor.begin(number)
    }

    /// Moves the next few live records out of the segment being compacted. Returns the bytes
    /// scanned; nil if space ran out or a disk read is pending.
    private mutating func compactGroup() -> Int? {
        let victim = compactor.victim
        let start = compactor.position
        guard !segments.states[victim].isCold else { return compactColdRecord() }
        var group = group(in: victim, from: start)
        compactor.resume(at: group.end)
        for number in 0..<group.count {
            let (from, hash) = group[number]
            guard move(segments.bases.record(from), from, hash) else {
                compactor.resume(at: from.offset)
                return nil
            }
        }
        return group.end - start
    }

    /// Moves one live record out of the segment being compacted, or converts it to a tombstone if
    /// it has expired. Moving the last live record frees the segment and ends its compaction.
    private mutating func move(
        _ record: RecordView, _ from: RecordAddress, _ hash: KeyHash
    ) -> Bool {
        let slot = slot(ofLiveRecordAt: from, hash)
        if record.isExpiring, record.isExpired(at: now) {
            return convertToTombstone(record, slot)
        }
        // Each change to a large collection leaves a chunk's tombstone, which outlives many chunks.
        // Among new records it would be moved again and again.
        if record.isTombstone, InternalKey.contains(record.key), canSpareOpenSegment,
            move(record, slot, to: .unspillable)
        {
            return true
        }
        // A store whose peers make all the room never scans its small queue, so it promotes here.
        var queue = segments.states[from.segment].queue
        if isEvicting, segments.states[from.segment].isInSmallQueue, slot.frequency > 0 {
            queue = .main
            slot.frequency = 1
        }
        // Demotion empties the segments of new records, so a record there would soon move again.
        if queue == .new, demotion.isEnabled, hasWitnesses { queue = .compressed }
        return move(record, slot, to: queue, mayUseReserve: true)
    }

    @inline(__always)
    private func slot(ofLiveRecordAt address: RecordAddress, _ hash: KeyHash)
        -> UnsafeMutablePointer<UInt64>
    {
        guard let slot = index.slot(at: address, hash) else {
            invariantFailure("the key index points at the live record at \(address)")
        }
        return slot
    }

    /// Whether a further open segment takes no memory or log space that records need.
    private var canSpareOpenSegment: Bool {
        allocatedBytes < (configuration.memoryLimit ?? .max) / 2 && !configuration.evictsOrSpills
            && segmentLog?.isOutOfSpace != true
    }

    /// Copies a record, or the in-memory stub of a spilled one, to the open segment of `queue` and
    /// updates its index slot. Returns false if there is no space.
    private mutating func move(
        _ record: RecordView, _ slot: UnsafeMutablePointer<UInt64>, to queue: SegmentCategory,
        mayUseReserve: Bool = false
    ) -> Bool {
        let from = RecordAddress(slot: slot.pointee)
        let size = record.footprint
        if !dictionaries.outdated.isEmpty,
            recompress(at: from, slot, to: queue, mayUseReserve: mayUseReserve)
        {
            return true
        }
        guard let to = segments.append(copyOf: record, to: queue, mayUseReserve: mayUseReserve)
        else {
            return false
        }
        compactor.copiedBytes += UInt64(size)
        KeyIndex.move(slot, to: to)
        markDead(from, size)
        return true
    }

    /// Rewrites an expired value as a tombstone with the same version and expiry. The partition
    /// digest covers only keys and versions, so it does not change.
    private mutating func convertToTombstone(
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

    private mutating func markDead(_ address: RecordAddress, _ size: Int) {
        if segments.markDead(address, size) { compactor.end(address.segment) }
    }

    /// Starts a full compaction. Returns false if the log has no space for a new file.
    package mutating func beginFullCompaction() -> Bool {
        let boundary = segments.nextSerial
        guard segments.sealAll() else { return false }
        fullCompaction = FullCompaction(boundary: boundary)
        dictionaries.outdated = dictionaries.all.map(\.id)
        compressor.begin(0, serial: 0)
        compressor.forgetDictionary()
        return true
    }

    /// Ends or abandons a full compaction. Returns the number of old dictionaries still in use.
    package mutating func endFullCompaction() -> Int {
        removeUnusedDictionaries()
        defer {
            fullCompaction = FullCompaction()
            dictionaries.outdated = []
        }
        return dictionaries.outdated.count
    }

    /// The live bytes that the full compaction has yet to move. Writes never add to them.
    package var bytesAwaitingFullCompaction: Int {
        oldSegments.reduce(0) { $0 + segments.states[$1].tail - segments.states[$1].deadBytes }
    }

    private var oldSegments: [Int] {
        let states = segments.states
        let boundary = fullCompaction.boundary
        return states.indices.filter { !states[$0].isFree && states[$0].serial < boundary }
    }

    /// Does about `budget` bytes of a full compaction. Returns whether it made progress.
    package mutating func continueFullCompaction(budget: Int) -> Bool {
        guard fullCompaction.boundary > 0 else { return false }
        fullCompaction.work = 0
        // Spilled records pass through memory.
        if evictor.mode == .spilling { evict(2 * budget, for: 0) }
        while fullCompaction.work < budget, let scanned = compactOldGroup() {
            fullCompaction.work += max(1, scanned)
        }
        return fullCompaction.work > 0
    }

    private mutating func compactOldGroup() -> Int? {
        guard compactor.victim == 0 else { return compactGroup() }
        // The order of the queues is kept, so that eviction still finds the oldest records first.
        let next = oldSegments.min {
            segments.states[$0].queuePosition < segments.states[$1].queuePosition
        }
        guard let next, !(hasFreed && segmentLog?.isOutOfSpace == true),
            !segments.states[next].isCold || usedBytes - 2 * segments.maxSegmentSize <= capacity
        else { return nil }
        // The index points at stubs for a part of this segment, so its spilling must end first.
        if next == evictionVictim, evictor.mode == .spilling { return spillGroup(force: false) }
        beginCompaction(of: next)
        return compactGroup()
    }

    /// Replaces a record that uses an outdated dictionary with a copy that does not. Returns false,
    /// and leaves the record in place, if it uses none, is corrupt or would not fit.
    ///
    /// - Parameter address: The place of the full record, which may be on disk.
    @inline(never)
    private mutating func recompress(
        at address: RecordAddress, _ slot: UnsafeMutablePointer<UInt64>, to queue: SegmentCategory,
        mayUseReserve: Bool
    ) -> Bool {
        // The store's own decompressor may hold the source of a merge.
        let stored = segments.bases.record(address)
        let decompressor = RecordDecompressor()
        defer { withExtendedLifetime(decompressor) {} }
        guard !stored.isStub, stored.isCompressed,
            dictionaries.outdated.contains(stored.dictionaryID), stored.hasValidChecksum,
            let dictionary = successor(of: stored.dictionaryID, at: address),
            dictionary.id != stored.dictionaryID,
            let record = decompressor.original(of: stored, dictionaries.all)
        else { return false }
        let bytes = fullCompaction.compress(record, with: dictionary)
        guard
            configuration.memoryLimit == nil || bytes.count <= stored.size
                || reserveAdmits(bytes.count, freeing: stored.size, .repair)
        else { return false }
        return bytes.withUnsafeBytes {
            let copy = RecordView(start: $0.baseAddress.unsafelyUnwrapped)
            return install(copy, in: slot, to: queue, mayUseReserve: mayUseReserve)
        }
    }

    /// Returns the dictionary for those values of a segment that use dictionary `id`. The result is
    /// that same dictionary if they have to keep it.
    private mutating func successor(of id: UInt32, at address: RecordAddress) -> ValueDictionary? {
        let serial = segments.states[address.segment].serial
        if let known = fullCompaction.successor(of: id, in: serial),
            let dictionary = dictionaries.all[id: known]
        {
            return dictionary
        }
        fullCompaction.setSuccessor(id, of: id, in: serial)
        // A value from a damaged dictionary must not get a valid checksum.
        guard !dictionaries.repair().contains(id) else { return nil }
        let sample = sample(using: id, from: address)
        fullCompaction.work += sample.valueBytes
        let candidates = [.empty] + dictionaries.active
        let chosen =
            sample.chooseDictionary(among: candidates, newSize: newDictionarySize, isFast: false)
            ?? .empty
        if dictionaries.all[id: chosen.id]?.content.bytes.elementsEqual(chosen.content.bytes)
            == true
        {
            // An old dictionary that the live values reproduce holds nothing else.
            dictionaries.outdated.removeAll { $0 == chosen.id }
        } else if !add(chosen) {
            return nil
        }
        fullCompaction.setSuccessor(chosen.id, of: id, in: serial)
        return chosen
    }

    /// Samples the next live values of a segment that use a dictionary.
    private func sample(using id: UInt32, from start: RecordAddress) -> ValueSample {
        let size = ValueSample.trainingBytes
        let state = segments.states[start.segment]
        let decompressor = RecordDecompressor()
        defer { withExtendedLifetime(decompressor) {} }
        var sample = ValueSample(size: size, of: size)
        var offset = start.offset
        while offset < min(state.tail, start.offset + 4 * size), sample.valueBytes < size,
            let record = RecordView.validated(
                segments.writtenBytes(at: RecordAddress(segment: start.segment, offset: offset)),
                checkingCRC: true, isStored: true)
        {
            if record.isCompressed, record.dictionaryID == id, !state.dead.contains(offset),
                !(record.isExpiring && record.isExpired(at: now)),
                let original = decompressor.original(of: record, dictionaries.all)
            {
                sample.add(original.value)
            }
            offset += record.size
        }
        return sample
    }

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

    private mutating func removeAll(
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
    private mutating func remove(_ address: RecordAddress, _ hash: KeyHash) {
        guard let slot = index.slot(at: address, hash) else { return }
        remove(slot, hash)
    }

    private mutating func remove(_ slot: UnsafeMutablePointer<UInt64>, _ hash: KeyHash) {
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

    /// Evicts values that have expired or were not read recently, scanning about `bytes` bytes. It
    /// makes room below `evictionThresholds.soft` for the writes of the next tick, so that they need
    /// not evict. Returns the bytes scanned, or 0 if there was nothing to do.
    @discardableResult
    package mutating func evict(budget bytes: Int, now: GrepvineTime) -> Int {
        self.now = now
        guard configuration.evictsOrSpills else { return 0 }
        let headroom = isEvicting ? min(evictor.bytesPerTick, capacity / 64) : 0
        return evict(bytes, for: headroom)
    }

    /// Whether the key is in the ghost queue, so that a larger store would still hold it.
    package func wasRecentlyEvicted(_ hash: KeyHash) -> Bool {
        configuration.evicts && evictor.ghosts.contains(hash)
    }

    /// Evicts about this many bytes soon, for another owner. Requests do not add up.
    package mutating func makeRoom(_ bytes: Int) {
        if isEvicting { evictor.request(bytes) }
    }

    /// Lets the records of these partitions survive the next eviction scan. In a large store,
    /// `continueMarking` does most of the work.
    package mutating func markAsRead(in partitions: PartitionSet) {
        evictor.unmarked.formUnion(partitions)
        continueMarking()
    }

    /// The number of records that one call marks as read, in about half a millisecond.
    private static let marksPerSlice = 64 << 10

    /// Returns whether another call is needed.
    @discardableResult
    package mutating func continueMarking() -> Bool {
        var marked = 0
        while marked < Self.marksPerSlice, let partition = evictor.unmarked.popFirst() {
            index.forEachSlot(in: partition) { $0.markAsRead() }
            marked += keys(in: partition)
        }
        return !evictor.unmarked.isEmpty
    }

    /// Ages the estimates that eviction keeps. Call about ten times per second.
    package mutating func tickEviction() {
        guard configuration.memoryLimit != nil else { return }
        evictor.tick()
        if isEvicting, mayLackRoom(for: 0) { evictor.history.prepareNextPage() }
    }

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
        var budget = CompactionState.urgentScanRatio * (segments.maxSegmentSize + size)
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
            case .evict, .evictAgain: evictInProportion(to: growth)
            case .recount:
                if replaced > 0, let left = replacedBytes(self), left < replaced {
                    growth = size
                    hadEffect = true
                }
            case .compress: compress(toFit: growth)
            case .spill: evictInProportion(to: size)
            case .releaseSpare:
                if fitsUnderPressure == nil { fitsUnderPressure = fits(size, growth: growth) }
                segments.releaseSpare()
            case .compact, .evictForSegment:
                let scanned =
                    step == .compact
                    ? compact(WorkDebt.batchBytes, allowance: segments.totals.sealedBytes / 64)
                    : evict(WorkDebt.batchBytes, for: max(size, capacity - usedBytes))
                budget -= scanned
                hadEffect = scanned > 0
            }
        }
    }

    /// Performs eviction work in proportion to the size of an incoming record.
    private mutating func evictInProportion(to size: Int) {
        guard needsRoom(for: size) else { return evictor.didFindRoom() }
        let isUrgent = lastingBytes + size > evictionThresholds.hard
        guard let debt = evictor.charge(size, isUrgent: isUrgent) else { return }
        let isPaced = isEvicting && !isUrgent && evictor.requestedBytes == 0
        evict(
            debt, for: size, freeingAtMost: isPaced ? EvictionScanState.share(forDebt: debt) : .max)
    }

    @discardableResult
    private mutating func evict(_ budget: Int, for size: Int, freeingAtMost share: Int = .max)
        -> Int
    {
        guard evictor.mode != .paused else { return 0 }
        let initialBytes = lastingBytes
        var scanned = 0
        var mayDemote = demotion.isEnabled && isEvicting
        while scanned < budget, needsRoom(for: size), initialBytes - lastingBytes < share,
            !evictor.notices.isFull
        {
            if scanned == 0, expiryScan.idleAt != now, expire(budget: 64, now: now) == 0 {
                expiryScan.idleAt = now
            }
            let isUrgent = lastingBytes + size > evictionThresholds.hard
            if mayDemote, let number = demotion.nextSegment(in: segments) {
                let before = liveBytes
                scanned += demoteGroup(in: number)
                // An urgent write cannot wait for a long scan that frees nothing.
                if !isUrgent || liveBytes < before { continue }
            } else {
                mayDemote = false
            }
            guard evictionVictim != 0 || chooseVictim() else { break }
            guard evictor.mode == .spilling else {
                let groupBytes = evictGroup(isUrgent: isUrgent)
                evictor.didScan(groupBytes, isUrgent: isUrgent)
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
    var evictionVictim: Int { evictor.victim(in: segments) }

    private mutating func chooseVictim() -> Bool {
        let isSpilling = evictor.mode == .spilling
        let isVolatile = configuration.evictsOnlyExpiring && !isSpilling
        guard !isVolatile || counters.totals.expiring > expiringInternalKeys,
            let victim = evictor.beginScan(in: segments)
        else { return false }
        // Stop compacting a segment that is about to be spilled to disk: the index will point at
        // in-memory stubs instead of its records.
        if isSpilling { compactor.end(victim) }
        return true
    }

    /// Examines the next few records of the segment being scanned for eviction, and evicts the
    /// eligible ones. Returns the bytes scanned.
    private mutating func evictGroup(isUrgent: Bool) -> Int {
        let victim = evictionVictim
        let start = evictor.position
        var group = group(in: victim, from: start)
        evictor.resume(at: group.end)
        var hasCandidate = false
        for number in 0..<group.count {
            let (from, hash) = group[number]
            if examine(from, hash, isUrgent: isUrgent) { hasCandidate = true }
        }
        if hasCandidate { evictor.didFindCandidate(in: victim) }
        if evictionVictim != 0, group.end >= segments.states[victim].tail {
            segments.moveToMainQueue(victim)
            evictor.endScan()
            compressor.searchedAt = 0
        }
        return group.end - start
    }

    /// Evicts a record of the scanned segment, or lowers its frequency. Returns whether the record
    /// is a candidate for eviction at all.
    private mutating func examine(_ from: RecordAddress, _ hash: KeyHash, isUrgent: Bool) -> Bool {
        guard let slot = index.slot(at: from, hash), evictor.decides(hash) else {
            return false
        }
        let record = segments.bases.record(from)
        if record.contentType.isChunk, !record.isTombstone {
            // A root that is rewritten all the time is never scanned. If the scan finds nothing
            // else, such a collection is what fills the memory.
            guard !configuration.evictsOnlyExpiring else { return false }
            if evictor.isStuck(liveBytes: liveBytes),
                let chunk = InternalKey.parseChunk(Array(record.key))
            {
                evictCollection(chunk.collection)
            }
            return true
        }
        guard policyMayTake(record) else { return false }
        if slot.frequency == 0 || record.isExpired(at: now) {
            evict(record, in: slot, hash)
            return true
        }
        // An urgent scan can reach the record again before any read, so it lowers less.
        if isInMainQueue(slot) { slot.frequency /= 2 } else if !isUrgent { slot.frequency = 1 }
        if !isUrgent { slot.popularity /= 2 }
        if isDemotable(record) { demote(record, in: slot, to: .main) }
        return true
    }

    /// The tombstone of a delete is never evicted: it must stay until all owners have it. Neither
    /// is a commit record or a system record, which no client could write again.
    private func policyMayTake(_ record: RecordView) -> Bool {
        if configuration.evictsOnlyExpiring {
            return record.isExpiring && !record.contentType.isPinned && !record.contentType.isChunk
                && !record.isExpired(at: evictor.time + .milliseconds(1))
        }
        return record.isExpired(at: now) || !record.isTombstone && !record.contentType.isPinned
    }

    /// Evicts a record by this store's own decision, and notifies the other owners.
    private mutating func evict(
        _ record: RecordView, in slot: UnsafeMutablePointer<UInt64>, _ hash: KeyHash
    ) {
        guard !configuration.evictsOnlyExpiring else {
            return replaceByTombstone(record, in: slot, hash)
        }
        let isExpired = record.isExpired(at: now)
        if isExpired { evictor.counts.expired += 1 } else { evictor.counts.unread += 1 }
        evictor.notices.queueForOwners(record.key, record.version)
        let version = record.version
        let collection = record.contentType.isChunked ? GrepvineKey(Array(record.key)) : nil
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
        costlyInvariant(
            record.clock
                <= evictor.history.limit(of: EvictionHistory.keyID(of: record.key), hash.partition),
            rule: "E1", "the history covers the evicted version \(record.version)")
        if segments.isPersistent { evictor.notices.queueForLog(record.key, record.version) }
        willEvict(record, in: slot, hash)
        remove(slot, hash)
    }

    /// Accounts for an eviction under either policy, whichever owner has decided it.
    private mutating func willEvict(
        _ record: RecordView, in slot: UnsafeMutablePointer<UInt64>, _ hash: KeyHash
    ) {
        evictor.willEvict(record.footprint)
        guard record.isLive(at: now), !record.contentType.isChunk else { return }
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
    private mutating func startsAsRead(_ source: RecordWriter.Source, _ hash: KeyHash) -> Bool {
        evictor.ghosts.readmit(hash, storedKeys: liveKeys)
            || source.version.isReadModifyWrite
                && source.witnessedLength ?? source.value.count <= Self.maxLockSize
    }

    /// Accounts for a new version of a key, which is appended to the small queue. A key of the main
    /// queue or the ghost queue is marked, so that it moves on to the main queue.
    private mutating func willReplace(
        _ stored: RecordView, in slot: UnsafeMutablePointer<UInt64>,
        with source: RecordWriter.Source, _ hash: KeyHash
    ) {
        if source.kind == .value {
            let isRead = stored.isTombstone ? startsAsRead(source, hash) : isInMainQueue(slot)
            if isRead { slot.markAsRead() }
        } else if stored.contentType.isChunk {
            evictor.countOrphans(-stored.footprint)
        } else if source.version == stored.version.afterEviction {
            willEvict(stored, in: slot, hash)
            guard stored.contentType.isChunked else { return }
            let collection = GrepvineKey(Array(stored.key))
            for name in chunkNames(of: collection) {
                evictor.countOrphans(find(InternalKey.chunk(name, of: collection))?.footprint ?? 0)
            }
        }
    }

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
}

/// Witnesses (rule E3). A store that needs room first *demotes* the values that another owner holds.
/// A witness replaces its value in the way that compaction moves a record, so versions and digests
/// do not change.
extension RecordStore {
    package var hasWitnesses: Bool { counters.totals.witnesses > 0 }

    package func hasWitnesses(in partition: Partition) -> Bool { counters[partition].witnesses > 0 }

    package var partitionsWithWitnesses: PartitionSet {
        hasWitnesses ? PartitionSet(Partition.all.filter { hasWitnesses(in: $0) }) : PartitionSet()
    }

    package func hasWitness(of key: GrepvineKey, _ version: GrepvineVersion) -> Bool {
        find(key).map { $0.isWitness && $0.version == version } ?? false
    }

    /// Returns the key's record if it is a witness. Costs no lookup in a partition without any.
    @inline(__always)
    package func witness(of key: UnsafeRawBufferPointer, _ hash: KeyHash) -> RecordView? {
        guard hasWitnesses, hasWitnesses(in: hash.partition) else { return nil }
        return find(key, hash).flatMap { $0.isWitness ? $0 : nil }
    }

    /// Whether the key is read so often that every owner should have its value.
    package func isPopular(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> Bool {
        index.slot(of: key, hash, segments.bases)?.isPopular ?? false
    }

    /// The partitions whose values another owner holds.
    package var demotablePartitions: PartitionSet { demotion.partitions }

    /// The number of segments that the store has sealed.
    package var sealCount: UInt64 { segments.sealCount }

    /// Lets the store demote the values that it had in these partitions at the mark, and no others.
    package mutating func allowDemotion(in partitions: PartitionSet, upTo mark: DemotionMark) {
        if demotion.enable(in: partitions, upTo: mark) { segments.restartDemotion() }
    }

    /// Ends demotion in all other partitions.
    package mutating func restrictDemotion(to partitions: PartitionSet) {
        demotion.restrict(to: partitions)
    }

    /// Appends the witness of a stored value that an owner other than its holder would demote.
    /// Returns false for any other record.
    package func appendWitness(of record: RecordView, to output: inout [UInt8]) -> Bool {
        guard record.mayBecomeWitness(minLength: configuration.minWitnessLength),
            !isPopular(record.key, hash(of: record)), let witness = makeWitness(of: record)
        else { return false }
        let offset = output.count
        output.append(contentsOf: repeatElement(0, count: record.witnessSize))
        output.withUnsafeMutableBytes {
            record.write(witness, at: $0.baseAddress.unsafelyUnwrapped + offset)
        }
        return true
    }

    /// Returns nil if the value is corrupt.
    private func makeWitness(of record: RecordView) -> Witness? {
        original(of: record).map { Witness(of: $0.value.bytes) }
    }

    /// Returns a copy of the stored value under the version of a newer witness of the same bytes.
    /// Other owners write such a witness when they fence the key without its holder (rule E6).
    @inline(never)
    private func storedValue(rewrittenBy rewrite: RecordView, _ hash: KeyHash) -> Record? {
        guard let stored = find(rewrite.key, hash), stored.version < rewrite.version,
            !stored.isTombstone, !stored.isWitness, stored.valueLength == rewrite.valueLength,
            let value = original(of: stored)?.value, Witness(of: value.bytes) == rewrite.witness
        else { return nil }
        return Record(
            key: GrepvineKey(Array(rewrite.key)), version: rewrite.version, expiry: rewrite.expiry,
            contentType: rewrite.contentType, value: Array(value), stamp: rewrite.stamp)
    }

    /// Stores a value in place of its witness, if there is one. Returns false if there is no room.
    package mutating func restore(_ value: RecordView, hash: KeyHash) -> Bool {
        func witness(in store: borrowing RecordStore) -> RecordView? {
            store.witness(of: value.key, hash).flatMap {
                $0.version == value.version && $0.contentType == value.contentType ? $0 : nil
            }
        }
        guard !value.isTombstone, !value.isWitness else { return true }
        if mayLackRoom(for: value.size) {
            // A new holder receives values in bulk, and must compress them instead of evicting.
            makeRoom(toWrite: value.size, isTransfer: !isPopular(value.key, hash)) {
                witness(in: $0)?.footprint
            }
        }
        guard let stored = witness(in: self),
            let slot = index.slot(of: value.key, hash, segments.bases)
        else { return true }
        var source = RecordWriter.Source(value)
        source.stored = value.start
        guard let address = allocate(for: source, replacing: stored, .ordinary) else {
            return false
        }
        RecordWriter.write(source, at: segments.bases.pointer(address))
        if isInMainQueue(slot) { slot.markAsRead() }
        exchangeForm(of: stored, in: slot, for: address)
        compactInProportion(to: source.size)
        return true
    }

    /// Evicts a witness whose value no owner has, and notifies the other owners.
    package mutating func evictWitness(_ key: GrepvineKey, _ version: GrepvineVersion) -> Bool {
        guard hasWitness(of: key, version) else { return false }
        key.bytes.withUnsafeBytes { evictor.notices.queueForOwners($0, version) }
        evict(key)
        return true
    }

    /// Whether most of a segment's values are about to be demoted, and so not worth compressing.
    func expectsDemotion(of state: SegmentState) -> Bool {
        state.queue == .new && state.awaitsDemotion && demotion.isEnabled && hasWitnesses
            && usedBytes > evictionThresholds.soft - capacity / 16
    }

    @inline(__always)
    private func isDemotable(_ record: RecordView) -> Bool {
        demotion.isEnabled && demotion.partitions.contains(record.partition)
            && record.clock <= demotion.mark.clock
            && record.mayBecomeWitness(minLength: configuration.minWitnessLength)
    }

    /// Demotes what it can of the next few records of a segment. Returns the bytes scanned.
    private mutating func demoteGroup(in number: Int) -> Int {
        let start = segments.states[number].demotedEnd
        let queue: SegmentCategory = segments.states[number].queue == .main ? .main : .compressed
        var group = group(in: number, from: start)
        segments.didDemote(in: number, upTo: group.end)
        if !segments.states[number].awaitsDemotion {
            compressor.searchedAt = 0
            compressor.exhaustedAt = 0
        }
        for position in 0..<group.count {
            let (address, hash) = group[position]
            let record = segments.bases.record(address)
            guard isDemotable(record), let slot = index.slot(at: address, hash) else { continue }
            demote(record, in: slot, to: queue)
        }
        return group.end - start
    }

    /// Replaces a value by its witness, unless it is popular or there is no space.
    private mutating func demote(
        _ record: RecordView, in slot: UnsafeMutablePointer<UInt64>, to queue: SegmentCategory
    ) {
        guard !slot.isPopular, let witness = makeWitness(of: record),
            let address = segments.append(record.witnessSize, to: queue)
        else { return }
        record.write(witness, at: segments.bases.pointer(address))
        exchangeForm(of: record, in: slot, for: address)
    }

    /// Replaces a value by the witness at `address`, or a witness by the value there.
    private mutating func exchangeForm(
        of stored: RecordView, in slot: UnsafeMutablePointer<UInt64>, for address: RecordAddress
    ) {
        let new = segments.bases.record(address)
        invariant(
            new.version == stored.version && new.isWitness != stored.isWitness, rule: "E3",
            "\(new.version) replaces the other form of itself, and not \(stored.version)")
        segments.didWrite(at: address)
        removeFromCounters(stored, Int(stored.partition.number))
        counters.add(RecordWriter.Source(new))
        replace(slot, stored, by: address)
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
            collections.markChanged(chunk.collection)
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
    private mutating func clearEviction(of key: UnsafeRawBufferPointer, _ hash: KeyHash) {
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
        guard let address = segments.append(source.size, mayUseReserve: true) else { return }
        evictor.counts.unread += 1
        evictor.notices.queueForOwners(record.key, version, expiry: time)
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
        evictor.notices.queueForOwners(root.key, version)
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
        compactor.loadsColdSegments = false
        configuration.evicts = evicts
        configuration.spills = !evicts && segmentLog != nil
        if evicts, !onlyExpiring { evictor.history.allocate() }
        // A partly spilled segment must be finished, which `setEvictionMode` does.
        guard evictor.mode != .spilling else { return }
        evictor.setMode(configuration.spills ? .spilling : .paused)
    }

    /// Changes the mode of a store that is configured to evict. The mode stays unchanged while a
    /// partly spilled segment cannot be finished, so call this periodically.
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
        forEachRecord(in: partition) { record in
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

/// Spilling to disk, for data sets larger than memory. A record that has not been read recently is
/// replaced in memory by a stub, and its value is read from the write-ahead log. Records are chosen
/// by the same scan that evicts values when spilling is off (rule E1).
extension RecordStore {
    /// Processes the next few records of the segment chosen for spilling to disk, and releases the
    /// segment's memory after its last record. Returns the bytes scanned; nil if the scan cannot
    /// continue now.
    ///
    /// - Parameter force: Also spills recently read records, because memory is nearly exhausted.
    private mutating func spillGroup(force: Bool) -> Int? {
        let victim = evictionVictim
        let start = evictor.position
        var group = group(in: victim, from: start)
        for number in 0..<group.count {
            let (from, hash) = group[number]
            guard spill(from, hash, force) else {
                evictor.resume(at: from.offset)
                return nil
            }
        }
        evictor.resume(at: group.end)
        guard evictionVictim != 0, group.end >= segments.states[victim].tail else {
            return group.end - start
        }
        costlyInvariant(
            group.end == start || !isIndexed(segment: victim), rule: "D3",
            "the index holds only stubs for segment \(victim), which is leaving memory")
        guard segments.spill(victim) else { return nil }
        evictor.endScan()
        return max(1, group.end - start)
    }

    /// Returns whether the key index points into a segment.
    private func isIndexed(segment number: Int) -> Bool {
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

    /// Replaces one record with a stub, or moves it to another segment if it must stay in memory:
    /// it was read recently, is a tombstone, or is no larger than its stub.
    private mutating func spill(_ from: RecordAddress, _ hash: KeyHash, _ force: Bool) -> Bool {
        let slot = slot(ofLiveRecordAt: from, hash)
        let record = segments.bases.record(from)
        if record.isExpiring, record.isExpired(at: now) {
            return convertToTombstone(record, slot)
        }
        let wasRead = slot.frequency > 0
        slot.frequency = 0
        guard record.isWorthSpilling else { return move(record, slot, to: .unspillable) }
        if wasRead, !force { return move(record, slot, to: .main) }
        guard let stub = appendStub(of: record, at: from) else { return false }
        KeyIndex.move(slot, to: stub)
        evictor.counts.spilled += 1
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

    /// Processes the next record of the on-disk segment being compacted, loading it into memory if
    /// it is live. Returns the bytes read; nil if space ran out or a disk read is pending.
    private mutating func compactColdRecord() -> Int? {
        guard compactor.isResident(segments.states[compactor.victim]) else { return nil }
        let start = RecordAddress(segment: compactor.victim, offset: compactor.position)
        guard
            let record = RecordView.validated(
                segments.writtenBytes(at: start), checkingCRC: true, isStored: true)
        else { return salvage(compactor.victim) }
        let size = record.size
        if !segments.states[start.segment].dead.contains(start.offset) {
            // A misdirected write can leave a record with a valid checksum that has no stub.
            guard let slot = index.slot(of: record.key, index.hash(of: record), segments.bases)
            else { return salvage(compactor.victim) }
            guard loadIntoMemory(slot) else { return nil }
        }
        compactor.resume(at: start.offset + size)
        return size
    }

    /// Copies a spilled record back into memory, replacing its stub.
    private mutating func loadIntoMemory(_ slot: UnsafeMutablePointer<UInt64>) -> Bool {
        let stub = segments.bases.record(RecordAddress(slot: slot.pointee))
        if stub.isExpiring, stub.isExpired(at: now) {
            return convertToTombstone(stub, slot)
        }
        if !dictionaries.outdated.isEmpty,
            recompress(at: stub.coldAddress, slot, to: .main, mayUseReserve: true)
        {
            return true
        }
        guard let to = segments.append(stub.size, to: .main, mayUseReserve: true) else {
            return false
        }
        segments.bases.pointer(to).copyMemory(from: stub.coldRecord.start, byteCount: stub.size)
        segments.didWrite(at: to)
        compactor.copiedBytes += UInt64(stub.size)
        counters.candidates.count(segments.bases.record(to), by: 1)
        replace(slot, stub, by: to)
        return true
    }

    /// Recovers the records of a corrupt on-disk segment. Record boundaries after the corruption
    /// are known only from the in-memory stubs that point into the segment, so each stub's record
    /// is verified and either loaded into memory or dropped.
    package mutating func salvage(serial: UInt64) {
        let number = segments.states.firstIndex { $0.isCold && $0.serial == serial }
        if let number { _ = salvage(number) }
    }

    private mutating func salvage(_ number: Int) -> Int? {
        let size = segments.states[number].tail
        var found: [(address: RecordAddress, hash: KeyHash)] = []
        for partition in Partition.all {
            index.forEachSlot(in: partition) { slot in
                let address = RecordAddress(slot: slot.pointee)
                let record = segments.bases.record(address)
                guard record.isStub, record.coldAddress.segment == number else { return }
                found.append((address, index.hash(of: record)))
            }
        }
        for (address, hash) in found {
            guard let slot = index.slot(at: address, hash) else { continue }
            if !segments.bases.record(address).isFullRecordValid {
                dropCorrupt(address, hash)
            } else if !loadIntoMemory(slot) {
                return nil
            }
        }
        return size
    }

    /// Removes a corrupt record, so that anti-entropy restores it from the other replicas.
    private mutating func dropCorrupt(_ address: RecordAddress, _ hash: KeyHash) {
        corruptOnDisk.append(hash.partition)
        remove(address, hash)
    }

    /// Verifies the record of a key that a reader reported as corrupt, and removes it if it is.
    package mutating func dropCorrupt(_ key: GrepvineKey) {
        key.bytes.withUnsafeBytes { _ = load($0, hash(of: $0, partition: Partition(of: key))) }
    }

    package var hasCorruptRecords: Bool { !corruptOnDisk.isEmpty }

    /// Returns the partition of each record that was found corrupt on disk and removed since the
    /// last call.
    package mutating func takeCorruptPartitions() -> [Partition] {
        exchange(&corruptOnDisk, with: [])
    }

    /// Returns the record of a key for a caller that will read its value. It is verified if it was
    /// spilled, and decompressed. If it is corrupt, it is removed and the result is nil.
    package mutating func load(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> RecordView? {
        guard let record = access(key, hash) else { return nil }
        if let original = original(of: record) { return original }
        if let slot = index.slot(of: key, hash, segments.bases) {
            dropCorrupt(RecordAddress(slot: slot.pointee), hash)
        }
        return nil
    }

    /// Returns the address that the key index should hold for a record restored from a previous
    /// boot: the record's own address or, if its segment stays on disk, that of a new in-memory
    /// stub or copy.
    private mutating func addressToIndex(of record: RecordView, at address: RecordAddress)
        -> RecordAddress
    {
        guard segments.states[address.segment].isCold else { return address }
        if !record.isWorthSpilling, let copy = segments.append(copyOf: record, to: .unspillable) {
            markDead(address, record.size)
            return copy
        }
        // Fall back to an in-memory stub that points at the record on disk. A stub needs no disk
        // space, so this works even if copying the record failed.
        if let stub = appendStub(of: record, at: address) { return stub }
        fatalError("out of memory while loading the keys of records on disk")
    }
}

/// Compression as a tier of the store (docs/design/storage.md). A compressed copy replaces a record
/// in the way that compaction moves one, so versions and digests do not change.
extension RecordStore {
    /// The memory use above which writes compress, so that nothing is spilled or refused because
    /// the worker is behind. A store that may evict gets there only if it finds nothing to evict.
    private var inlineThreshold: Int {
        if isEvicting { return capacity + transientBytes }
        return evictor.mode == .spilling ? evictionThresholds.soft : capacity - capacity / 32
    }

    /// Whether values are compressed before they reach the main queue. Most leave the small queue
    /// unread, so this pays only if that queue is long, and turns over slowly or needs more space.
    var compressesSmallQueue: Bool {
        guard isEvicting, configuration.compression != .always else { return true }
        let bytes = segments.states.reduce(0) { $0 + ($1.isInSmallQueue ? $1.liveBytes : 0) }
        return bytes > liveBytes / 4
            && (evictor.recentlyEvictedBytes < capacity / 2
                || evictor.ghosts.smallQueueShare > 0.25)
    }

    /// Whether the store evicts, and takes so many writes that LZ4 HC needs over 2 % of a core.
    private var compressesFast: Bool { isEvicting && evictor.recentBytes > 4 << 20 }

    /// Whether a segment was sealed or promoted since the last call of `nextCompressionJob`.
    package var mayHaveCompressionJob: Bool { compressor.searchedAt != segments.nextSerial }

    /// Whether values can be read without a dictionary and without the disk.
    package var holdsValuesInPlace: Bool {
        dictionaries.all.isEmpty && !isCompressing && !hasColdValues && !hasWitnesses
    }

    var isCompressing: Bool {
        configuration.compression == .always
            || configuration.compression == .whenScarce && usedBytes > capacity / 7 * 4
    }

    /// The number of the segment being compressed; 0 if there is none or it has left memory.
    private var compressionVictim: Int { compressor.victim(in: segments) }

    /// Frees and retires dictionaries, and finds new work. Call about ten times per second.
    package mutating func tickCompression() {
        decompressor.trim()
        compressor.isPaused = false
        removeUnusedDictionaries()
        guard isCompressing else { return }
        compressor.tick()
        // The frequencies are cleared every 100 seconds, unless the eviction scan does that.
        let partition = Partition(number: UInt16(compressor.ticks % Partition.count))
        if !configuration.evictsOrSpills {
            index.forEachSlot(in: partition) { $0.frequency = 0 }
        }
        guard compressor.ticks % 8 == 0 else { return }
        if compressionVictim == 0 { compressor.releaseCompressor() }
        let hasRetired = dictionaries.retireObsolete()
        _ = dictionaries.repair()
        if hasRetired { compressor.forgetDictionary() }
        let minBytes = configuration.minCompressionBytes
        for number in segments.states.indices where !segments.states[number].isFree {
            let tail = segments.states[number].tail
            segments.updateCompression(number) {
                if hasRetired || partition.number == 0 && ($0.hasSkipped || $0.wasOverwritten) {
                    $0.restart()
                }
                if hasRetired || tail - $0.ready >= minBytes { $0.ready = tail }
            }
        }
    }

    private mutating func removeUnusedDictionaries() {
        let current = compressionVictim == 0 ? nil : compressor.dictionaryID
        for file in dictionaries.removeUnused(except: current) { segments.discard(file) }
        if dictionaries.all[id: compressor.dictionaryID] == nil { compressor.forgetDictionary() }
    }

    /// Returns the next job for the worker, whose result goes to `apply`; nil if there is none.
    package mutating func nextCompressionJob() -> CompressionJob? {
        compressor.searchedAt = segments.nextSerial
        return nextJob(
            of: min(CompressionState.batchBytes, segments.maxSegmentSize / 2), isInline: false)
    }

    /// Compresses on the calling thread if `size` more bytes would not fit otherwise.
    @inline(__always)
    package mutating func compress(toFit size: Int) {
        if size > inlineThreshold - usedBytes, compressor.exhaustedAt != segments.nextSerial,
            configuration.compression != .off
        {
            compressInline(toFit: size)
        }
    }

    @inline(never)
    private mutating func compressInline(toFit size: Int) {
        guard size <= capacity else { return }
        var budget = CompressionState.inlineAllowance + size * CompressionState.inlineRatio
        let batch = min(CompressionState.inlineBatchBytes, segments.maxSegmentSize)
        while budget > 0, usedBytes + size > inlineThreshold {
            guard let job = nextJob(of: batch, isInline: true) else {
                compressor.exhaustedAt = segments.nextSerial
                return
            }
            apply(job.run())
            budget -= job.cost + 1
            if case .batch = job.work { compressor.inlineBytes += UInt64(job.cost) }
        }
    }

    private mutating func nextJob(of bytes: Int, isInline: Bool) -> CompressionJob? {
        let hasSpace = segmentLog?.isOutOfSpace != true && !compressor.isPaused
        if !hasSpace || !segments.states[compressionVictim].awaitsCompression {
            if hasSpace, compressor.probedEnd > 0 { segments.sealIfMostlyDead(compressionVictim) }
            let next =
                (isInline || isCompressing) && hasSpace ? nextToCompress(isInline: isInline) : 0
            compressor.begin(next, serial: segments.states[next].serial)
        }
        let number = compressionVictim
        guard let segment = segments.states[number].snapshot(dictionaries.all) else { return nil }
        let start = segments.states[number].compression.examined
        let range = start..<min(segment.tail, start + CompressionState.probeBytes)
        compressor.trust(range)
        // A cache compresses on the node's thread when it copies records, and its clients wait.
        let isHurried = isInline && isEvicting
        let isFast = isHurried || compressesFast
        let (work, cost) =
            if start < compressor.probedEnd,
                let dictionary = dictionaries.all[id: compressor.dictionaryID]
            {
                batch(in: number, from: start, bytes: bytes, dictionary, isFast: isFast)
            } else {
                probe(range, mayTrain: !isHurried || dictionaries.all.isEmpty)
            }
        return CompressionJob(
            number: number, segment: segment, retired: dictionaries.retired, isFast: isFast,
            work: work, cost: cost)
    }

    /// Returns the oldest segment with records to examine, or 0. Values that are being read follow
    /// when there is no such segment and memory is nearly full.
    private mutating func nextToCompress(isInline: Bool) -> Int {
        if let number = oldestSegment(where: { $0.awaitsCompression && !$0.isInSmallQueue }) {
            return number
        }
        if isInline || compressesSmallQueue,
            let number = oldestSegment(where: { $0.awaitsCompression })
        {
            return number
        }
        guard isInline || usedBytes > inlineThreshold - capacity / 16,
            let number = oldestSegment(where: { $0.compression.hasSkipped && !$0.isOpen })
        else { return 0 }
        segments.updateCompression(number) { $0.restart(includingRead: true) }
        return number
    }

    private func oldestSegment(where isDue: (SegmentState) -> Bool) -> Int? {
        let states = segments.states
        let busy = compactor.victim
        // A full compaction's old segments have expired values, which no dictionary may learn.
        let boundary = fullCompaction.boundary
        return states.indices.filter {
            !states[$0].isCold && states[$0].serial >= boundary && $0 != busy && isDue(states[$0])
                && !expectsDemotion(of: states[$0])
        }
        .min { states[$0].queuePosition < states[$1].queuePosition }
    }

    private func probe(_ range: Range<Int>, mayTrain: Bool) -> (CompressionJob.Work, cost: Int) {
        let active = dictionaries.active
        let cost = range.count / CompressionState.scanSpeedup
        if !compressor.trains, let current = active[id: compressor.dictionaryID] {
            return (.probe(range, candidates: [current], newSize: 0), cost)
        }
        return (
            .probe(range, candidates: [.empty] + active, newSize: mayTrain ? newDictionarySize : 0),
            cost
        )
    }

    /// The size limit of a further dictionary in bytes; 0 if there is no room for one.
    private var newDictionarySize: Int {
        let kept = dictionaries.all.filter { !dictionaries.outdated.contains($0.id) }
        let bytes = kept.reduce(0) { $0 + $1.footprint }
        let hasRoom =
            kept.count < DictionaryTable.maxCount && bytes <= capacity / (isEvicting ? 64 : 20)
        return hasRoom ? min(BlockDictionary.maxSize, capacity / 128) : 0
    }

    /// Selects the next records of the victim, and counts them as examined.
    private mutating func batch(
        in number: Int, from start: Int, bytes: Int, _ dictionary: ValueDictionary, isFast: Bool
    ) -> (CompressionJob.Work, cost: Int) {
        var progress = segments.states[number].compression
        let sparesRead =
            configuration.compression != .always && !progress.includesRead && !isEvicting
        var offsets = [Int]()
        var cost = 0
        while progress.examined < min(compressor.probedEnd, start + bytes), cost < bytes {
            var group = group(in: number, from: progress.examined)
            progress.examined = group.end
            for position in 0..<group.count {
                let (address, hash) = group[position]
                let record = segments.bases.record(address)
                guard record.needsCompression(retired: dictionaries.retired),
                    let slot = index.slot(at: address, hash)
                else { continue }
                if sparesRead, !record.isCompressed, slot.frequency > 0 {
                    progress.hasSkipped = true
                } else {
                    offsets.append(address.offset)
                    cost += record.originalSize
                }
            }
        }
        segments.updateCompression(number) { $0 = progress }
        let blockCompressor = compressor.beginBatch(
            of: cost, with: dictionary.content, isFast: isFast)
        return (
            .batch(offsets, dictionary, blockCompressor),
            max(cost, (progress.examined - start) / CompressionState.scanSpeedup)
        )
    }

    /// Applies the result of a job, as far as its records are still current.
    package mutating func apply(_ result: CompressionJob.Result) {
        let number = result.job.number
        guard segments.states.indices.contains(number),
            result.job.segment.serial >= fullCompaction.boundary,
            segments.states[number].segment?.base
                == .init(mutating: result.job.segment.bytes.baseAddress)
        else { return }
        switch result.job.work {
        case .probe(let range, let candidates, _):
            // A write may have probed the same records meanwhile.
            guard number == compressionVictim, compressor.probedEnd <= range.lowerBound,
                segments.states[number].compression.examined == range.lowerBound
            else { return }
            applyProbe(result, among: candidates)
        case .batch(let offsets, let dictionary, let blockCompressor):
            compressor.endBatch(
                returning: blockCompressor, hasShrunk: 2 * result.offsets.count >= offsets.count)
            let deadBytes = segments.totals.deadBytes
            if dictionaries.all[id: dictionary.id]?.content !== dictionary.content
                || !dictionary.isIntact
                || !install(result)
            {
                segments.updateCompression(number) { $0.hasSkipped = true }
            }
            compactInProportion(to: max(0, segments.totals.deadBytes - deadBytes))
        }
    }

    private mutating func applyProbe(
        _ result: CompressionJob.Result, among candidates: [ValueDictionary]
    ) {
        guard let chosen = result.dictionary else {
            guard compressor.recordFailure(result) else { return }
            return segments.updateCompression(result.job.number) { $0.examined = result.end }
        }
        let isNew = candidates[id: chosen.id] == nil && add(chosen)
        let id = (dictionaries.active[id: chosen.id] ?? .empty).id
        compressor.recordSuccess(result, with: id, isNew: isNew, isEvicting: isEvicting)
    }

    /// Replaces records with their compressed copies. Returns false if space ran out.
    private mutating func install(_ result: CompressionJob.Result) -> Bool {
        let number = result.job.number
        let serial = result.job.segment.serial
        let queue: SegmentCategory = segments.states[number].queue == .main ? .main : .compressed
        return result.records.withUnsafeBytes { records in
            var position = 0
            for offset in result.offsets where segments.states[number].serial == serial {
                let copy = RecordView(start: records.baseAddress.unsafelyUnwrapped + position)
                position += copy.size
                let from = RecordAddress(segment: number, offset: offset)
                let hash = hash(of: copy)
                guard let slot = index.slot(at: from, hash) else { continue }
                guard install(copy, in: slot, to: queue) else {
                    compressor.isPaused = true
                    return false
                }
            }
            return true
        }
    }

    /// Replaces a slot's record with a compressed copy. Returns false if there is no space.
    private mutating func install(
        _ copy: RecordView, in slot: UnsafeMutablePointer<UInt64>, to queue: SegmentCategory,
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
}

/// The dictionaries in the log, and the reading of compressed values.
///
/// Each dictionary has a file, which is written before any record that uses it. Uncompressed
/// records stay in the log until a checkpoint has synced the dictionary's file.
extension RecordStore {
    /// Returns a record of this store with a readable value, or nil if it is corrupt. A witness is
    /// returned as it is. The result is valid until the next mutation, and the next call of this
    /// method or of `load`.
    @inline(__always)
    package func original(of record: RecordView) -> RecordView? {
        guard record.isFullRecordValid else { return nil }
        return record.isCompressed ? decompressor.original(of: record, dictionaries.all) : record
    }

    /// Adds a dictionary. Returns false if its id is taken or the log has no space.
    private mutating func add(_ dictionary: ValueDictionary) -> Bool {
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

    /// Points the key index at a record. Returns false if the key already has a newer version, or
    /// the same one, unless that is a witness.
    private mutating func index(
        _ record: RecordView, _ hash: KeyHash, at address: RecordAddress
    ) -> Bool {
        guard let slot = index.slot(of: record.key, hash, segments.bases) else {
            addToCounters(RecordWriter.Source(record), replacing: nil)
            index.insert(hash, addressToIndex(of: record, at: address), segments.bases)
            return true
        }
        let stored = segments.bases.record(RecordAddress(slot: slot.pointee))
        if stored.version < record.version {
            addToCounters(RecordWriter.Source(record), replacing: stored)
        } else {
            guard stored.version == record.version, stored.isWitness else { return false }
            removeFromCounters(stored, Int(stored.partition.number))
            counters.add(RecordWriter.Source(record))
        }
        replace(slot, stored, by: addressToIndex(of: record, at: address))
        return true
    }
}
