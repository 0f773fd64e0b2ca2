import GrepvineCompression
import GrepvineDistCore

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

extension RecordStore {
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
            sample.chooseDictionary(among: candidates, newSize: newDictionarySize) ?? .empty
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
}
