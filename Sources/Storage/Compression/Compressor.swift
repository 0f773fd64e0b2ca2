import GrepvineCompression
import GrepvineDistCore

/// Compression as a tier of the store (docs/design/storage.md). It works through one segment at a
/// time: a *probe* chooses a dictionary for the next records, and *batches* then compress them.
///
/// The compressor only makes jobs and applies their results, so any thread may run them. A
/// compressed copy replaces a record in the way that compaction moves one, so versions and digests
/// do not change.
final class Compressor {
    /// The segment being compressed; number 0 for none. The serial detects reuse of the number.
    private var current: (number: Int, serial: UInt64) = (0, 0)
    /// The end of the victim's records that the last probe has found to shrink.
    private var probedEnd = 0
    /// The id of the dictionary that the last successful probe chose.
    private var dictionaryID = ValueDictionary.empty.id
    private var training = TrainingSchedule()
    /// The store's next serial number when a write last found nothing to compress. Writes look
    /// again after the next new segment or tick.
    private var exhaustedAt: UInt64 = 0
    /// The store's next serial number when the worker last asked for a job.
    private var searchedAt: UInt64 = 0
    /// The bytes that may still be compressed without another probe.
    private var trustedBytes = 0
    /// The compressor of the last batch, which has prepared its dictionary; nil while a job has it.
    private var idleCompressor: BlockCompressor?
    /// Whether a segment could not be allocated since the last tick.
    private var isPaused = false
    private var ticks = 0
    /// The original bytes that writes had to compress, because the worker was behind.
    private(set) var inlineBytes: UInt64 = 0

    /// The segment bytes that one probe covers.
    private static let probeBytes = 4 << 20
    /// The bytes in a batch for the worker.
    private static let batchBytes = 256 << 10
    /// The bytes in a batch that a write waits for, which takes about 2 ms.
    private static let inlineBatchBytes = 64 << 10
    /// The bytes that a write compresses at most for each of its own, which suffices for values
    /// that shrink by a sixteenth.
    private static let inlineRatio = 16
    /// The bytes that a write of any size may compress.
    private static let inlineAllowance = 1 << 20
    /// How many bytes of records can be passed over in the time that compressing one takes.
    private static let scanSpeedup = 64
    /// The bytes that a cache compresses for each that it probes. It compresses without end, and
    /// probing everything would double the cost.
    private static let bytesPerProbedByte = 8
    /// The ticks between two reviews of all segments and dictionaries.
    private static let ticksPerReview = 8

    /// Returns the segment being compressed; 0 if there is none or it has left memory.
    @inline(__always)
    func victim(in segments: borrowing SegmentTable) -> Int {
        let number = segments.number(current.number, ifSerialIs: current.serial)
        return number != 0 && segments.states[number].isCold ? 0 : number
    }

    // MARK: Jobs

    /// Whether a segment was sealed or promoted since the last call of `nextJob`.
    func mayHaveJob(in segments: borrowing SegmentTable) -> Bool {
        searchedAt != segments.nextSerial
    }

    /// Notes that a segment has moved to the main queue, where the worker compresses it.
    func didPromoteSegment() { searchedAt = 0 }

    /// Returns the next job for the worker, whose result goes to `apply`; nil if there is none.
    func nextJob(in store: inout RecordStore) -> CompressionJob? {
        searchedAt = store.segments.nextSerial
        let bytes = min(Self.batchBytes, store.segments.maxSegmentSize / 2)
        return makeJob(of: bytes, isInline: false, in: &store)
    }

    /// Applies the result of a job, as far as its records are still current.
    func apply(_ result: CompressionJob.Result, to store: inout RecordStore) {
        let number = result.job.number
        // The segment has been freed, or a full compaction is replacing it.
        guard store.segments.states.indices.contains(number),
            result.job.segment.serial >= store.fullCompaction.boundary,
            store.segments.states[number].segment?.base
                == .init(mutating: result.job.segment.bytes.baseAddress)
        else { return }
        switch result.job.work {
        case .batch(let offsets, let dictionary, let blockCompressor):
            idleCompressor = blockCompressor
            // The data has changed if most values did not shrink, so the next job is a probe.
            if 2 * result.offsets.count < offsets.count { trustedBytes = 0 }
            applyBatch(result, using: dictionary, to: &store)
        case .probe(let range, let candidates, _):
            // A write may have probed the same records meanwhile.
            guard number == store.compressionVictim, probedEnd <= range.lowerBound,
                store.segments.states[number].compression.examined == range.lowerBound
            else { return }
            applyProbe(result, among: candidates, to: &store)
        }
    }

    /// Compresses on the calling thread if `size` more bytes would not fit otherwise.
    @inline(__always)
    func compress(toFit size: Int, in store: inout RecordStore) {
        if size > Self.inlineThreshold(in: store) - store.usedBytes,
            exhaustedAt != store.segments.nextSerial, store.configuration.compression != .off
        {
            compressInline(toFit: size, in: &store)
        }
    }

    @inline(never)
    private func compressInline(toFit size: Int, in store: inout RecordStore) {
        guard size <= store.capacity else { return }
        var budget = Self.inlineAllowance + size * Self.inlineRatio
        let batch = min(Self.inlineBatchBytes, store.segments.maxSegmentSize)
        while budget > 0, store.usedBytes + size > Self.inlineThreshold(in: store) {
            guard let job = makeJob(of: batch, isInline: true, in: &store) else {
                exhaustedAt = store.segments.nextSerial
                return
            }
            apply(job.run(), to: &store)
            budget -= job.cost + 1
            if case .batch = job.work { inlineBytes += UInt64(job.cost) }
        }
    }

    private func makeJob(
        of bytes: Int, isInline: Bool, in store: inout RecordStore
    ) -> CompressionJob? {
        updateVictim(isInline: isInline, in: &store)
        let number = store.compressionVictim
        guard let segment = store.segments.states[number].snapshot(store.dictionaries.all) else {
            return nil
        }
        let start = store.segments.states[number].compression.examined
        let range = start..<min(segment.tail, start + Self.probeBytes)
        // New records count as probed while the last probe is still trusted.
        if start >= probedEnd, trustedBytes > 0 { probedEnd = range.upperBound }
        // A cache compresses on the node's thread when it copies records, and its clients wait.
        let isHurried = isInline && store.isEvicting
        let isFast = isHurried || store.isEvicting && store.evictor.isWrittenFast
        let (work, cost) =
            if start < probedEnd, let dictionary = store.dictionaries.all[id: dictionaryID] {
                makeBatch(
                    of: bytes, from: RecordAddress(segment: number, offset: start), dictionary,
                    isFast: isFast, in: &store)
            } else {
                makeProbe(of: range, isHurried: isHurried, in: store)
            }
        return CompressionJob(
            number: number, segment: segment, retired: store.dictionaries.retired, isFast: isFast,
            work: work, cost: cost)
    }

    private func makeProbe(
        of range: Range<Int>, isHurried: Bool, in store: borrowing RecordStore
    ) -> (CompressionJob.Work, cost: Int) {
        let active = store.dictionaries.active
        let cost = range.count / Self.scanSpeedup
        if !training.isDue, let current = active[id: dictionaryID] {
            return (.probe(range, candidates: [current], newSize: 0), cost)
        }
        var newSize = 0
        if !isHurried || store.dictionaries.all.isEmpty {
            newSize = Self.newDictionarySize(in: store)
        }
        return (.probe(range, candidates: [.empty] + active, newSize: newSize), cost)
    }

    /// Selects the next records of the victim, and counts them as examined.
    private func makeBatch(
        of bytes: Int, from start: RecordAddress, _ dictionary: ValueDictionary, isFast: Bool,
        in store: inout RecordStore
    ) -> (CompressionJob.Work, cost: Int) {
        var progress = store.segments.states[start.segment].compression
        let sparesRead =
            store.configuration.compression != .always && !progress.includesRead
            && !store.isEvicting
        var offsets: [Int] = []
        var cost = 0
        while progress.examined < min(probedEnd, start.offset + bytes), cost < bytes {
            var group = store.group(in: start.segment, from: progress.examined)
            progress.examined = group.end
            for position in 0..<group.count {
                let (address, hash) = group[position]
                let record = store.segments.bases.record(address)
                guard record.needsCompression(retired: store.dictionaries.retired),
                    let slot = store.index.slot(at: address, hash)
                else { continue }
                if sparesRead, !record.isCompressed, slot.frequency > 0 {
                    progress.hasSkipped = true
                } else {
                    offsets.append(address.offset)
                    cost += record.originalSize
                }
            }
        }
        store.segments.updateCompression(start.segment) { $0 = progress }
        trustedBytes -= cost
        let work = CompressionJob.Work.batch(
            offsets, dictionary, takeCompressor(for: dictionary.content, isFast: isFast))
        return (work, max(cost, (progress.examined - start.offset) / Self.scanSpeedup))
    }

    private func takeCompressor(for dictionary: BlockDictionary, isFast: Bool) -> BlockCompressor {
        if let idle = idleCompressor.take(), idle.dictionary === dictionary, idle.isFast == isFast {
            return idle
        }
        return BlockCompressor(dictionary, isFast: isFast)
    }

    private func applyProbe(
        _ result: CompressionJob.Result, among candidates: [ValueDictionary],
        to store: inout RecordStore
    ) {
        guard let chosen = result.dictionary else {
            // The records are passed over, unless the probe is to be repeated with training.
            guard training.recordFailure(of: result.valueBytes) else { return }
            return store.segments.updateCompression(result.job.number) { $0.examined = result.end }
        }
        let isNew = candidates[id: chosen.id] == nil && store.add(chosen)
        training.recordSuccess(of: result.valueBytes, hasImproved: isNew)
        dictionaryID = (store.dictionaries.active[id: chosen.id] ?? .empty).id
        probedEnd = result.end
        trustedBytes = store.isEvicting ? Self.bytesPerProbedByte * result.valueBytes : 0
    }

    private func applyBatch(
        _ result: CompressionJob.Result, using dictionary: ValueDictionary,
        to store: inout RecordStore
    ) {
        let deadBytes = store.segments.totals.deadBytes
        let isUsable =
            store.dictionaries.all[id: dictionary.id]?.content === dictionary.content
            && dictionary.isIntact
        if !isUsable || !install(result, in: &store) {
            store.segments.updateCompression(result.job.number) { $0.hasSkipped = true }
        }
        let freed = max(0, store.segments.totals.deadBytes - deadBytes)
        store.compactor.compactInProportion(to: freed, in: &store)
    }

    /// Replaces records with their compressed copies. Returns false if space ran out.
    private func install(_ result: CompressionJob.Result, in store: inout RecordStore) -> Bool {
        let number = result.job.number
        let serial = result.job.segment.serial
        let queue = store.segments.states[number].queueForSmallerRecords
        return result.records.withUnsafeBytes { records in
            var position = 0
            for offset in result.offsets where store.segments.states[number].serial == serial {
                let copy = RecordView(start: records.baseAddress.unsafelyUnwrapped + position)
                position += copy.size
                let address = RecordAddress(segment: number, offset: offset)
                guard let slot = store.index.slot(at: address, store.hash(of: copy)) else {
                    continue
                }
                guard store.install(compressed: copy, in: slot, to: queue) else {
                    isPaused = true
                    return false
                }
            }
            return true
        }
    }

    // MARK: Choosing a victim

    /// Moves on to the next segment if the victim is finished, or stops if space has run out.
    private func updateVictim(isInline: Bool, in store: inout RecordStore) {
        guard store.segmentLog?.isOutOfSpace != true, !isPaused else { return begin(0, in: store) }
        let victim = store.compressionVictim
        guard !store.segments.states[victim].awaitsCompression else { return }
        if probedEnd > 0 { store.segments.sealIfMostlyDead(victim) }
        let next = isInline || store.isCompressing ? nextVictim(isInline: isInline, in: &store) : 0
        begin(next, in: store)
    }

    private func begin(_ number: Int, in store: borrowing RecordStore) {
        current = (number, store.segments.states[number].serial)
        probedEnd = 0
    }

    /// Returns the oldest segment with records to examine, or 0. Values that are being read follow
    /// when there is no such segment and memory is nearly full.
    private func nextVictim(isInline: Bool, in store: inout RecordStore) -> Int {
        if let number = Self.oldestSegment(
            in: store, { $0.awaitsCompression && !$0.isInSmallQueue })
        {
            return number
        }
        if isInline || Self.compressesSmallQueue(in: store),
            let number = Self.oldestSegment(in: store, { $0.awaitsCompression })
        {
            return number
        }
        guard isInline || store.usedBytes > Self.inlineThreshold(in: store) - store.capacity / 16,
            let number = Self.oldestSegment(in: store, { $0.compression.hasSkipped && !$0.isOpen })
        else { return 0 }
        store.segments.updateCompression(number) { $0.restart(includingRead: true) }
        return number
    }

    private static func oldestSegment(
        in store: borrowing RecordStore, _ isDue: (SegmentState) -> Bool
    ) -> Int? {
        let states = store.segments.states
        let busy = store.compactor.victim
        // A full compaction's old segments have expired values, which no dictionary may learn.
        let boundary = store.fullCompaction.boundary
        var oldest: Int?
        for number in store.segments.inMemory {
            guard states[number].serial >= boundary, number != busy, isDue(states[number]) else {
                continue
            }
            if let oldest, states[oldest].queuePosition <= states[number].queuePosition { continue }
            oldest = number
        }
        return oldest
    }

    /// Whether values are compressed before they reach the main queue. Most leave the small queue
    /// unread, so this pays only if that queue is long, and turns over slowly or needs more space.
    static func compressesSmallQueue(in store: borrowing RecordStore) -> Bool {
        guard store.isEvicting, store.configuration.compression != .always else { return true }
        let bytes = store.segments.states.reduce(0) { $0 + ($1.isInSmallQueue ? $1.liveBytes : 0) }
        guard bytes > store.liveBytes / 4 else { return false }
        return store.evictor.keepsNewValues(capacity: store.capacity)
    }

    /// The memory use above which writes compress, so that nothing is spilled or refused because
    /// the worker is behind. A store that may evict gets there only if it finds nothing to evict.
    private static func inlineThreshold(in store: borrowing RecordStore) -> Int {
        if store.isEvicting { return store.capacity + store.transientBytes }
        if store.evictionMode == .spilling { return store.evictionThresholds.soft }
        return store.capacity - store.capacity / 32
    }

    // MARK: Dictionaries

    /// Frees and retires dictionaries, and finds new work. Call about ten times per second.
    func tick(in store: inout RecordStore) {
        isPaused = false
        removeUnusedDictionaries(in: &store)
        guard store.isCompressing else { return }
        ticks += 1
        exhaustedAt = 0
        // The frequencies are cleared every 100 seconds, unless the eviction scan does that.
        let partition = Partition(number: UInt16(ticks % Partition.count))
        if !store.configuration.evictsOrSpills {
            store.index.forEachSlot(in: partition) { $0.frequency = 0 }
        }
        guard ticks % Self.ticksPerReview == 0 else { return }
        review(retriesSkipped: partition.number == 0, in: &store)
    }

    func removeUnusedDictionaries(in store: inout RecordStore) {
        let kept = store.compressionVictim == 0 ? nil : dictionaryID
        for file in store.dictionaries.removeUnused(except: kept) { store.segments.discard(file) }
        if store.dictionaries.all[id: dictionaryID] == nil { forgetDictionary() }
    }

    /// Abandons the victim and the dictionary.
    func restart() {
        current = (0, 0)
        forgetDictionary()
    }

    /// The size limit of a further dictionary in bytes; 0 if there is no room for one.
    static func newDictionarySize(in store: borrowing RecordStore) -> Int {
        let outdated = store.dictionaries.outdated
        let kept = store.dictionaries.all.filter { !outdated.contains($0.id) }
        let bytes = kept.reduce(0) { $0 + $1.footprint }
        let maxBytes = store.capacity / (store.isEvicting ? 64 : 20)
        guard kept.count < DictionaryTable.maxCount, bytes <= maxBytes else { return 0 }
        return min(BlockDictionary.maxSize, store.capacity / 128)
    }

    /// Retires the dictionaries that few values use, and marks the records that are ready.
    private func review(retriesSkipped: Bool, in store: inout RecordStore) {
        if store.compressionVictim == 0 { idleCompressor = nil }
        let hasRetired = store.dictionaries.retireObsolete()
        _ = store.dictionaries.repair()
        if hasRetired { forgetDictionary() }
        let minBytes = store.configuration.minCompressionBytes
        for number in store.segments.states.indices where !store.segments.states[number].isFree {
            let tail = store.segments.states[number].tail
            store.segments.updateCompression(number) {
                if hasRetired || retriesSkipped && ($0.hasSkipped || $0.wasOverwritten) {
                    $0.restart()
                }
                if hasRetired || tail - $0.ready >= minBytes { $0.ready = tail }
            }
        }
    }

    /// Makes the next job a probe that trains a dictionary.
    private func forgetDictionary() {
        dictionaryID = ValueDictionary.empty.id
        probedEnd = 0
        training = TrainingSchedule()
        trustedBytes = 0
        idleCompressor = nil
    }
}
