package import GrepvineDistCore

/// A node's log-structured record store: versioned records in append-only segments, located through
/// a hash index.
///
/// The store is confined to one thread; other threads read from `snapshot()`. No call blocks, and a
/// single-key call costs at most its own record, one index page and a proportional amount of
/// compaction.
///
/// The store has two layers. The `RecordTable` keeps the log and the key index. The components free
/// memory, and each has its own state:
///
/// - the `Compactor` reclaims dead records, and a `FullCompaction` replaces all segments,
/// - the `Compressor` shrinks values,
/// - the `Evictor` removes values,
/// - the `DiskTier` leaves them on disk.
///
/// A component gets only the table and values such as the `MemoryPressure`, and returns what it has
/// done. The store alone calls the components, so all work that involves several is in its files.
///
/// `@unchecked Sendable`: the store is the sole owner of its memory and is noncopyable.
package struct RecordStore: ~Copyable, @unchecked Sendable {
    var table: RecordTable

    let compactor = Compactor()
    let fullCompaction = FullCompaction()
    private(set) var compressor = Compressor()
    private(set) var evictor: Evictor
    let diskTier = DiskTier()

    /// The number of writes rejected at the memory limit, counting each retry.
    package private(set) var rejectedMerges: UInt64 = 0

    package init(configuration: StoreConfiguration) {
        table = RecordTable(configuration: configuration)
        evictor = Evictor(configuration)
    }

    package var configuration: StoreConfiguration { @inline(__always) get { table.configuration } }

    /// The part of the memory limit that the store leaves to the rest of the process. It counts as
    /// used, like the store's own tables.
    package var yieldedBytes: Int {
        get { table.yieldedBytes }
        set { table.yieldedBytes = newValue }
    }

    /// The keys of the stored commit records and their parts.
    package var commitRecords: Set<GrepvineKey> { table.commitRecords }
    package var collections: CollectionRegistry { @inline(__always) get { table.collections } }

    /// The store only appends to this buffer. Its listeners set its filters and empty it.
    package var keyChanges: KeyChangeBuffer {
        @inline(__always) get { table.keyChanges }
        @inline(__always) _modify { yield &table.keyChanges }
    }

    /// Returns the hash that the other methods use to locate a key. The caller supplies the key's
    /// partition.
    package func hash(of key: UnsafeRawBufferPointer, partition: Partition) -> KeyHash {
        table.index.hash(of: key, partition)
    }

    package func hash(of record: RecordView) -> KeyHash { table.index.hash(of: record) }

    /// Returns the newest record of a key, even if it is a tombstone or has expired. The view is
    /// valid until the next mutation, and may be the input of that mutation unless the store
    /// has a memory limit. Read its value through `original(of:)`.
    package func find(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> RecordView? {
        table.find(key, hash)
    }

    /// Like `find`, but also counts a read, which delays compression and eviction.
    package func read(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> RecordView? {
        guard let slot = table.slot(of: key, hash) else { return nil }
        slot.countRead()
        return table.record(in: slot)
    }

    /// Returns a record for a request, which counts as a `read` unless the store evicts. Eviction
    /// counts only clients' reads, once on each owner (rule E2).
    package func access(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> RecordView? {
        configuration.evicts ? find(key, hash) : read(key, hash)
    }

    /// Returns a record of this store with a readable value, or nil if it is corrupt. The result is
    /// valid until the next mutation, and the next call of this method or of `load`.
    @inline(__always)
    package func original(of record: RecordView) -> RecordView? { table.original(of: record) }

    package func digest(of partition: Partition) -> PartitionDigest {
        table.counters[partition].digest
    }

    /// Returns the low halves of the partitions' digests, without the writes above `cut` that have
    /// been stored since `keepDigestHistory`.
    package func shortDigests(of partitions: [Partition], upTo cut: HybridTimestamp) -> [UInt64] {
        let differences = table.counters.history.differences(above: cut)
        return partitions.map {
            table.counters[$0].digest.low &- (differences?[Int($0.number)] ?? 0)
        }
    }

    /// The lowest cut at which `shortDigests` leaves out nothing that is stored now.
    package var latestDigestChange: HybridTimestamp { table.counters.history.latest }

    /// Starts or continues the `DigestHistory`, or frees it.
    package mutating func keepDigestHistory(_ isKept: Bool) { table.keepDigestHistory(isKept) }

    /// Returns the number of keys of database 0 in a partition whose newest record is a value,
    /// excluding internal keys.
    package func liveKeys(in partition: Partition) -> Int {
        table.counters[partition].liveKeys - table.counters[partition].otherDatabaseValues
    }

    /// The number of the partition's live keys, including those of databases other than 0.
    package func liveKeysOfAllDatabases(in partition: Partition) -> Int {
        table.counters[partition].liveKeys
    }

    /// Returns the key counts of the given partitions, by database number.
    package func databaseSizes(in selection: [Partition]) -> [Int: DatabaseSize] {
        table.counters.databaseSizes(in: selection)
    }

    /// The number of partitions that have a value.
    package var occupiedPartitionCount: Int {
        (0..<Partition.count).count { table.counters[$0].values > 0 }
    }

    /// The number of keys in all databases whose newest record is a value, excluding internal keys.
    package var liveKeys: Int { table.liveKeys }
    /// The number of system records and commit records that have an expiry.
    package var expiringInternalKeys: Int { table.expiringInternalKeys }

    package func hash(of key: GrepvineKey) -> KeyHash { table.hash(of: key) }

    /// Whether any value's record may be larger than 4 KiB.
    package var hasLargeRecords: Bool {
        table.counters.totals.largeValues > 0 || hasLargeCompressedValues
    }
    package var hasLargeCompressedValues: Bool { table.dictionaries.largeValues > 0 }

    /// Returns an untouched huge page that the store will soon write to, so that it can be prefaulted.
    /// Each page is returned once.
    package mutating func takeUpcomingPage() -> HugePageToPrefault? {
        if table.segments.wantsSpare {
            let limit = configuration.memoryLimit ?? .max
            table.prepareSpare(
                isAffordable: allocatedBytes + 3 * table.segments.maxSegmentSize <= limit)
        }
        if let page = table.takeUpcomingPage() { return page }
        return evictor.history.takeUpcomingPage()
    }

    /// Chooses the size of the memory pages that appends touch from now on. Zeroing a huge page
    /// stalls a request for milliseconds, which matters while the store grows fast. When huge pages
    /// are allowed again, the kernel merges the small ones in the background.
    package mutating func use(hugePages: Bool) { table.use(hugePages: hugePages) }

    package var statistics: StoreStatistics {
        var compression = table.dictionaries.statistics
        compression.inlineBytes = compressor.inlineBytes
        var evictions = evictor.counts
        evictions.spilled = diskTier.spilledValues
        return StoreStatistics(
            liveKeys: liveKeys, tombstones: table.counters.totals.tombstones,
            tombstoneBytes: table.counters.totals.tombstoneBytes,
            expiringKeys: table.counters.totals.expiring
                - table.counters.totals.expiringInternalValues,
            segments: table.segments.totals.count, liveBytes: table.liveBytes,
            deadBytes: table.segments.totals.deadBytes,
            indexBytes: table.index.bytes, allocatedBytes: allocatedBytes,
            copiedBytes: table.copiedBytes, expiredKeys: table.expiredKeys,
            searchIndexBytes: table.segments.totals.searchIndexBytes,
            searchIndexedBytes: table.segments.totals.indexedBytes,
            evictions: evictions,
            coldBytes: table.liveColdBytes,
            compression: compression)
    }

    /// Returns a point-in-time snapshot for other threads to read. Each key appears once, in no
    /// particular order.
    package func snapshot() -> [SegmentSnapshot] {
        let dictionaries = table.dictionaries.all
        return table.segments.states.compactMap {
            $0.deadBytes < $0.tail ? $0.snapshot(dictionaries) : nil
        }
    }

    /// Releases the spare segment if it has been unused for a while. Call several times per second.
    package mutating func releaseIdleSpare() { table.releaseIdleSpare() }

    /// Changes the key of the digests, and computes them again. A node does so when it first learns
    /// of its cluster, and then usually has no records.
    package mutating func setDigestSecret(_ secret: SipHash.Key) { table.setDigestSecret(secret) }

    /// Removes all records without writing tombstones, so any version of a key can be merged again.
    package mutating func removeAll() {
        table.removeAll()
        compactor.reset()
        compressor = Compressor()
        evictor = Evictor(configuration)
        diskTier.resetCounts()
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
        let slot = table.slot(of: source.key, hash)
        let stored = slot.map { table.record(in: $0) }
        if let version = stored?.version {
            if version == source.version, stored.map(source.isLaterEviction(than:)) != true {
                if let stored, !source.isSameValue(as: stored, table.dictionaries.all) {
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
        if let slot, let stored, table.canOverwrite(slot, stored, with: source, size) {
            if table.keyChanges.isActive {
                table.keyChanges.record(source, hash, replacing: stored, isCopy: isCopy)
            }
            overwrite(slot, stored, with: source)
            if mayHaveBeenEvicted, source.kind == .value { clearEviction(of: source.key, hash) }
            table.didMerge(size)
            return .accepted
        }
        guard let address = allocate(for: source, replacing: stored, admission) else {
            return .overloaded
        }
        write(source, hash, at: address, replacing: stored, in: slot, isCopy: isCopy)
        if mayHaveBeenEvicted, source.kind == .value {
            clearEviction(of: source.key, hash)
        }
        table.didMerge(size)
        compactInProportion(to: size)
        return .accepted
    }

    /// Writes a record to space that was allocated for it, and makes it the key's newest record.
    @inline(__always)
    private mutating func write(
        _ source: RecordWriter.Source, _ hash: KeyHash, at address: RecordAddress,
        replacing stored: RecordView?, in slot: UnsafeMutablePointer<UInt64>?, isCopy: Bool
    ) {
        table.write(
            source, hash, at: address, replacing: stored, isCopy: isCopy, hasEvicted: hasEvicted)
        if let slot, let stored {
            if configuration.evicts {
                evictor.willReplace(stored, slot, with: source, hash, in: table)
            }
            table.supersede(stored, in: slot, by: address)
        } else {
            costlyInvariant(
                evictionLimit(source, hash, isCopy: true) == nil, rule: "E1",
                "version \(source.version) does not return after its eviction")
            table.insert(hash, at: address)
            if configuration.evicts, source.kind == .value,
                evictor.startsAsRead(source, hash, storedKeys: liveKeys)
            {
                table.index.slot(at: address, hash)?.markAsRead()
            }
        }
    }

    private mutating func overwrite(
        _ slot: UnsafeMutablePointer<UInt64>, _ stored: RecordView, with source: RecordWriter.Source
    ) {
        table.overwrite(slot, stored, with: source, hasEvicted: hasEvicted)
        guard configuration.evictsOrSpills else { return }
        // The record keeps its place in the queue, although it was just written.
        slot.markAsRead()
        guard source.kind == .value else { return }
        evictor.didOverwriteValue(in: RecordAddress(slot: slot.pointee).segment)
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
                || table.reserveAdmits(size, freeing: old, admission, under: pressure)
        else {
            rejectedMerges += 1
            return nil
        }
        guard admission != .ordinary || source.kind == .tombstone else {
            return table.allocate(size)
        }
        // Deleting a missing key frees nothing, so it gets only the reserve for repairs.
        let mayUseReserve = mayUseLogReserve(admission == .ordinary ? .repair : admission)
        return table.allocate(size, mayUseReserve: mayUseReserve)
    }

    /// Removes a key without leaving a tombstone if its record still has this version, for example
    /// to evict a value or purge an old tombstone. Returns whether the key was removed.
    package mutating func remove(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, ifVersion version: GrepvineVersion
    ) -> Bool {
        guard let slot = table.slot(of: key, hash) else { return false }
        let record = table.record(in: slot)
        guard record.version == version else { return false }
        let size = record.footprint
        table.remove(slot, hash)
        compactInProportion(to: size)
        return true
    }

    /// The number of stored chunks: sections of large collections, each under an `InternalKey`.
    package var chunks: Int { table.collections.chunkCount }

    /// The keys of the collections of which any chunk is stored, in no particular order.
    package var collectionsWithChunks: [GrepvineKey] { Array(table.collections.chunkNames.keys) }

    /// The names of a collection's stored chunks, including any that its root does not list.
    package func chunkNames(of collection: GrepvineKey) -> Set<[UInt8]> {
        table.chunkNames(of: collection)
    }

    package var hasChangedCollections: Bool { !table.collections.changed.isEmpty }

    /// Returns the collections that need checking since the last call, because their root was
    /// deleted, has expired or was overwritten by a plain value, or because eviction may have taken
    /// a chunk that their root lists.
    package mutating func takeChangedCollections() -> [GrepvineKey] {
        table.takeChangedCollections()
    }

    /// Like `find(_:_:)`, for callers that have no hash.
    package func find(_ key: GrepvineKey) -> RecordView? { table.find(key) }

    /// The number of keys in the key index, including deleted and internal ones.
    package var recordCount: Int { table.index.count }

    package var segmentCount: Int { table.segments.totals.count }

    /// Returns the number of keys in a partition, including tombstones.
    package func keys(in partition: Partition) -> Int { table.keys(in: partition) }

    /// Updates each segment's activity counters, and the memory for search indexes. Call about ten
    /// times per second.
    ///
    /// - Parameter isSearched: Whether searches are frequent enough for a store that evicts to
    ///   give up values for indexes.
    package mutating func tickIndexing(isSearched: Bool = true) {
        compactor.tick()
        table.tickIndexing()
        if isSearched || !configuration.evicts {
            guard !table.indexReservation.isComplete else { return }
            // A part of the reservation builds no index, and would only take memory from values.
            guard canCompleteIndexReservation else { return table.indexReservation.release() }
            if canGrowIndexReservation { table.indexReservation.grow() }
        } else if !table.removeSearchIndex() {
            table.indexReservation.release()
        }
    }

    /// Attaches a finished index to its segment. Returns false if the segment was freed or the
    /// index does not fit into memory.
    package mutating func attach(_ index: SerializedSearchIndex, to job: SegmentIndexingJob) -> Bool
    {
        guard table.segments.states.indices.contains(job.number),
            table.segments.number(job.number, ifSerialIs: job.serial) != 0,
            table.indexReservation.isComplete
        else { return false }
        guard hasMemory(forIndexOf: index.footprint, table.segments.states[job.number]) else {
            table.discard(index, ofSegment: job.number)
            return false
        }
        table.attach(index, toSegment: job.number)
        return true
    }

    /// Verifies the checksums of a partition's records, recomputes its digest and counters, and
    /// corrects any mismatch (rule A3). The scrub runs to completion with no writes in between.
    package mutating func scrub(_ partition: Partition) -> ScrubOutcome { table.scrub(partition) }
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
}

/// Write batches: records of several keys that are stored all or not at all
/// (docs/design/storage.md).
extension RecordStore {
    /// The maximum size of a batch's records in bytes.
    package static var maxBatchSize: Int { RecordTable.maxBatchSize }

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
                || table.reserveAdmits(size, freeing: replaced, admission, under: pressure)
        else {
            rejectedMerges += 1
            return .overloaded
        }
        // One allocation reserves the memory and the log space of all records. Compaction and
        // eviction must not scan that space before it is filled.
        guard
            var address = table.allocateBatch(of: size, mayUseReserve: mayUseLogReserve(admission))
        else { return .overloaded }
        for record in records {
            address = record.withSource { write($0, inBatchAt: address) }
        }
        table.didMerge(size)
        compactInProportion(to: size)
        return .accepted
    }

    /// Writes one record of a batch, and returns the address of the next.
    private mutating func write(
        _ source: RecordWriter.Source, inBatchAt address: RecordAddress
    ) -> RecordAddress {
        let hash = hash(of: source.key, partition: source.partition)
        let slot = table.slot(of: source.key, hash)
        let stored = slot.map { table.record(in: $0) }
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
        table.enableVersionHistory(after: start)
    }

    /// Whether replaced versions are recorded. False on a node that has never had peers.
    package var hasVersionHistory: Bool { table.hasVersionHistory }

    /// Adds to the history the version of an atomic command (a read-modify-write through Paxos)
    /// that arrived after a newer write. The command still counts as applied just before that
    /// write, because its Paxos promise kept older writes out.
    package mutating func recordSuperseded(_ version: GrepvineVersion) {
        table.recordSuperseded(version)
    }

    /// Records that a write may take effect without being stored here, so that `wasStored` does
    /// not deny it.
    package mutating func recordUncertain(_ version: GrepvineVersion) {
        table.recordUncertain(version)
    }

    /// Returns whether the version was once stored here and then replaced or removed; nil if that
    /// is no longer known.
    ///
    /// - Parameter isFromThisBoot: This node assigned the version in its current boot.
    package func wasStored(_ version: GrepvineVersion, isFromThisBoot: Bool = false) -> Bool? {
        table.wasStored(version, isFromThisBoot: isFromThisBoot)
    }
}

/// The removal of records.
extension RecordStore {
    /// Removes a partition's tombstones and expired values from the store and the digest, up to
    /// `stable`, the time up to which the owners have agreed to purge. Returns the number removed.
    package mutating func purge(_ partition: Partition, behind stable: HybridTimestamp) -> Int {
        table.purge(partition, behind: stable)
    }

    /// Removes all records with timestamps up to `limit`, because they may have been deleted on
    /// other replicas. Returns the number removed.
    package mutating func discard(_ partition: Partition, upTo limit: HybridTimestamp) -> Int {
        table.discard(partition, upTo: limit)
    }

    /// Returns a lower bound on how far the stable point (the time up to which tombstones may be
    /// purged) must advance to free any tombstone of the partition; nil if it has no tombstones.
    package func earliestPurge(in partition: Partition) -> HybridTimestamp? {
        let state = table.counters[partition]
        return state.tombstones > 0 ? HybridTimestamp(rawValue: state.earliestPurge) : nil
    }

    /// Removes all records with timestamps up to `limit`. Listeners learn of the flush, but not of
    /// its keys.
    package mutating func flush(upTo limit: HybridTimestamp) -> FlushedMemory {
        let flushed = table.flush(upTo: limit, hasEvicted: hasEvicted)
        if compactionVictim == 0 { compactor.reset() }
        return flushed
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
        var budget = Compactor.urgentScanRatio * (table.segments.maxSegmentSize + size)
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
            case .compressForTransfer:
                compress(toFit: growth + table.capacity - evictionThresholds.soft)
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
                table.releaseSpare()
            case .compact:
                let allowance = table.segments.totals.sealedBytes / 64
                let scanned = compact(WorkDebt.batchBytes, allowance: allowance)
                budget -= scanned
                hadEffect = scanned > 0
            case .evictForSegment:
                let needed = max(size, table.capacity - usedBytes)
                let scanned = evict(WorkDebt.batchBytes, for: needed)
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
        table.setEvictionPolicy(evicts: evicts, onlyExpiring: onlyExpiring)
        diskTier.stopReclaiming()
        if evicts, !onlyExpiring { evictor.history.allocate() }
        // A partly spilled segment must be finished, which `setEvictionMode` does.
        guard evictor.mode != .spilling else { return }
        evictor.setMode(configuration.spills ? .spilling : .paused)
    }
}

/// Expiry.
extension RecordStore {
    /// Returns how many records `expire` should examine.
    package mutating func expiryBudget() -> Int { table.expiryBudget() }

    /// Converts expired values to tombstones of the same version, examining about `budget` records
    /// and resuming there on the next call. Partitions in which nothing can have expired yet are
    /// skipped. Returns the number of records examined.
    @discardableResult
    package mutating func expire(budget: Int, now: GrepvineTime) -> Int {
        table.now = now
        return table.expire(budget: budget)
    }
}

/// The write-ahead log, and the restoring of its segments.
extension RecordStore {
    /// Attaches the write-ahead log. Every segment created from now on is persisted.
    package mutating func persist(with segmentLog: any WriteAheadLogStorage) {
        table.persist(with: segmentLog)
    }

    /// Takes over the log from a previous store. The segments in `freed` become deletable, and new
    /// serial numbers start no lower than `next`.
    package mutating func inheritLog(freed: [UInt64], next: UInt64) {
        table.inheritLog(freed: freed, next: next)
    }

    package var segmentLog: (any WriteAheadLogStorage)? { table.segments.segmentLog }

    /// Whether anything was appended since the last `drainUnpersisted`.
    package var hasUnpersisted: Bool { table.segments.hasUnpersisted }

    /// Passes all bytes appended since the last call to `body`, to be written to the log.
    package mutating func drainUnpersisted(
        _ body: (_ serial: UInt64, _ offset: Int, _ bytes: UnsafeRawBufferPointer) -> Void
    ) {
        table.drainUnpersisted(body)
    }

    /// Appends a metadata record for the node's next boot. The record belongs to no key and is
    /// marked dead at once, so readers never see it. Returns false if there is no space.
    package mutating func persist(metadata value: [UInt8], number: UInt64) -> Bool {
        table.persist(metadata: value, number: number)
    }

    package var hasFreed: Bool { !table.segments.freed.isEmpty }

    /// Returns the serial numbers of segments freed since the last call. Delete them from the log
    /// only after the current dead-record bitmaps (`deadRecords`) are durable; otherwise a restart
    /// could revive an old value once the record that replaced or deleted it is gone.
    package mutating func takeFreed() -> [UInt64] { table.takeFreed() }

    /// The dead-record bitmap of every persisted segment by serial number, including segments with
    /// no dead records.
    package var deadRecords: [UInt64: DeadRecordBitmap] {
        table.dictionaries.files.reduce(into: table.segments.deadRecords) {
            $0[$1] = DeadRecordBitmap()
        }
    }

    /// The serial number of the next segment, which is higher than all used so far.
    package var nextSerial: UInt64 { table.segments.nextSerial }

    /// The position at which the log ends once all appended bytes have been written.
    package var logEnd: LogPosition { table.segments.logEnd }

    /// Notes in the log that it has been synced up to a position.
    package mutating func recordSync(upTo position: LogPosition) {
        table.recordSync(upTo: position)
    }

    package mutating func reserve(_ keys: Int) { table.reserve(keys) }

    /// Restores the dictionaries among a previous boot's files, and returns the other files, which
    /// can then be adopted. A file that has lost one of its copies is written again.
    package mutating func adoptDictionaries(from files: [PersistedSegment]) -> [PersistedSegment] {
        table.adoptDictionaries(from: files)
    }

    /// Restores a segment from a previous boot, without copying it where possible. Segments may be
    /// adopted in any order: the highest version of each key wins.
    package mutating func adopt(_ persisted: PersistedSegment, dead: DeadRecordBitmap)
        -> SegmentRestoreResult
    {
        let dead = persisted.addingIncompleteBatches(to: dead)
        var outcome = SegmentRestoreResult()
        outcome.corrupt = persisted.corrupt
        outcome.tornBytes = persisted.tornBytes
        if table.adopt(persisted, dead: dead, hasEvicted: hasEvicted, &outcome) { return outcome }
        // The segment cannot be used in place, so copy its valid records to new segments.
        for record in persisted.records {
            guard !dead.contains(persisted.offset(of: record)), outcome.add(record) else {
                continue
            }
            if let record = original(of: record) {
                _ = merge(record, hash: hash(of: record), isCopy: true)
            } else {
                outcome.addUnreadable(record, of: persisted)
            }
        }
        table.discardFile(persisted.serial)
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
}
