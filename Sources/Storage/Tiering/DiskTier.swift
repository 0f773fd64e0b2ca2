import GrepvineDistCore

/// Values on disk, for data sets larger than memory (docs/design/storage.md). A *spilled* record is
/// replaced in memory by a stub, and its value is read from the write-ahead log.
///
/// The `Evictor` chooses the records, by the scan with which it otherwise evicts them. A segment
/// whose records all have stubs is *cold*: it has left memory, and the `Compactor` reclaims it by
/// loading its live records again.
final class DiskTier {
    /// What has become of a record that compaction has reached in a cold segment.
    enum LoadResult {
        /// The record was dead, or is now in memory.
        case loaded(size: Int)
        /// The record was corrupt, so all valid records of its segment were loaded.
        case salvaged(segmentSize: Int)
        /// Space ran out, or a disk read is pending.
        case blocked
    }

    /// The number of values that were spilled since the store was last emptied.
    private(set) var spilledValues: UInt64 = 0
    /// Whether all cold segments are compacted, which returns their values to memory.
    private(set) var loadsAllValues = false
    /// The offset up to which the segment being compacted is known to be in the page cache.
    private var readUpTo = 0
    /// The partition of each record found corrupt since the last `takeCorruptPartitions`.
    private var corruptPartitions: [Partition] = []
    /// The segment number at which `dropPages` continues.
    private var dropCursor = 0

    /// The segments that one `dropPages` covers, with up to two system calls each.
    private static let segmentsPerDrop = 2048
    /// How many bytes of a cold segment compaction checks at once for being in the page cache.
    private static let readaheadBytes = 256 << 10

    // MARK: Leaving memory

    /// Replaces one record with a stub, or moves it to another segment if it must stay in memory:
    /// it was read recently, is a tombstone, or is no larger than its stub. Returns false if there
    /// is no space.
    ///
    /// - Parameter force: Also spills a recently read record, because memory is nearly exhausted.
    func spill(
        _ address: RecordAddress, _ hash: KeyHash, force: Bool, in store: inout RecordStore
    ) -> Bool {
        let slot = store.slot(ofLiveRecordAt: address, hash)
        let record = store.segments.bases.record(address)
        if record.isExpiring, record.isExpired(at: store.now) {
            return store.convertToTombstone(record, slot)
        }
        let wasRead = slot.frequency > 0
        slot.frequency = 0
        guard record.isWorthSpilling else {
            return store.compactor.move(record, slot, to: .unspillable, in: &store)
        }
        if wasRead, !force { return store.compactor.move(record, slot, to: .main, in: &store) }
        guard let stub = store.appendStub(of: record, at: address) else { return false }
        KeyIndex.move(slot, to: stub)
        spilledValues += 1
        return true
    }

    /// Drops the resident pages of files. The segments of a long log take turns.
    func dropPages(of segments: borrowing SegmentTable) {
        for _ in 0..<min(segments.states.count, Self.segmentsPerDrop) {
            dropCursor = (dropCursor + 1) % segments.states.count
            let state = segments.states[dropCursor]
            if state.isCold { state.segment?.dropPages() }
            state.searchIndex?.dropPages()
        }
    }

    func resetCounts() { spilledValues = 0 }

    /// Returns the address that the key index should hold for a record restored from a previous
    /// boot: the record's own address or, if its segment stays on disk, that of a new stub or copy.
    func addressToIndex(
        of record: RecordView, at address: RecordAddress, in store: inout RecordStore
    ) -> RecordAddress {
        guard store.segments.states[address.segment].isCold else { return address }
        if !record.isWorthSpilling,
            let copy = store.segments.append(copyOf: record, to: .unspillable)
        {
            store.markDead(address, record.size)
            return copy
        }
        // A stub needs no disk space, so this works even if copying the record has failed.
        if let stub = store.appendStub(of: record, at: address) { return stub }
        fatalError("out of memory while loading the keys of records on disk")
    }

    // MARK: Returning to memory

    /// Whether a cold segment should be compacted: a fifth of their bytes is dead, or the policy
    /// has changed to one that keeps all values in memory.
    @inline(__always)
    func needsCompaction(in store: borrowing RecordStore) -> Bool {
        guard store.hasColdValues else { return false }
        if loadsAllValues { return store.usedBytes <= store.evictionThresholds.hard }
        guard store.segments.totals.coldDeadBytes * 5 > store.segments.totals.coldBytes else {
            return false
        }
        return !store.isNearLimit
    }

    /// Notes that compaction starts on another segment.
    func beginCompaction() { readUpTo = 0 }

    /// Loads the record at which compaction stands in a cold segment, if that record is live.
    func loadRecord(at address: RecordAddress, in store: inout RecordStore) -> LoadResult {
        guard isResident(from: address.offset, in: store.segments.states[address.segment]) else {
            return .blocked
        }
        let bytes = store.segments.writtenBytes(at: address)
        guard let record = RecordView.validated(bytes, checkingCRC: true, isStored: true) else {
            return salvage(address.segment, in: &store)
        }
        let size = record.size
        guard !store.segments.states[address.segment].dead.contains(address.offset) else {
            return .loaded(size: size)
        }
        // A misdirected write can leave a record with a valid checksum that has no stub.
        guard let slot = store.slot(of: record.key, store.hash(of: record)) else {
            return salvage(address.segment, in: &store)
        }
        return load(slot, in: &store) ? .loaded(size: size) : .blocked
    }

    /// Under `s3fifo`, lets compaction load the values that are only on disk, because the eviction
    /// scan never visits them. If the data exceeds the memory limit, they are evicted instead.
    func reclaimValues(in store: inout RecordStore) {
        loadsAllValues = false
        guard store.isEvicting, store.hasColdValues, !store.configuration.evictsOnlyExpiring,
            let limit = store.configuration.memoryLimit
        else { return }
        let stubBytes = store.segments.states.reduce(0) {
            $0 + ($1.queue == .stubs ? $1.liveBytes : 0)
        }
        loadsAllValues = store.dataBytes - stubBytes <= limit
        guard !loadsAllValues else { return }
        for partition in Partition.all { evictValues(of: partition, in: &store) }
    }

    func stopReclaiming() { loadsAllValues = false }

    /// Returns whether the next bytes of a cold segment are in the page cache. If not, starts
    /// readahead so that compaction can resume later.
    private func isResident(from offset: Int, in state: SegmentState) -> Bool {
        guard offset >= readUpTo, let segment = state.segment else { return true }
        let end = min(state.tail, offset + Self.readaheadBytes)
        guard ColdValueLocation(segment: segment, range: offset..<end).isResident else {
            let further = min(state.tail, offset + 16 * Self.readaheadBytes)
            ColdValueLocation(segment: segment, range: offset..<further).fetch()
            return false
        }
        readUpTo = end
        return true
    }

    /// Copies a spilled record back into memory, replacing its stub.
    private func load(_ slot: UnsafeMutablePointer<UInt64>, in store: inout RecordStore) -> Bool {
        let stub = store.record(in: slot)
        if stub.isExpiring, stub.isExpired(at: store.now) {
            return store.convertToTombstone(stub, slot)
        }
        if !store.dictionaries.outdated.isEmpty,
            store.fullCompaction.recompress(
                at: stub.coldAddress, slot, to: .main, mayUseReserve: true, in: &store)
        {
            return true
        }
        let size = stub.size
        guard store.replaceByFullRecord(stub, in: slot) else { return false }
        store.compactor.countCopy(of: size)
        return true
    }

    private func evictValues(of partition: Partition, in store: inout RecordStore) {
        var spilled: [(key: [UInt8], version: GrepvineVersion)] = []
        store.forEachRecord(in: partition) { record in
            guard record.isStub, !record.isTombstone, !record.contentType.isChunk,
                !record.contentType.isPinned
            else { return }
            spilled.append((Array(record.key), record.version))
        }
        for (key, version) in spilled {
            key.withUnsafeBytes { key in
                let hash = store.hash(of: key, partition: partition)
                _ = store.evictRecord(of: key, hash, upTo: version)
            }
        }
    }

    // MARK: Corruption

    var hasCorruptRecords: Bool { !corruptPartitions.isEmpty }

    func takeCorruptPartitions() -> [Partition] { exchange(&corruptPartitions, with: []) }

    /// Removes a corrupt record, so that anti-entropy restores it from the other replicas.
    func dropCorrupt(_ address: RecordAddress, _ hash: KeyHash, in store: inout RecordStore) {
        corruptPartitions.append(hash.partition)
        store.remove(address, hash)
    }

    /// Recovers the records of a corrupt cold segment. Record boundaries after the corruption are
    /// known only from the stubs that point into the segment, so each stub's record is verified and
    /// either loaded into memory or dropped.
    func salvage(_ number: Int, in store: inout RecordStore) -> LoadResult {
        let size = store.segments.states[number].tail
        let bases = store.segments.bases
        var stubs: [RecordAddress] = []
        for partition in Partition.all {
            store.index.forEachSlot(in: partition) { slot in
                let address = RecordAddress(slot: slot.pointee)
                let record = bases.record(address)
                if record.isStub, record.coldAddress.segment == number { stubs.append(address) }
            }
        }
        let hashes = stubs.map { store.hash(of: bases.record($0)) }
        for (address, hash) in zip(stubs, hashes) {
            guard let slot = store.index.slot(at: address, hash) else { continue }
            if !store.record(in: slot).isFullRecordValid {
                dropCorrupt(address, hash, in: &store)
            } else if !load(slot, in: &store) {
                return .blocked
            }
        }
        return .salvaged(segmentSize: size)
    }
}
