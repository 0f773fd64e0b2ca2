import GrepvineDistCore

/// Values on disk, for data sets larger than memory (docs/design/storage.md). A *spilled* record is
/// replaced in memory by a stub, and its value is read from the write-ahead log.
///
/// The eviction scan chooses the segments, in the order in which it otherwise evicts from them. A
/// segment whose records all have stubs is *cold*: it has left memory, and compaction reclaims it by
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

    /// Spills the next few records of a segment. Returns the offset at which to continue, and
    /// whether space ran out there.
    func spillGroup(
        in segment: Int, from start: Int, force: Bool, in table: inout RecordTable,
        under pressure: MemoryPressure
    ) -> (end: Int, isBlocked: Bool) {
        var group = table.group(in: segment, from: start)
        for number in 0..<group.count {
            let (address, hash) = group[number]
            guard spill(address, hash, force: force, in: &table, under: pressure) else {
                return (address.offset, true)
            }
        }
        return (group.end, false)
    }

    /// Replaces one record with a stub, or moves it to another segment if it must stay in memory:
    /// it was read recently, is a tombstone, or is no larger than its stub. Returns false if there
    /// is no space.
    ///
    /// - Parameter force: Also spills a recently read record, because memory is nearly exhausted.
    func spill(
        _ address: RecordAddress, _ hash: KeyHash, force: Bool, in table: inout RecordTable,
        under pressure: MemoryPressure
    ) -> Bool {
        let slot = table.slot(ofLiveRecordAt: address, hash)
        let record = table.segments.bases.record(address)
        if record.isExpiring, record.isExpired(at: table.now) {
            return table.convertToTombstone(record, slot)
        }
        let wasRead = slot.frequency > 0
        slot.frequency = 0
        guard record.isWorthSpilling else {
            return table.move(record, slot, to: .unspillable, under: pressure)
        }
        if wasRead, !force { return table.move(record, slot, to: .main, under: pressure) }
        guard table.replaceByStub(record, in: slot) else { return false }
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

    // MARK: Returning to memory

    /// Whether a cold segment should be compacted: a fifth of their bytes is dead, or the policy
    /// has changed to one that keeps all values in memory.
    @inline(__always)
    func needsCompaction(in table: borrowing RecordTable, under pressure: MemoryPressure) -> Bool {
        guard table.hasColdValues else { return false }
        if loadsAllValues {
            return table.usedBytes(under: pressure)
                <= table.evictionThresholds(under: pressure).hard
        }
        guard table.segments.totals.coldDeadBytes * 5 > table.segments.totals.coldBytes else {
            return false
        }
        return !table.isNearLimit(under: pressure)
    }

    /// Notes that compaction starts on another segment.
    func beginCompaction() { readUpTo = 0 }

    /// Loads the record at which compaction stands in a cold segment, if that record is live.
    func loadRecord(
        at address: RecordAddress, in table: inout RecordTable, under pressure: MemoryPressure
    ) -> LoadResult {
        guard isResident(from: address.offset, in: table.segments.states[address.segment]) else {
            return .blocked
        }
        let bytes = table.segments.writtenBytes(at: address)
        guard let record = RecordView.validated(bytes, checkingCRC: true, isStored: true) else {
            return salvage(address.segment, in: &table, under: pressure)
        }
        let size = record.size
        guard !table.segments.states[address.segment].dead.contains(address.offset) else {
            return .loaded(size: size)
        }
        // A misdirected write can leave a record with a valid checksum that has no stub.
        guard let slot = table.slot(of: record.key, table.hash(of: record)) else {
            return salvage(address.segment, in: &table, under: pressure)
        }
        return load(slot, in: &table, under: pressure) ? .loaded(size: size) : .blocked
    }

    /// Under `s3fifo`, lets compaction load the values that are only on disk, because the eviction
    /// scan never visits them. Returns whether they must be evicted instead, because the data exceeds
    /// the memory limit.
    func reclaimValues(in table: borrowing RecordTable, under pressure: MemoryPressure) -> Bool {
        loadsAllValues = false
        guard table.isEvicting(under: pressure), table.hasColdValues,
            !table.configuration.evictsOnlyExpiring,
            let limit = table.configuration.memoryLimit
        else { return false }
        let stubBytes = table.segments.states.reduce(0) {
            $0 + ($1.queue == .stubs ? $1.liveBytes : 0)
        }
        loadsAllValues = table.dataBytes(under: pressure) - stubBytes <= limit
        return !loadsAllValues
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
    private func load(
        _ slot: UnsafeMutablePointer<UInt64>, in table: inout RecordTable,
        under pressure: MemoryPressure
    ) -> Bool {
        let stub = table.record(in: slot)
        if stub.isExpiring, stub.isExpired(at: table.now) {
            return table.convertToTombstone(stub, slot)
        }
        return table.replaceByFullRecord(stub, in: slot, under: pressure)
    }

    /// Returns the spilled values of a partition that `s3fifo` may evict.
    func evictableValues(of partition: Partition, in table: borrowing RecordTable) -> [(
        key: [UInt8], version: GrepvineVersion
    )] {
        var spilled: [(key: [UInt8], version: GrepvineVersion)] = []
        table.forEachRecord(in: partition) { record in
            guard record.isStub, !record.isTombstone, !record.contentType.isChunk,
                !record.contentType.isPinned
            else { return }
            spilled.append((Array(record.key), record.version))
        }
        return spilled
    }

    // MARK: Corruption

    var hasCorruptRecords: Bool { !corruptPartitions.isEmpty }

    func takeCorruptPartitions() -> [Partition] { exchange(&corruptPartitions, with: []) }

    /// Removes a corrupt record, so that anti-entropy restores it from the other replicas.
    func dropCorrupt(_ address: RecordAddress, _ hash: KeyHash, in table: inout RecordTable) {
        corruptPartitions.append(hash.partition)
        table.remove(address, hash)
    }

    /// Recovers the records of a corrupt cold segment. Record boundaries after the corruption are
    /// known only from the stubs that point into the segment, so each stub's record is verified and
    /// either loaded into memory or dropped.
    func salvage(_ number: Int, in table: inout RecordTable, under pressure: MemoryPressure)
        -> LoadResult
    {
        let size = table.segments.states[number].tail
        let bases = table.segments.bases
        var stubs: [RecordAddress] = []
        for partition in Partition.all {
            table.index.forEachSlot(in: partition) { slot in
                let address = RecordAddress(slot: slot.pointee)
                let record = bases.record(address)
                if record.isStub, record.coldAddress.segment == number { stubs.append(address) }
            }
        }
        let hashes = stubs.map { table.hash(of: bases.record($0)) }
        for (address, hash) in zip(stubs, hashes) {
            guard let slot = table.index.slot(at: address, hash) else { continue }
            if !table.record(in: slot).isFullRecordValid {
                dropCorrupt(address, hash, in: &table)
            } else if !load(slot, in: &table, under: pressure) {
                return .blocked
            }
        }
        return .salvaged(segmentSize: size)
    }
}
