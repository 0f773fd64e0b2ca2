import GrepvineCompression
import GrepvineDistCore

/// Compression as a tier of the store (docs/design/storage.md). It works through one segment at a
/// time: a *probe* chooses a dictionary for the next records, and *batches* then compress them.
///
/// The compressor only makes jobs and applies their results, so any thread may run them. A
/// compressed copy replaces a record in the way that compaction moves one, so versions and digests
/// do not change.
final class Compressor {
    /// The state of the rest of the store, on which the choice of a job depends.
    struct Conditions {
        let pressure: MemoryPressure
        /// The number of the segment being compacted; 0 for none.
        let compacting: Int
        /// The lowest serial number of a segment that no full compaction is replacing.
        let minSerial: UInt64
        /// Whether clients write so much that compression must be fast.
        let isWrittenFast: Bool
        /// Whether new values stay for a while before they are evicted.
        let keepsNewValues: Bool
    }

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
    func nextJob(in table: inout RecordTable, _ conditions: Conditions) -> CompressionJob? {
        searchedAt = table.segments.nextSerial
        let bytes = min(Self.batchBytes, table.segments.maxSegmentSize / 2)
        return makeJob(of: bytes, isInline: false, in: &table, conditions)
    }

    /// Applies the result of a job, as far as its records are still current. Returns the bytes that a
    /// batch has left dead; nil for a probe, or if the result came too late.
    func apply(
        _ result: CompressionJob.Result, to table: inout RecordTable, _ conditions: Conditions
    ) -> Int? {
        let number = result.job.number
        // The segment has been freed, or a full compaction is replacing it.
        guard table.segments.states.indices.contains(number),
            result.job.segment.serial >= conditions.minSerial,
            table.segments.states[number].segment?.base
                == .init(mutating: result.job.segment.bytes.baseAddress)
        else { return nil }
        switch result.job.work {
        case .batch(let offsets, let dictionary, let blockCompressor):
            idleCompressor = blockCompressor
            // The data has changed if most values did not shrink, so the next job is a probe.
            if 2 * result.offsets.count < offsets.count { trustedBytes = 0 }
            return applyBatch(result, using: dictionary, to: &table)
        case .probe(let range, let candidates, _):
            // A write may have probed the same records meanwhile.
            guard number == victim(in: table.segments), probedEnd <= range.lowerBound,
                table.segments.states[number].compression.examined == range.lowerBound
            else { return nil }
            applyProbe(result, among: candidates, to: &table, under: conditions.pressure)
            return nil
        }
    }

    /// Returns whether a write must compress, because `size` more bytes would not fit otherwise.
    @inline(__always)
    func isNeeded(toFit size: Int, in table: borrowing RecordTable, under pressure: MemoryPressure)
        -> Bool
    {
        guard table.configuration.compression != .off, exhaustedAt != table.segments.nextSerial
        else { return false }
        return size > Self.inlineThreshold(in: table, under: pressure)
            - table.usedBytes(under: pressure)
    }

    /// Returns the cost of the jobs that a write of `size` bytes may run.
    static func inlineBudget(for size: Int) -> Int { inlineAllowance + size * inlineRatio }

    /// Returns the next job for a write to run; nil if `size` more bytes fit or there is none.
    func nextInlineJob(toFit size: Int, in table: inout RecordTable, _ conditions: Conditions)
        -> CompressionJob?
    {
        let threshold = Self.inlineThreshold(in: table, under: conditions.pressure)
        guard table.usedBytes(under: conditions.pressure) + size > threshold else { return nil }
        let bytes = min(Self.inlineBatchBytes, table.segments.maxSegmentSize)
        guard let job = makeJob(of: bytes, isInline: true, in: &table, conditions) else {
            exhaustedAt = table.segments.nextSerial
            return nil
        }
        if case .batch = job.work { inlineBytes += UInt64(job.cost) }
        return job
    }

    private func makeJob(
        of bytes: Int, isInline: Bool, in table: inout RecordTable, _ conditions: Conditions
    ) -> CompressionJob? {
        let pressure = conditions.pressure
        updateVictim(isInline: isInline, in: &table, conditions)
        let number = victim(in: table.segments)
        guard let segment = table.segments.states[number].snapshot(table.dictionaries.all) else {
            return nil
        }
        let start = table.segments.states[number].compression.examined
        let range = start..<min(segment.tail, start + Self.probeBytes)
        // New records count as probed while the last probe is still trusted.
        if start >= probedEnd, trustedBytes > 0 { probedEnd = range.upperBound }
        // A cache compresses on the node's thread when it copies records, and its clients wait.
        let isHurried = isInline && table.isEvicting(under: pressure)
        let isFast = isHurried || table.isEvicting(under: pressure) && conditions.isWrittenFast
        let (work, cost) =
            if start < probedEnd, let dictionary = table.dictionaries.all[id: dictionaryID] {
                makeBatch(
                    of: bytes, from: RecordAddress(segment: number, offset: start), dictionary,
                    isFast: isFast, in: &table, under: pressure)
            } else {
                makeProbe(of: range, isHurried: isHurried, in: table, under: pressure)
            }
        return CompressionJob(
            number: number, segment: segment, retired: table.dictionaries.retired, isFast: isFast,
            work: work, cost: cost)
    }

    private func makeProbe(
        of range: Range<Int>, isHurried: Bool, in table: borrowing RecordTable,
        under pressure: MemoryPressure
    ) -> (CompressionJob.Work, cost: Int) {
        let active = table.dictionaries.active
        let cost = range.count / Self.scanSpeedup
        if !training.isDue, let current = active[id: dictionaryID] {
            return (.probe(range, candidates: [current], newSize: 0), cost)
        }
        var newSize = 0
        if !isHurried || table.dictionaries.all.isEmpty {
            newSize = table.newDictionarySize(under: pressure)
        }
        return (.probe(range, candidates: [.empty] + active, newSize: newSize), cost)
    }

    /// Selects the next records of the victim, and counts them as examined.
    private func makeBatch(
        of bytes: Int, from start: RecordAddress, _ dictionary: ValueDictionary, isFast: Bool,
        in table: inout RecordTable, under pressure: MemoryPressure
    ) -> (CompressionJob.Work, cost: Int) {
        var progress = table.segments.states[start.segment].compression
        let sparesRead =
            table.configuration.compression != .always && !progress.includesRead
            && !table.isEvicting(under: pressure)
        var offsets: [Int] = []
        var cost = 0
        while progress.examined < min(probedEnd, start.offset + bytes), cost < bytes {
            var group = table.group(in: start.segment, from: progress.examined)
            progress.examined = group.end
            for position in 0..<group.count {
                let (address, hash) = group[position]
                let record = table.segments.bases.record(address)
                guard record.needsCompression(retired: table.dictionaries.retired),
                    let slot = table.index.slot(at: address, hash)
                else { continue }
                if sparesRead, !record.isCompressed, slot.frequency > 0 {
                    progress.hasSkipped = true
                } else {
                    offsets.append(address.offset)
                    cost += record.originalSize
                }
            }
        }
        table.updateCompression(ofSegment: start.segment) { $0 = progress }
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
        to table: inout RecordTable, under pressure: MemoryPressure
    ) {
        guard let chosen = result.dictionary else {
            // The records are passed over, unless the probe is to be repeated with training.
            guard training.recordFailure(of: result.valueBytes) else { return }
            return table.updateCompression(ofSegment: result.job.number) {
                $0.examined = result.end
            }
        }
        let isNew = candidates[id: chosen.id] == nil && table.add(chosen)
        training.recordSuccess(of: result.valueBytes, hasImproved: isNew)
        dictionaryID = (table.dictionaries.active[id: chosen.id] ?? .empty).id
        probedEnd = result.end
        trustedBytes =
            table.isEvicting(under: pressure) ? Self.bytesPerProbedByte * result.valueBytes : 0
    }

    private func applyBatch(
        _ result: CompressionJob.Result, using dictionary: ValueDictionary,
        to table: inout RecordTable
    ) -> Int {
        let deadBytes = table.segments.totals.deadBytes
        let isUsable =
            table.dictionaries.all[id: dictionary.id]?.content === dictionary.content
            && dictionary.isIntact
        if !isUsable || !install(result, in: &table) {
            table.updateCompression(ofSegment: result.job.number) { $0.hasSkipped = true }
        }
        return max(0, table.segments.totals.deadBytes - deadBytes)
    }

    /// Replaces records with their compressed copies. Returns false if space ran out.
    private func install(_ result: CompressionJob.Result, in table: inout RecordTable) -> Bool {
        let number = result.job.number
        let serial = result.job.segment.serial
        let queue = table.segments.states[number].queueForSmallerRecords
        return result.records.withUnsafeBytes { records in
            var position = 0
            for offset in result.offsets where table.segments.states[number].serial == serial {
                let copy = RecordView(start: records.baseAddress.unsafelyUnwrapped + position)
                position += copy.size
                let address = RecordAddress(segment: number, offset: offset)
                guard let slot = table.index.slot(at: address, table.hash(of: copy)) else {
                    continue
                }
                guard table.install(compressed: copy, in: slot, to: queue) else {
                    isPaused = true
                    return false
                }
            }
            return true
        }
    }

    // MARK: Choosing a victim

    /// Moves on to the next segment if the victim is finished, or stops if space has run out.
    private func updateVictim(isInline: Bool, in table: inout RecordTable, _ conditions: Conditions)
    {
        guard table.segments.segmentLog?.isOutOfSpace != true, !isPaused else {
            return begin(0, in: table)
        }
        let victim = victim(in: table.segments)
        guard !table.segments.states[victim].awaitsCompression else { return }
        if probedEnd > 0 { table.sealIfMostlyDead(segment: victim) }
        let isWanted = isInline || table.isCompressing(under: conditions.pressure)
        let next = isWanted ? nextVictim(isInline: isInline, in: &table, conditions) : 0
        begin(next, in: table)
    }

    private func begin(_ number: Int, in table: borrowing RecordTable) {
        current = (number, table.segments.states[number].serial)
        probedEnd = 0
    }

    /// Returns the oldest segment with records to examine, or 0. Values that are being read follow
    /// when there is no such segment and memory is nearly full.
    private func nextVictim(isInline: Bool, in table: inout RecordTable, _ conditions: Conditions)
        -> Int
    {
        if let number = Self.oldestSegment(
            in: table, conditions, { $0.awaitsCompression && !$0.isInSmallQueue })
        {
            return number
        }
        if isInline || Self.compressesSmallQueue(in: table, conditions),
            let number = Self.oldestSegment(in: table, conditions, { $0.awaitsCompression })
        {
            return number
        }
        let pressure = conditions.pressure
        let threshold = Self.inlineThreshold(in: table, under: pressure) - table.capacity / 16
        guard isInline || table.usedBytes(under: pressure) > threshold,
            let number = Self.oldestSegment(
                in: table, conditions, { $0.compression.hasSkipped && !$0.isOpen })
        else { return 0 }
        table.updateCompression(ofSegment: number) { $0.restart(includingRead: true) }
        return number
    }

    private static func oldestSegment(
        in table: borrowing RecordTable, _ conditions: Conditions, _ isDue: (SegmentState) -> Bool
    ) -> Int? {
        let states = table.segments.states
        let busy = conditions.compacting
        // A full compaction's old segments have expired values, which no dictionary may learn.
        let boundary = conditions.minSerial
        var oldest: Int?
        for number in table.segments.inMemory {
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
    static func compressesSmallQueue(in table: borrowing RecordTable, _ conditions: Conditions)
        -> Bool
    {
        guard table.isEvicting(under: conditions.pressure),
            table.configuration.compression != .always
        else { return true }
        let bytes = table.segments.states.reduce(0) { $0 + ($1.isInSmallQueue ? $1.liveBytes : 0) }
        guard bytes > table.liveBytes / 4 else { return false }
        return conditions.keepsNewValues
    }

    /// The memory use above which writes compress, so that nothing is spilled or refused because
    /// the worker is behind. A store that may evict gets there only if it finds nothing to evict.
    private static func inlineThreshold(
        in table: borrowing RecordTable, under pressure: MemoryPressure
    ) -> Int {
        if table.isEvicting(under: pressure) {
            return table.capacity + table.transientBytes(under: pressure)
        }
        if pressure.evictionMode == .spilling {
            return table.evictionThresholds(under: pressure).soft
        }
        return table.capacity - table.capacity / 32
    }

    // MARK: Dictionaries

    /// Frees and retires dictionaries, and finds new work. Call about ten times per second.
    func tick(in table: inout RecordTable, under pressure: MemoryPressure) {
        isPaused = false
        removeUnusedDictionaries(in: &table)
        guard table.isCompressing(under: pressure) else { return }
        ticks += 1
        exhaustedAt = 0
        // The frequencies are cleared every 100 seconds, unless the eviction scan does that.
        let partition = Partition(number: UInt16(ticks % Partition.count))
        if !table.configuration.evictsOrSpills {
            table.index.forEachSlot(in: partition) { $0.frequency = 0 }
        }
        guard ticks % Self.ticksPerReview == 0 else { return }
        review(retriesSkipped: partition.number == 0, in: &table)
    }

    func removeUnusedDictionaries(in table: inout RecordTable) {
        let kept = victim(in: table.segments) == 0 ? nil : dictionaryID
        table.removeUnusedDictionaries(except: kept)
        if table.dictionaries.all[id: dictionaryID] == nil { forgetDictionary() }
    }

    /// Abandons the victim and the dictionary.
    func restart() {
        current = (0, 0)
        forgetDictionary()
    }

    /// Retires the dictionaries that few values use, and marks the records that are ready.
    private func review(retriesSkipped: Bool, in table: inout RecordTable) {
        if victim(in: table.segments) == 0 { idleCompressor = nil }
        let hasRetired = table.retireObsoleteDictionaries()
        _ = table.repairDictionaries()
        if hasRetired { forgetDictionary() }
        let minBytes = table.configuration.minCompressionBytes
        for number in table.segments.states.indices where !table.segments.states[number].isFree {
            let tail = table.segments.states[number].tail
            table.updateCompression(ofSegment: number) {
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
