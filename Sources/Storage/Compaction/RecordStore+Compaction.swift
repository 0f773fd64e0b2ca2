import CLinux
import GrepvineCompression
package import GrepvineDistCore

/// The state of log compaction, which copies the live records out of one sealed segment at a time.
struct CompactionState {
    /// The number of the segment being compacted; 0 for none. `position` is the scan offset within
    /// it.
    var victim = 0
    var position = 0
    /// The compaction work still owed for recent writes and removals, in segment bytes to scan.
    var debt = 0
    /// The offset up to which the on-disk segment being compacted is known to be in the page cache.
    var readUpTo = 0
    /// Whether all segments on disk are compacted, which returns their values to memory.
    var loadsColdSegments = false
    var copiedBytes: UInt64 = 0
    /// The bytes written or removed in the last few seconds, as a sum that decays.
    var recentBytes = 0
    /// The latest wall-clock time passed to the store, used to detect expired values.
    var now = GrepvineTime(milliseconds: .min)

    /// The bytes that compaction scans per byte written. A segment chosen for compaction is at
    /// least a quarter dead, so any ratio of four or more keeps up with writes.
    static let scanRatio = 5
    /// The bytes that compaction scans per byte written near the memory limit, where the segments
    /// it chooses hold less dead data.
    static let urgentScanRatio = 24
    /// The compaction work, in bytes to scan, that writes accumulate before it is performed. A
    /// batch is cheaper than single records and still takes only microseconds.
    static let batchBytes = 16 << 10
    /// The number of bytes scanned and prefetched before any of their records is moved.
    static let groupBytes = 4 << 10
    /// How many bytes of an on-disk segment compaction checks at once for being in the page cache.
    static let readaheadBytes = 256 << 10
    /// How many bytes ahead of the scan to prefetch, including across page boundaries.
    static let prefetchDistance = 1 << 10

    mutating func reset() {
        victim = 0
        debt = 0
    }
}

/// A batch of live records from one segment, with their addresses and key hashes, to be compacted,
/// evicted or spilled.
struct LiveRecordBatch {
    static let capacity = 32

    private(set) var count = 0
    /// The offset just past the last record scanned.
    fileprivate(set) var end: Int
    private var records = InlineArray<32, (from: RecordAddress, hash: KeyHash)>(
        repeating: (RecordAddress(slot: 0), KeyHash(bits: 0)))

    init(start: Int) { end = start }

    @inline(__always)
    fileprivate mutating func append(_ from: RecordAddress, _ hash: KeyHash) {
        records[count] = (from, hash)
        count += 1
    }

    /// The getter is mutating because the compiler would otherwise copy the entire group on each
    /// access.
    subscript(number: Int) -> (from: RecordAddress, hash: KeyHash) {
        @inline(__always) mutating get { records[number] }
    }
}

extension RecordStore {
    /// Compacts sealed segments with a high share of dead data, scanning about `bytes` bytes, and
    /// converts expired values to tombstones. Writes already do the compaction that they need;
    /// periodic calls reclaim most of the remaining dead space, except in a persistent store, where
    /// every byte moved is also written to disk. Returns the bytes scanned, or 0 if there was
    /// nothing to do.
    @discardableResult
    package mutating func compact(budget bytes: Int, now: GrepvineTime) -> Int {
        compactor.now = now
        // Writes let dead records borrow the memory of the search indexes that are not built yet.
        let allowance = deadAllowance(
            sparing: max(0, searchIndexBudget() - segments.searchIndexBytes))
        let isEager = segmentLog?.isOutOfSpace ?? !isKeepingIndexes
        return compact(
            bytes, allowance: isEager ? min(allowance, segments.sealedBytes / 16) : allowance)
    }

    /// Whether compaction waits for writes to pause. Moved records lose their search index, and
    /// keeping little dead space under steady writes would move all of them again and again.
    private var isKeepingIndexes: Bool {
        segments.searchIndexBytes > 0 && compactor.recentBytes > segments.sealedBytes / 1024
    }

    /// Compacts until a segment's file can be deleted, in memory or on disk, because the log's
    /// reserve is running out. Does nothing if the log has fewer than `minDeadBytes` to reclaim.
    package mutating func compactForLogSpace(minDeadBytes: Int) {
        while !hasFreed, segments.sealedDeadBytes + segments.cold.dead >= minDeadBytes {
            if compactor.victim == 0 {
                let victims = [false, true].compactMap {
                    bestCompactionVictim(isCold: $0)
                }
                let best = victims.max {
                    segments.states[$0].deadShare < segments.states[$1].deadShare
                }
                guard let best else { return }
                (compactor.victim, compactor.position, compactor.readUpTo) = (best, 0, 0)
            }
            guard compactGroup() != nil else { return }
        }
    }

    /// Releases the spare segment if it has been unused for a while. Call several times per second.
    package mutating func releaseIdleSpare() { segments.releaseIdleSpare() }

    /// The dead bytes tolerated before writes trigger compaction: a quarter of the bytes in sealed
    /// segments, or less near the memory limit.
    private func deadAllowance(sparing spared: Int = 0) -> Int {
        let quarter = segments.sealedBytes / 4
        guard let limit = configuration.memoryLimit else { return quarter }
        let others = allocatedBytes + spared - segments.deadBytes
        let free = limit - others - 4 * segments.maxSegmentSize
        return min(quarter, max(segments.sealedBytes / 32, free))
    }

    /// Returns the next segment to compact; nil if there is too little to reclaim.
    private func nextToCompact(_ allowance: Int) -> Int? {
        if needsCompaction(allowance),
            let victim = bestCompactionVictim(isCold: false)
        {
            return victim
        }
        // A segment spilled to disk comes second: compacting it loads its live records into memory.
        return needsColdCompaction ? bestCompactionVictim(isCold: true) : nil
    }

    private var needsColdCompaction: Bool {
        guard hasColdValues else { return false }
        if compactor.loadsColdSegments { return usedBytes <= evictionThresholds.hard }
        return segments.cold.dead * 5 > segments.cold.bytes && !isNearLimit
    }

    /// Returns the sealed segment with the highest share of dead bytes, on disk if `isCold` and
    /// otherwise in memory. Skips the segments that are being scanned for eviction or compression.
    private func bestCompactionVictim(isCold: Bool) -> Int? {
        let (states, busy) = (segments.states, [evictionVictim, compressionVictim])
        let minDeadBytes = isCold && compactor.loadsColdSegments ? 0 : 1
        return states.indices.filter {
            !states[$0].isOpen && states[$0].deadBytes >= minDeadBytes
                && states[$0].isCold == isCold && !busy.contains($0)
        }.max { states[$0].deadShare < states[$1].deadShare }
    }

    private func needsCompaction(_ allowance: Int) -> Bool {
        var (mostlyDead, deadBytes) = (segments.mostlyDeadCount, segments.sealedDeadBytes)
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
    mutating func compactInProportion(to size: Int) {
        compactor.recentBytes += size
        guard compactor.victim != 0 || needsCompaction(deadAllowance()) || needsColdCompaction
        else {
            compactor.debt = 0
            return
        }
        compactor.debt +=
            size * (isNearLimit ? CompactionState.urgentScanRatio : CompactionState.scanRatio)
        guard compactor.debt >= CompactionState.batchBytes else { return }
        let debt = compactor.debt
        compactor.debt = 0
        compact(debt, allowance: deadAllowance())
    }

    /// Compacts until `size` bytes can be allocated, within a bound. If there is nothing to
    /// compact, a store that evicts or spills does that.
    mutating func compactUnderPressure(for size: Int, mayEvict: Bool) {
        let step = CompactionState.batchBytes
        var budget = CompactionState.urgentScanRatio * (segments.maxSegmentSize + size)
        while budget > 0, !canAllocate(size) {
            segments.releaseSpare()
            if canAllocate(size) { return }
            var scanned = compact(step, allowance: segments.sealedBytes / 64)
            if scanned == 0, mayEvict, configuration.evictsOrSpills {
                // Partly filled pages have used up the memory before the records have reached the
                // threshold for eviction, so make room as for a record that exceeds it.
                scanned = evict(step, for: max(size, capacity - usedBytes))
            }
            guard scanned > 0 else { return }
            budget -= scanned
        }
    }

    @discardableResult
    private mutating func compact(_ budget: Int, allowance: Int) -> Int {
        var scanned = 0
        while scanned < budget {
            if compactor.victim == 0 {
                guard let victim = nextToCompact(allowance) else { break }
                (compactor.victim, compactor.position, compactor.readUpTo) = (victim, 0, 0)
            }
            guard let size = compactGroup() else { break }
            scanned += size
        }
        return scanned
    }

    /// Collects the next few live records of a segment and prefetches their index entries in
    /// stages.
    @inline(__always)
    func group(in number: Int, from start: Int) -> LiveRecordBatch {
        let tail = segments.states[number].tail
        var group = LiveRecordBatch(start: start)
        while group.end < tail, group.end - start < CompactionState.groupBytes,
            group.count < LiveRecordBatch.capacity
        {
            let from = RecordAddress(segment: number, offset: group.end)
            let record = segments.bases.record(from)
            grepvine_prefetch(record.start + CompactionState.prefetchDistance)
            if !segments.states[number].dead.contains(group.end) {
                let hash = index.hash(of: record)
                index.prefetchDirectory(hash)
                group.append(from, hash)
            }
            group.end += record.footprint
        }
        for number in 0..<group.count { index.prefetch(group[number].hash) }
        return group
    }

    /// Moves the next few live records out of the segment being compacted. Returns the bytes
    /// scanned; nil if space ran out or a disk read is pending.
    private mutating func compactGroup() -> Int? {
        let (victim, start) = (compactor.victim, compactor.position)
        guard !segments.states[victim].isCold else { return compactColdRecord() }
        var group = group(in: victim, from: start)
        compactor.position = group.end
        for number in 0..<group.count {
            let (from, hash) = group[number]
            guard move(segments.bases.record(from), from, hash) else {
                compactor.position = from.offset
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
        guard let slot = index.slot(at: from, hash) else {
            preconditionFailure("live record is missing from the key index")
        }
        if record.isExpiring, record.isExpired(at: compactor.now) {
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
            (queue, slot.frequency) = (.main, 1)
        }
        return move(record, slot, to: queue, mayUseReserve: true)
    }

    /// Whether a further open segment takes no memory or log space that records need.
    private var canSpareOpenSegment: Bool {
        allocatedBytes < (configuration.memoryLimit ?? .max) / 2 && !configuration.evictsOrSpills
            && segmentLog?.isOutOfSpace != true
    }

    /// Copies a record, or the in-memory stub of a spilled one, to the open segment of `queue` and
    /// updates its index slot. Returns false if there is no space.
    mutating func move(
        _ record: RecordView, _ slot: UnsafeMutablePointer<UInt64>, to queue: SegmentCategory,
        mayUseReserve: Bool = false
    ) -> Bool {
        let (from, size) = (RecordAddress(slot: slot.pointee), record.footprint)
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
    mutating func convertToTombstone(_ record: RecordView, _ slot: UnsafeMutablePointer<UInt64>)
        -> Bool
    {
        let source = RecordWriter.Source(
            key: record.key, version: record.version, kind: .tombstone, expiry: record.expiry,
            contentType: record.contentType, partition: record.partition,
            value: UnsafeRawBufferPointer(start: nil, count: 0))
        guard let address = segments.append(source.size, mayUseReserve: true) else { return false }
        if keyChanges.isActive { keyChanges.record(.expired, of: record, index.hash(of: record)) }
        RecordWriter.write(source, at: segments.bases.pointer(address))
        removeFromCounters(record, Int(source.partition.number))
        counters.add(source)
        expiryScan.expired += 1
        replace(slot, record, by: address)
        return true
    }

    /// Marks a record that has left the index as dead. If it is the in-memory stub of a spilled
    /// record, the full record on disk is marked too.
    mutating func retire(_ record: RecordView, at address: RecordAddress) {
        let size = record.footprint
        if record.isStub { markDead(record.coldAddress, record.size) }
        markDead(address, size)
    }

    mutating func markDead(_ address: RecordAddress, _ size: Int) {
        if segments.markDead(address, size), address.segment == compactor.victim {
            compactor.victim = 0
        }
    }

    /// Starts a full compaction. Returns false if the log has no space for a new file.
    package mutating func beginFullCompaction() -> Bool {
        let boundary = segments.nextSerial
        guard segments.sealAll() else { return false }
        fullCompaction = FullCompaction(boundary: boundary)
        dictionaries.outdated = dictionaries.all.map(\.id)
        compressor.victim = (0, 0)
        compressor.forgetDictionary()
        return true
    }

    /// Ends or abandons a full compaction. Returns the number of old dictionaries still in use.
    package mutating func endFullCompaction() -> Int {
        removeUnusedDictionaries()
        defer { (fullCompaction, dictionaries.outdated) = (FullCompaction(), []) }
        return dictionaries.outdated.count
    }

    /// The live bytes that the full compaction has yet to move. Writes never add to them.
    package var bytesAwaitingFullCompaction: Int {
        oldSegments.reduce(0) { $0 + segments.states[$1].tail - segments.states[$1].deadBytes }
    }

    private var oldSegments: [Int] {
        let (states, boundary) = (segments.states, fullCompaction.boundary)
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
        (compactor.victim, compactor.position, compactor.readUpTo) = (next, 0, 0)
        return compactGroup()
    }

    /// Replaces a record that uses an outdated dictionary with a copy that does not. Returns false,
    /// and leaves the record in place, if it uses none, is corrupt or would not fit.
    ///
    /// - Parameter address: The place of the full record, which may be on disk.
    @inline(never)
    mutating func recompress(
        at address: RecordAddress, _ slot: UnsafeMutablePointer<UInt64>, to queue: SegmentCategory,
        mayUseReserve: Bool
    ) -> Bool {
        // The store's own decompressor may hold the source of a merge.
        let (stored, decompressor) = (segments.bases.record(address), RecordDecompressor())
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
        if let known = fullCompaction.successors[serial]?[id],
            let dictionary = dictionaries.all[id: known]
        {
            return dictionary
        }
        fullCompaction.successors[serial, default: [:]][id] = id
        fullCompaction.compressors = [:]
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
        fullCompaction.successors[serial]?[id] = chosen.id
        return chosen
    }

    /// Samples the next live values of a segment that use a dictionary.
    private func sample(using id: UInt32, from start: RecordAddress) -> ValueSample {
        let (size, state) = (ValueSample.trainingBytes, segments.states[start.segment])
        let decompressor = RecordDecompressor()
        defer { withExtendedLifetime(decompressor) {} }
        var (sample, offset) = (ValueSample(size: size, of: size), start.offset)
        while offset < min(state.tail, start.offset + 4 * size), sample.valueBytes < size,
            let record = RecordView.validated(
                segments.writtenBytes(at: RecordAddress(segment: start.segment, offset: offset)),
                checkingCRC: true, isStored: true)
        {
            if record.isCompressed, record.dictionaryID == id, !state.dead.contains(offset),
                !(record.isExpiring && record.isExpired(at: compactor.now)),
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
        let count = removeAll(in: partition) { record in
            if record.isPurgeable(behind: stable) { return true }
            if record.isTombstone {
                let horizon = HybridTimestamp.minPurgeHorizon(
                    record.clock, record.expiryMilliseconds)
                earliest = min(earliest, horizon.rawValue)
            }
            return false
        }
        counters.setEarliestPurge(earliest, in: number)
        if count > 0 { index.shrink(partition, segments.bases) }
        return count
    }

    /// Removes all records with timestamps up to `limit`, because they may have been deleted on
    /// other replicas. Returns the number removed.
    package mutating func discard(_ partition: Partition, upTo limit: HybridTimestamp) -> Int {
        var (discarded, kept): ([RecordAddress], [UInt64]) = ([], [])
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

    /// Computes the digest of the records with timestamps up to `limit`, in one scan of the
    /// partition.
    package func digest(
        of partition: Partition, upTo limit: HybridTimestamp
    ) -> PartitionDigest {
        var digest = PartitionDigest.empty
        forEachRecord(in: partition) { record in
            guard record.clock <= limit else { return }
            digest.add(key: record.key.bytes, version: record.version)
        }
        return digest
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

    /// Removes the record that a slot of the index points at.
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

/// The state of a pass that replaces all segments and dictionaries (docs/design/jobs.md).
struct FullCompaction {
    /// The first serial number that the pass does not replace; 0 if no pass is running.
    fileprivate(set) var boundary: UInt64 = 0
    /// The id of the successor of each old dictionary, by the serial number of a segment.
    fileprivate var successors: [UInt64: [UInt32: UInt32]] = [:]
    /// The bytes that the current slice has scanned and compressed.
    fileprivate var work = 0
    /// The compressors for the current segment, by the content of their dictionaries.
    fileprivate var compressors: [ObjectIdentifier: BlockCompressor] = [:]

    fileprivate mutating func compress(_ record: RecordView, with dictionary: ValueDictionary)
        -> [UInt8]
    {
        let key = ObjectIdentifier(dictionary.content)
        let compressor = compressors[key] ?? BlockCompressor(dictionary.content)
        (compressors[key], work) = (compressor, work + record.size)
        var copy: [UInt8] = []
        record.appendCompressed(
            compressor.compress(record.value), dictionary: dictionary.id, to: &copy)
        return copy
    }
}

extension RecordView {
    /// Returns whether this is a tombstone or expired value whose timestamp and expiry are both at
    /// or before `stable`, the time up to which the owners have agreed to purge. The result depends
    /// only on the record and that time, so all owners exclude the same records (rules A3, T4).
    package func isPurgeable(behind stable: HybridTimestamp) -> Bool {
        guard clock <= stable else { return false }
        let expiry = expiryMilliseconds
        return expiry == 0 ? isTombstone : expiry <= stable.wall.milliseconds
    }

}

extension HybridTimestamp {
    /// Returns how far the stable point (the time up to which tombstones may be purged) must
    /// advance before a tombstone with this timestamp and expiry can be purged.
    static func minPurgeHorizon(_ clock: HybridTimestamp, _ expiry: Int64) -> HybridTimestamp {
        max(clock, HybridTimestamp(GrepvineTime(milliseconds: expiry)))
    }
}
