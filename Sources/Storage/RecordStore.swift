import CLinux
package import GrepvineDistCore

/// A node's log-structured record store: versioned records in append-only segments, located through
/// a hash index.
///
/// The store is confined to one thread; other threads read from `snapshot()`. No call blocks, and a
/// single-key call costs at most its own record, one index page and a proportional amount of
/// compaction.
///
/// `@unchecked Sendable`: the store is the sole owner of its memory and is noncopyable.
package struct RecordStore: ~Copyable, @unchecked Sendable {
    package internal(set) var configuration: StoreConfiguration
    var index: KeyIndex
    var segments: SegmentTable
    var counters = RecordCounters()
    var compactor = CompactionState()
    var fullCompaction = FullCompaction()
    var compressor = CompressionState()
    var dictionaries = DictionaryTable()
    let decompressor = RecordDecompressor()
    var expiryScan = ExpiryScan()
    var evictor: EvictionScanState
    var versionHistory = SupersededVersions()
    var chunkDirectory = ChunkDirectory()
    /// The keys of the stored commit records and their parts.
    package internal(set) var commitRecords: Set<GrepvineKey> = []
    package internal(set) var collections = CollectionRegistry()
    package var keyChanges = KeyChangeBuffer()
    /// The partition of each record found corrupt on disk since the last `takeCorruptPartitions`.
    var corruptOnDisk: [Partition] = []
    /// The number of writes rejected at the memory limit, counting each retry.
    package internal(set) var rejectedMerges: UInt64 = 0

    package init(configuration: StoreConfiguration) {
        self.configuration = configuration
        index = KeyIndex(configuration)
        evictor = EvictionScanState(configuration)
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
    package var expiringInternalKeys: Int { counters.totals.expiringInternalValues }

    package func hash(of key: GrepvineKey) -> KeyHash {
        key.bytes.withUnsafeBytes { hash(of: $0, partition: Partition(of: key)) }
    }

    /// Whether any value's record is larger than 4 KiB.
    package var hasLargeRecords: Bool {
        counters.totals.largeValues > 0 || hasLargeCompressedValues
    }
    package var hasLargeCompressedValues: Bool { dictionaries.largeValues > 0 }

    /// Returns the untouched huge page that appends will reach next, so that it can be prefaulted.
    /// Each page is returned once.
    package mutating func takeUpcomingPage() -> HugePageToPrefault? {
        segments.usesHugePages ? segments.upcoming.take() : nil
    }

    /// Chooses the size of the memory pages that appends touch from now on. Zeroing a huge page
    /// stalls a request for milliseconds, which matters while the store grows fast. When huge pages
    /// are allowed again, the kernel merges the small ones in the background.
    package mutating func use(hugePages: Bool) {
        guard hugePages != segments.usesHugePages else { return }
        (segments.usesHugePages, segments.upcoming) = (hugePages, nil)
        for state in segments.states where hugePages ? !state.isCold : state.isOpen {
            state.segment?.use(hugePages: hugePages)
        }
    }

    package var statistics: StoreStatistics {
        var compression = dictionaries.statistics
        compression.inlineBytes = compressor.inlineBytes
        return StoreStatistics(
            liveKeys: liveKeys, tombstones: counters.totals.tombstones,
            tombstoneBytes: counters.totals.tombstoneBytes,
            expiringKeys: counters.totals.expiring - counters.totals.expiringInternalValues,
            segments: segments.count, liveBytes: liveBytes, deadBytes: segments.deadBytes,
            indexBytes: index.bytes, allocatedBytes: allocatedBytes,
            copiedBytes: compactor.copiedBytes, expiredKeys: expiryScan.expired,
            searchIndexBytes: segments.searchIndexBytes, searchIndexedBytes: segments.indexedBytes,
            evictions: evictor.counts,
            coldBytes: segments.cold.bytes - segments.cold.dead, bytesPerKey: bytesPerKey,
            compression: compression)
    }

    private var bytesPerKey: Int {
        let totals = counters.totals
        guard totals.values > 0 else { return 0 }
        return (liveBytes - totals.tombstoneBytes) / totals.values + index.pageBytes / index.count
    }

    var liveBytes: Int { segments.usedBytes - segments.deadBytes }
    var allocatedBytes: Int {
        segments.mappedBytes + segments.bitmapBytes + segments.searchIndexBytes + tableBytes
    }
    /// The part of the capacity that is not available for records.
    var indexBytes: Int { tableBytes + searchIndexBudget() }
    var tableBytes: Int {
        index.bytes + evictor.history.bytes + evictor.ghosts.bytes
            + dictionaries.statistics.dictionaryBytes
    }

    /// Returns a point-in-time snapshot for other threads to read. Each key appears once, in no
    /// particular order.
    package func snapshot() -> [SegmentSnapshot] {
        let dictionaries = dictionaries.all
        return segments.states.compactMap {
            $0.deadBytes < $0.tail ? $0.snapshot(dictionaries) : nil
        }
    }

    /// Removes all records without writing tombstones, so any version of a key can be merged again.
    package mutating func removeAll() {
        index.removeAll()
        segments.removeAll()
        counters.removeAll()
        (chunkDirectory, commitRecords) = (ChunkDirectory(), [])
        collections.removeAll()
        compactor.reset()
        for file in dictionaries.files { segments.discard(file) }
        (compressor, dictionaries) = (CompressionState(), DictionaryTable())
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
        var source = RecordWriter.Source(record)
        if !record.isStub { source.stored = record.start }
        return merge(source, hash, expected, isCopy: isCopy, admission)
    }

    private mutating func merge(
        _ source: RecordWriter.Source, _ hash: KeyHash, _ expected: GrepvineVersion?, isCopy: Bool,
        _ admission: WriteAdmission
    ) -> MergeOutcome {
        if mayLackRoom(for: source.size) {
            let isTransfer = isCopy && !evictor.isDecider[hash.tableNumber]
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
            expiryScan.appended += size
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
        expiryScan.appended += size
        compactInProportion(to: size)
        return .accepted
    }

    /// Writes a record to space that was allocated for it, and makes it the key's newest record.
    @inline(__always)
    mutating func write(
        _ source: RecordWriter.Source, _ hash: KeyHash, at address: RecordAddress,
        replacing stored: RecordView?, in slot: UnsafeMutablePointer<UInt64>?
    ) {
        RecordWriter.write(source, at: segments.bases.pointer(address))
        segments.didWrite(at: address)
        addToCounters(source, replacing: stored)
        if configuration.evicts { evictor.written.record(source.size) }
        if let slot, let stored {
            if configuration.evicts { willReplace(stored, in: slot, with: source, hash) }
            versionHistory.insert(versionOf: stored)
            replace(slot, stored, by: address)
        } else {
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
        let (size, old) = (source.size, stored?.footprint ?? 0)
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
        compactInProportion(to: size)
        return true
    }

    /// Points a slot at the key's new record and marks the old record dead.
    mutating func replace(
        _ slot: UnsafeMutablePointer<UInt64>, _ record: RecordView, by address: RecordAddress
    ) {
        let old = RecordAddress(slot: slot.pointee)
        KeyIndex.move(slot, to: address)
        retire(record, at: old)
    }

    /// Updates the partition digest and counters for a new record, in O(1).
    mutating func addToCounters(_ source: RecordWriter.Source, replacing stored: RecordView?) {
        counters.addToDigest(source, replacing: stored)
        if let stored {
            if source.hasSameCounters(stored) { return }
            removeFromCounters(stored, Int(source.partition.number))
        }
        counters.add(source)
        guard source.kind != .tombstone else { return }
        if source.contentType.isChunked { didStoreRoot(source.key, replacing: stored) }
        if source.contentType.isCollection { collections.add(source.key, source.contentType) }
        if source.contentType.isChunk { chunkDirectory.insert(Array(source.key)) }
        if source.contentType == .commit { commitRecords.insert(GrepvineKey(Array(source.key))) }
    }

    mutating func removeFromCounters(_ record: RecordView, _ partition: Int) {
        counters.remove(record, in: partition)
        guard !record.isTombstone else { return }
        if record.isCompressed { dictionaries.count(record, by: -1) }
        if record.contentType.isChunked {
            chunkDirectory.changed.append(GrepvineKey(Array(record.key)))
        }
        if record.contentType.isCollection { collections.remove(record.key, record.contentType) }
        if record.contentType.isChunk, let collection = chunkDirectory.remove(Array(record.key)) {
            collections.removeChunk(of: collection)
        }
        if record.contentType == .commit { commitRecords.remove(GrepvineKey(Array(record.key))) }
    }

    /// The number of stored chunks: sections of large collections, each under an `InternalKey`.
    package var chunks: Int { chunkDirectory.count }

    /// The keys of the collections of which any chunk is stored, in no particular order.
    package var collectionsWithChunks: [GrepvineKey] { Array(chunkDirectory.names.keys) }

    /// The names of a collection's stored chunks, including any that its root does not list.
    package func chunkNames(of collection: GrepvineKey) -> Set<[UInt8]> {
        chunkDirectory.names[collection] ?? []
    }

    package var hasChangedCollections: Bool { !chunkDirectory.changed.isEmpty }

    /// Returns the collections that need checking since the last call, because their root was
    /// deleted, has expired or was overwritten by a plain value, or because eviction may have taken
    /// a chunk that their root lists.
    package mutating func takeChangedCollections() -> [GrepvineKey] {
        defer { chunkDirectory.changed = [] }
        return chunkDirectory.changed
    }

    /// Like `find(_:_:)`, for callers that have no hash.
    package func find(_ key: GrepvineKey) -> RecordView? {
        key.bytes.withUnsafeBytes { find($0, hash(of: $0, partition: Partition(of: key))) }
    }

    /// Notes that the root of a chunked collection has been stored.
    private mutating func didStoreRoot(_ key: UnsafeRawBufferPointer, replacing stored: RecordView?)
    {
        if let stored, !stored.isTombstone, stored.contentType.isChunked {
            // Undo `removeFromCounters`: the writer of the new root deletes the chunks it drops.
            chunkDirectory.changed.removeLast()
        } else if hasEvicted {
            chunkDirectory.changed.append(GrepvineKey(Array(key)))
        }
    }

    /// The number of keys in the key index, including deleted and internal ones.
    package var recordCount: Int { index.count }

    package var segmentCount: Int { segments.count }

    /// Visits records in hash order, page by page, until at least `limit` have been visited or
    /// `visit` returns false. Start with cursor 0; the result is the next cursor, or nil at the
    /// end.
    ///
    /// A record that exists throughout the scan is visited exactly once, regardless of other writes
    /// and compaction, because the cursor is a hash and hashes never change. A cursor is valid only
    /// for this store. If `visit` returns false, it is still called for the remaining records with
    /// the same hash.
    package func scan(
        from cursor: UInt64 = 0, in partition: Partition? = nil, limit: Int = .max,
        _ visit: (RecordView) -> Bool
    ) -> UInt64? {
        var budget = Int.max
        return scan(
            from: cursor, in: partition, limit: limit, selecting: nil, budget: &budget, visit)
    }

    /// Scans like `scan(from:in:limit:_:)`, but visits and counts only the records with one of the
    /// prefixes, if any are given. Deducts all records of the pages read from `budget`, and stops
    /// when that is used up.
    package func scan(
        from cursor: UInt64, in partition: Partition?, limit: Int, selecting prefixes: KeyPrefixes?,
        budget: inout Int, _ visit: (RecordView) -> Bool
    ) -> UInt64? {
        let first = UInt64(partition?.number ?? 0) << 54
        // The exclusive end of the hash range; nil represents 2⁶⁴.
        let end = partition.flatMap { $0.number == 1023 ? nil : first + 1 << 54 }
        var position = max(cursor, first)
        var seen = 0
        while true {
            if let end, position >= end { return nil }
            let (page, next) = index.pageRange(at: position)
            let entries = sortedEntries(of: page, from: position, selecting: prefixes)
            budget -= Int(page.count)
            var shouldContinue = true
            for (number, entry) in entries.enumerated() {
                if !shouldContinue, entry.hash != entries[number - 1].hash { return entry.hash }
                shouldContinue = visit(segments.bases.record(entry.address)) && shouldContinue
            }
            seen += entries.count
            guard let next, end.map({ next < $0 }) ?? true else { return nil }
            if !shouldContinue || seen >= limit || budget <= 0 { return next }
            position = next
        }
    }

    private func sortedEntries(
        of page: IndexPage, from start: UInt64, selecting prefixes: KeyPrefixes?
    ) -> [(hash: UInt64, address: RecordAddress)] {
        guard let slots = page.slots else { return [] }
        var entries: [(hash: UInt64, address: RecordAddress)] = []
        if prefixes == nil { entries.reserveCapacity(Int(page.count)) }
        page.prefetchRecords(segments.bases)
        for number in 0..<page.slotCount where slots[number] != 0 {
            let address = RecordAddress(slot: slots[number])
            let record = segments.bases.record(address)
            guard prefixes?.matches(record.key) ?? true else { continue }
            let hash = index.hash(of: record).bits
            if hash >= start { entries.append((hash, address)) }
        }
        entries.sort { $0.hash < $1.hash }
        return entries
    }

    /// Visits every record of a partition in no particular order, in one scan of the partition's
    /// index.
    package func forEachRecord(in partition: Partition, _ visit: (RecordView) -> Void) {
        index.forEachSlot(in: partition, prefetchingFrom: segments.bases) {
            visit(segments.bases.record(RecordAddress(slot: $0.pointee)))
        }
    }

    /// Appends an entry for each record of a partition with a timestamp up to `limit`, and returns
    /// the digest of those records.
    package func entries(
        of partition: Partition, upTo limit: HybridTimestamp, salt: UInt64,
        into entries: inout [AntiEntropyEntry]
    ) -> PartitionDigest {
        var digest = PartitionDigest.empty
        entries.reserveCapacity(entries.count + keys(in: partition))
        forEachRecord(in: partition) { record in
            let version = record.version
            guard version.clock <= limit else { return }
            let fingerprint = PartitionDigest.fingerprint(key: record.key.bytes, version: version)
            digest.add(fingerprint)
            entries.append(
                AntiEntropyEntry(
                    name: SketchEntryHasher.of(fingerprint, salt: salt), clock: version.clock,
                    hash: index.hash(of: record)))
        }
        return digest
    }

    /// Returns the record that an entry describes; nil if it has been replaced or removed.
    package func find(_ entry: AntiEntropyEntry, salt: UInt64) -> RecordView? {
        let slot = index.firstSlot(of: entry.hash) { address in
            let record = segments.bases.record(address)
            guard record.clock == entry.clock else { return false }
            let name = SketchEntryHasher.of(
                key: record.key.bytes, version: record.version, salt: salt)
            return name == entry.name
        }
        return slot.map { segments.bases.record(RecordAddress(slot: $0.pointee)) }
    }

    /// Returns the number of keys in a partition, including tombstones.
    package func keys(in partition: Partition) -> Int {
        let state = counters[partition]
        return state.values + state.tombstones
    }

    /// Verifies the checksums of a partition's records, recomputes its digest and counters, and
    /// corrects any mismatch (rule A3). The scrub runs to completion with no writes in between.
    package mutating func scrub(_ partition: Partition) -> ScrubOutcome {
        var outcome = ScrubOutcome()
        dropCorrupt(in: partition, &outcome)
        var recomputed = PartitionCounters()
        forEachRecord(in: partition) { record in
            outcome.records += 1
            recomputed.digest.add(key: record.key.bytes, version: record.version)
            recomputed.add(record.isTombstone, record.expiryMilliseconds, record.clock, record.size)
        }
        outcome.isMiscounted = !recomputed.agrees(with: counters[partition])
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

extension StoreConfiguration {
    /// The segment size, capped at 1/64 of the memory limit (but at least 4 KiB) so that compaction
    /// always has several segments to work with.
    var effectiveSegmentSize: Int {
        guard let memoryLimit else { return segmentSize }
        return min(segmentSize, max(4096, memoryLimit / 64))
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
        guard stored.contentType == contentType, stored.valueLength == value.count else {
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
            contentType: record.contentType, partition: record.partition, value: record.storedValue)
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

    mutating func overwrite(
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
        if source.kind == .value { evictor.skippedSegments[address.segment] = nil }
    }
}

extension RecordView {
    /// Returns whether the buffer starts inside this record.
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
        records.reduce(0) { size, record in size + record.withSource { $0.size } }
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
        expiryScan.appended += size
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

extension Record {
    func withSource<Result>(_ body: (RecordWriter.Source) -> Result) -> Result {
        let partition = Partition(of: key)
        return key.bytes.withUnsafeBytes { key in
            value.withUnsafeBytes { value in
                body(
                    RecordWriter.Source(
                        key: key, version: version, kind: kind, expiry: expiry,
                        contentType: contentType, partition: partition, value: value))
            }
        }
    }
}

/// The stored chunks of each large collection (docs/design/data-types.md).
struct ChunkDirectory {
    /// The names of the stored chunks, by the key of their collection.
    private(set) var names: [GrepvineKey: Set<[UInt8]>] = [:]
    /// The number of stored chunks.
    private(set) var count = 0
    /// The collections whose root (the record that lists the chunks) and stored chunks may have
    /// ceased to match since the last `takeChangedCollections`.
    var changed: [GrepvineKey] = []

    mutating func insert(_ key: [UInt8]) {
        count += 1
        guard let (collection, name) = InternalKey.parseChunk(key) else { return }
        names[collection, default: []].insert(name)
    }

    /// Returns the key of the chunk's collection.
    mutating func remove(_ key: [UInt8]) -> GrepvineKey? {
        count -= 1
        guard let (collection, name) = InternalKey.parseChunk(key) else { return nil }
        if let index = names.index(forKey: collection) {
            names.values[index].remove(name)
            if names.values[index].isEmpty { names.remove(at: index) }
        }
        return collection
    }
}

/// Software prefetching that hides memory latency for a batch of keys. A lookup makes four
/// dependent loads: the partition's index, its directory entry, a line of slots and the record.
extension RecordStore {
    /// A key that is about to be accessed, and the kind of access.
    package struct Prefetch {
        /// The kind of access: reading the version, reading the value, or replacing the record.
        package enum Use { case version, value, write }

        package let hash: KeyHash
        let use: Use

        package init(_ hash: KeyHash, for use: Use) {
            self.hash = hash
            self.use = use
        }
    }

    /// Prefetches everything that a short batch will access.
    package func prefetch(_ batch: UnsafeBufferPointer<Prefetch>) { prefetch { _ in batch } }

    /// Prefetches a batch of any length as it is processed; call this before each item. A lookup
    /// makes four dependent memory loads, and each is prefetched eight items ahead of the load that
    /// depends on it.
    package func prefetch(_ batch: UnsafeBufferPointer<Prefetch>, before position: Int) {
        let group = 8
        guard position % group == 0 else { return }
        prefetch { groupsAhead in
            let start = min(position + groupsAhead * group, batch.count)
            return batch.extracting((position == 0 ? 0 : start)..<min(start + group, batch.count))
        }
    }

    /// Prefetches the four dependent loads of a key lookup, one per stage: the partition's index,
    /// its directory entry, the slots and the record.
    ///
    /// - Parameter items: Returns the items for a stage, numbered from 4 (first) down to 1 (last).
    @inline(__always)
    private func prefetch(_ items: (Int) -> UnsafeBufferPointer<Prefetch>) {
        for item in items(4) { grepvine_prefetch(index.tables + item.hash.tableNumber) }
        for item in items(3) { index.prefetchDirectory(item.hash) }
        for item in items(2) { index.prefetch(item.hash) }
        for item in items(1) {
            if item.use == .write { counters.prefetchDigest(item.hash) }
            guard let found = index.likelyAddress(item.hash) else { continue }
            segments.bases.prefetchHeader(at: found)
            if item.use != .version { grepvine_prefetch(segments.bases.pointer(found) + 111) }
            if item.use == .write {
                segments.prefetchDeadBit(of: found)
            } else if item.use != .version, savedBytes > 0 {
                // Unlike a copy, decompression waits for one cache line after the other.
                for line in 1...3 {
                    grepvine_prefetch(segments.bases.pointer(found) + 111 + 64 * line)
                }
            }
        }
    }
}

extension UnsafeRawBufferPointer {
    /// Starts to load the cache line at `offset`. An offset outside the buffer is harmless.
    @inline(__always)
    package func prefetch(at offset: Int) {
        if let baseAddress { grepvine_prefetch(baseAddress + offset) }
    }
}

extension KeyIndex {
    /// Returns the page that covers the hash `bits`, and the first hash after that page (nil at the
    /// end of the hash space).
    func pageRange(at bits: UInt64) -> (page: IndexPage, next: UInt64?) {
        let page = page(KeyHash(bits: bits))
        let span: UInt64 = 1 << (54 - UInt64(page.depth))
        let next = (bits & ~(span - 1)) &+ span
        return (page, next == 0 ? nil : next)
    }
}

/// Per-segment activity counters that decide when to build the segment's search index.
struct SegmentIndexingActivity {
    /// The segment's append offset at the previous call of `tickIndexing`. `idleTicks` counts the
    /// calls since it last moved.
    var lastTail = 0
    var idleTicks = 0
    /// The number of `tickIndexing` calls since the segment was created, last indexed or last
    /// heavily overwritten.
    var stableTicks = 0
    /// The bytes of the segment overwritten in place since the previous call of `tickIndexing`.
    var overwritten = 0
    /// The segment's dead bytes at the previous call of `tickIndexing`. `settledTicks` counts the
    /// calls since they last grew quickly.
    var lastDeadBytes = 0
    var settledTicks = 0
    /// The size of the last index that was discarded for lack of memory; otherwise 0.
    var missingBytes = 0
}

/// A request for another thread to build the search index of a segment. The store may free the
/// segment in the meantime.
package struct SegmentIndexingJob: Sendable {
    package let snapshot: SegmentSnapshot
    /// The size that the index should not exceed; nil while memory is plentiful.
    package let maxBytes: Int?
    let number: Int
    let serial: UInt64
}

/// The policy for which segments get a search index, and when.
///
/// Indexing adds no cost to writes, because unindexed data is scanned. A segment is indexed only
/// after it has been idle for a while, and not while its dead bytes are growing: under heavy
/// overwriting, segments are freed before an index pays off. An index covers the records below the
/// tail at build time, so the open segment can have one too, which is rebuilt as the segment grows.
extension RecordStore {
    /// Updates each segment's activity counters. Call about ten times per second.
    package mutating func tickIndexing() {
        compactor.recentBytes = compactor.recentBytes * 31 / 32
        for number in segments.states.indices where !segments.states[number].isFree {
            let tail = segments.states[number].tail
            let dead = segments.states[number].deadBytes
            segments.update(number) { state in
                let isSettled = dead - state.lastDeadBytes <= tail / Self.overwriteDivisor
                state.settledTicks = isSettled ? state.settledTicks + 1 : 0
                state.lastDeadBytes = dead
                let isStable = state.overwritten <= tail / Self.overwriteDivisor
                state.idleTicks = isStable && tail == state.lastTail ? state.idleTicks + 1 : 0
                state.lastTail = tail
                state.stableTicks = isStable ? state.stableTicks + 1 : 0
                state.overwritten = 0
            }
        }
    }

    /// Returns a job for the segment with the most unindexed bytes, of the main queue first; nil if
    /// no segment is due or there is no memory for its index.
    package func nextToIndex() -> SegmentIndexingJob? {
        guard evictor.written.excessBytes <= capacity / 16 else { return nil }
        let compressesSmallQueue = compressesSmallQueue
        var best = (priority: 0, gain: 0, number: 0)
        for (number, state) in segments.states.enumerated() {
            let isLeaving =
                state.awaitsCompression && isCompressing && segmentLog?.isOutOfSpace != true
                && (compressesSmallQueue || !state.isInSmallQueue)
            let (priority, gain) = (state.isInSmallQueue ? 0 : 1, isLeaving ? 0 : gain(of: state))
            if gain > 0, (priority, gain) > (best.priority, best.gain) {
                best = (priority, gain, number)
            }
        }
        let state = segments.states[best.number]
        guard let snapshot = state.snapshot(dictionaries.all) else { return nil }
        let isScarce = usedBytes > capacity / 3 && !configuration.spills
        return SegmentIndexingJob(
            snapshot: snapshot.withoutIndex,
            maxBytes: isScarce ? state.liveBytes / Self.bytesPerIndexByte : nil,
            number: best.number, serial: snapshot.serial)
    }

    /// Attaches a finished index to its segment. Returns false if the segment was freed or the
    /// index does not fit into memory.
    package mutating func attach(_ index: SerializedSearchIndex, to job: SegmentIndexingJob) -> Bool
    {
        let state =
            segments.states.indices.contains(job.number)
            ? segments.states[job.number] : SegmentState()
        guard !state.isFree, state.serial == job.serial else { return false }
        guard hasMemory(forIndexOf: index.footprint, state) else {
            segments.update(job.number) { $0.missingBytes = index.footprint }
            return false
        }
        segments.attach(index, to: job.number)
        segments.update(job.number) {
            $0.missingBytes = 0
            $0.stableTicks = 0
        }
        return true
    }

    /// The bytes of records for each byte of search index, once memory is scarce.
    private static let bytesPerIndexByte = 8

    /// The part of the capacity that search indexes take, whether they are built or not. It depends
    /// on the records alone, unless the indexes exceed their share by 1/24 of the capacity.
    func searchIndexBudget(adding added: (index: Int, covered: Int) = (0, 0)) -> Int {
        let built = segments.searchIndexBytes + added.index
        // With spilling enabled, indexes are stored in files if possible and use no memory.
        guard configuration.reservesSearchIndexes, configuration.memoryLimit != nil,
            evictor.mode != .spilling
        else { return built }
        let share = (segments.indexedBytes + added.covered) / Self.bytesPerIndexByte
        return (liveBytes - counters.totals.tombstoneBytes) / Self.bytesPerIndexByte
            + max(0, built - share - capacity / 24)
    }

    private static let minIdleTicks = 10
    /// The ticks after which a segment that is more than a quarter dead is indexed after all.
    /// Compaction may never free it: it skips the open segment, and tolerates some dead space.
    private static let minSettledTicks = 50
    /// A segment counts as stable enough to index if at most 1/1024 of it is overwritten per tick
    /// (about 100 ms). At that rate a search index is useful for about half a minute before a
    /// quarter of the segment has changed.
    private static let overwriteDivisor = 1024
    /// The minimum number of unindexed bytes for indexing an idle open segment.
    private static let minOpenSegmentGain = 64 << 10
    /// The minimum number of unindexed bytes for indexing a segment that is still growing. They
    /// must also amount to a quarter of the bytes already covered.
    private static let minGrowingSegmentGain = 1 << 20

    /// Returns the number of additional bytes that a new index would cover; 0 if the segment is not
    /// due for one.
    private func gain(of state: SegmentState) -> Int {
        let gain = state.tail - (state.searchIndex?.covered ?? 0)
        let indexing = state.indexing
        let isBeingOverwritten =
            state.deadBytes * 4 > state.tail && indexing.settledTicks < Self.minSettledTicks
        guard state.holdsFullRecords, gain > 0, !isBeingOverwritten else { return 0 }
        let isIdle = indexing.idleTicks >= Self.minIdleTicks
        let isDue =
            state.isOpen
            ? isIdle && gain >= Self.minOpenSegmentGain
                || indexing.stableTicks >= Self.minIdleTicks
                    && gain >= max(Self.minGrowingSegmentGain, (state.tail - gain) / 4)
            : isIdle
        let estimate = configuration.spills ? 0 : state.liveBytes / Self.bytesPerIndexByte
        let expected = indexing.missingBytes > 0 ? indexing.missingBytes : estimate
        return isDue && hasMemory(forIndexOf: expected, state) ? gain : 0
    }

    /// Returns whether a segment can get an index of this size without causing a rejected write.
    private func hasMemory(forIndexOf bytes: Int, _ state: SegmentState) -> Bool {
        let added = bytes - (state.searchIndex?.footprint ?? 0)
        guard let limit = configuration.memoryLimit, added > 0 else { return true }
        let covered = state.liveBytes - state.indexedBytes
        let growth = searchIndexBudget(adding: (added, covered)) - searchIndexBudget()
        // Spilling a segment does not free its index.
        let maxUsed = evictor.mode == .spilling ? evictionThresholds.soft : capacity
        return growth <= max(0, maxUsed - usedBytes)
            && allocatedBytes + added + 3 * segments.maxSegmentSize <= limit
    }
}

/// A summary of one record for anti-entropy: an id hashed from its key, its version and the salt of
/// the current comparison; its timestamp; and the key hash that locates it.
package struct AntiEntropyEntry: Hashable, Sendable {
    package let name: UInt64
    package let clock: HybridTimestamp
    package let hash: KeyHash
}

extension KeyIndex {
    /// Visits the address of every record whose slot matches the hash's fingerprint.
    func forEachCandidate(for hash: KeyHash, _ visit: (RecordAddress) -> Void) {
        _ = firstSlot(of: hash) { address in
            visit(address)
            return false
        }
    }

    /// Visits every occupied slot of a partition. The visitor must not modify the index.
    ///
    /// - Parameter bases: If given, records are prefetched for a visitor that reads them.
    func forEachSlot(
        in partition: Partition, prefetchingFrom bases: SegmentBaseAddresses? = nil,
        _ visit: (UnsafeMutablePointer<UInt64>) -> Void
    ) {
        let first = UInt64(partition.number) << 54
        var position: UInt64? = first
        while let start = position, start >> 54 == UInt64(partition.number) {
            let (page, next) = pageRange(at: start)
            if let bases { page.prefetchRecords(bases) }
            if let slots = page.slots {
                for number in 0..<page.slotCount where slots[number] != 0 { visit(slots + number) }
            }
            position = next
        }
    }
}

/// The result of scrubbing one partition.
package struct ScrubOutcome: Hashable, Sendable {
    package var records = 0
    /// Whether the incrementally maintained digest or counters disagreed with the records and were
    /// corrected.
    package var isMiscounted = false
    /// The number of records that failed validation. Those with a usable header are removed, so
    /// that anti-entropy restores them from the other replicas.
    package var corrupt = 0
}

extension SegmentTable {
    fileprivate func hasValidStub(at address: RecordAddress) -> Bool {
        guard states[address.segment].queue == .stubs else { return false }
        let record = bases.record(address)
        return record.footprint <= writtenBytes(at: address).count && record.isValidStub
    }

    /// Returns the bytes from an address to the tail of its segment.
    func writtenBytes(at address: RecordAddress) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(
            start: bases.pointer(address), count: states[address.segment].tail - address.offset)
    }
}
