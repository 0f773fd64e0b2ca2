import GrepvineCompression
import GrepvineDistCore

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
            && (evictor.evicted.excessBytes < capacity || evictor.ghosts.smallQueueShare > 0.25)
    }

    /// Whether the store evicts, and takes so many writes that LZ4 HC needs over 2 % of a core.
    private var compressesFast: Bool { isEvicting && evictor.recentBytes > 4 << 20 }

    /// Whether a segment was sealed or promoted since the last call of `nextCompressionJob`.
    package var mayHaveCompressionJob: Bool { compressor.searchedAt != segments.nextSerial }

    /// Whether values can be read without a dictionary and without the disk.
    package var holdsValuesInPlace: Bool {
        dictionaries.all.isEmpty && !isCompressing && !hasColdValues
    }

    var isCompressing: Bool {
        configuration.compression == .always
            || configuration.compression == .whenScarce && usedBytes > capacity / 7 * 4
    }

    /// The number of the segment being compressed; 0 if there is none or it has left memory.
    var compressionVictim: Int {
        let (number, serial) = compressor.victim
        guard number != 0, segments.states[number].serial == serial else { return 0 }
        return segments.states[number].isCold ? 0 : number
    }

    /// Frees and retires dictionaries, and finds new work. Call about ten times per second.
    package mutating func tickCompression() {
        decompressor.trim()
        compressor.isPaused = false
        removeUnusedDictionaries()
        guard isCompressing else { return }
        (compressor.ticks, compressor.exhaustedAt) = (compressor.ticks + 1, 0)
        // The frequencies are cleared every 100 seconds, unless the eviction scan does that.
        let partition = Partition(number: UInt16(compressor.ticks % Partition.count))
        if !configuration.evictsOrSpills {
            index.forEachSlot(in: partition) { $0.frequency = 0 }
        }
        guard compressor.ticks % 8 == 0 else { return }
        if compressionVictim == 0 { compressor.idleCompressor = nil }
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

    mutating func removeUnusedDictionaries() {
        let current = compressionVictim == 0 ? nil : compressor.dictionaryID
        for file in dictionaries.removeUnused(except: current) { segments.discard(file) }
        if dictionaries.all[id: compressor.dictionaryID] == nil { compressor.forgetDictionary() }
    }

    /// Returns the next job for the worker, whose result goes to `apply`; nil if there is none.
    package mutating func nextCompressionJob() -> CompressionJob? {
        compressor.searchedAt = segments.nextSerial
        return nextJob(
            of: min(CompressionState.batchBytes, segments.maxSegmentSize / 2),
            isInline: false)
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
            (compressor.victim, compressor.probedEnd) = ((next, segments.states[next].serial), 0)
        }
        let number = compressionVictim
        guard let segment = segments.states[number].snapshot(dictionaries.all) else { return nil }
        let start = segments.states[number].compression.examined
        if start >= compressor.probedEnd, compressor.trustedBytes > 0 {
            compressor.probedEnd = min(segment.tail, start + CompressionState.probeBytes)
        }
        let (work, cost) =
            if start < compressor.probedEnd,
                let dictionary = dictionaries.all[id: compressor.dictionaryID]
            {
                batch(in: number, from: start, bytes: bytes, dictionary)
            } else {
                probe(start..<min(segment.tail, start + CompressionState.probeBytes))
            }
        return CompressionJob(
            number: number, segment: segment, retired: dictionaries.retired, isFast: compressesFast,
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
        let (states, busy) = (segments.states, compactor.victim)
        // A full compaction's old segments have expired values, which no dictionary may learn.
        let boundary = fullCompaction.boundary
        return states.indices.filter {
            !states[$0].isCold && states[$0].serial >= boundary && $0 != busy && isDue(states[$0])
        }
        .min { states[$0].queuePosition < states[$1].queuePosition }
    }

    private func probe(_ range: Range<Int>) -> (CompressionJob.Work, cost: Int) {
        let active = dictionaries.active
        let cost = range.count / CompressionState.scanSpeedup
        if !compressor.training.isDue, let current = active[id: compressor.dictionaryID] {
            return (.probe(range, candidates: [current], newSize: 0), cost)
        }
        return (.probe(range, candidates: [.empty] + active, newSize: newDictionarySize), cost)
    }

    /// The size limit of a further dictionary in bytes; 0 if there is no room for one.
    var newDictionarySize: Int {
        let kept = dictionaries.all.filter { !dictionaries.outdated.contains($0.id) }
        let bytes = kept.reduce(0) { $0 + $1.footprint }
        let hasRoom =
            kept.count < DictionaryTable.maxCount && bytes <= capacity / (isEvicting ? 64 : 20)
        return hasRoom ? min(BlockDictionary.maxSize, capacity / 128) : 0
    }

    /// Selects the next records of the victim, and counts them as examined.
    private mutating func batch(
        in number: Int, from start: Int, bytes: Int, _ dictionary: ValueDictionary
    ) -> (CompressionJob.Work, cost: Int) {
        var progress = segments.states[number].compression
        let sparesRead =
            configuration.compression != .always && !progress.includesRead && !isEvicting
        var (offsets, cost) = ([Int](), 0)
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
        compressor.trustedBytes -= cost
        let blockCompressor = compressor.takeCompressor(
            for: dictionary.content, isFast: compressesFast)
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
            compressor.idleCompressor = blockCompressor
            if 2 * result.offsets.count < offsets.count { compressor.trustedBytes = 0 }
            let deadBytes = segments.deadBytes
            if dictionaries.all[id: dictionary.id]?.content !== dictionary.content
                || !dictionary.isIntact
                || !install(result)
            {
                segments.updateCompression(number) { $0.hasSkipped = true }
            }
            compactInProportion(to: max(0, segments.deadBytes - deadBytes))
        }
    }

    private mutating func applyProbe(
        _ result: CompressionJob.Result, among candidates: [ValueDictionary]
    ) {
        guard let chosen = result.dictionary else {
            guard compressor.training.recordFailure(of: result.valueBytes) else { return }
            return segments.updateCompression(result.job.number) { $0.examined = result.end }
        }
        let isNew = candidates[id: chosen.id] == nil && add(chosen)
        compressor.training.recordSuccess(of: result.valueBytes, hasImproved: isNew)
        compressor.dictionaryID = (dictionaries.active[id: chosen.id] ?? .empty).id
        compressor.probedEnd = result.end
        // A cache compresses without end, and probing all of it would double the cost.
        compressor.trustedBytes = isEvicting ? 8 * result.valueBytes : 0
    }

    /// Replaces records with their compressed copies. Returns false if space ran out.
    private mutating func install(_ result: CompressionJob.Result) -> Bool {
        let (number, serial) = (result.job.number, result.job.segment.serial)
        let queue: SegmentCategory = segments.states[number].queue == .main ? .main : .compressed
        return result.records.withUnsafeBytes { records in
            var position = 0
            for offset in result.offsets where segments.states[number].serial == serial {
                let copy = RecordView(start: records.baseAddress.unsafelyUnwrapped + position)
                position += copy.size
                let (from, hash) = (RecordAddress(segment: number, offset: offset), hash(of: copy))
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
    mutating func install(
        _ copy: RecordView, in slot: UnsafeMutablePointer<UInt64>, to queue: SegmentCategory,
        mayUseReserve: Bool = false
    ) -> Bool {
        guard let to = segments.append(copyOf: copy, to: queue, mayUseReserve: mayUseReserve) else {
            return false
        }
        let stored = segments.bases.record(RecordAddress(slot: slot.pointee))
        counters.replace(stored, by: copy)
        if stored.isCompressed { dictionaries.count(stored, by: -1) }
        dictionaries.count(copy, by: 1)
        replace(slot, stored, by: to)
        return true
    }
}

extension SegmentState {
    var awaitsCompression: Bool {
        holdsFullRecords && !isCold && compression.examined < (isOpen ? compression.ready : tail)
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

    func lacksDictionary(for record: RecordView) -> Bool {
        record.isCompressed && dictionaries.all[id: record.dictionaryID] == nil
    }
}
