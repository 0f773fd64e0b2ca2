import GrepvineCompression
import GrepvineDistCore

/// A pass that replaces all segments and dictionaries, so that no byte of a deleted value remains
/// (docs/design/jobs.md). The `Compactor` moves the records.
final class FullCompaction {
    /// The first serial number that the pass does not replace; 0 if no pass is running.
    private(set) var boundary: UInt64 = 0
    /// The bytes that the current slice has scanned and compressed.
    private var work = 0
    /// The id of the successor of each old dictionary, by the serial number of a segment.
    private var successors: [UInt64: [UInt32: UInt32]] = [:]
    /// The compressors for the current segment, by the content of their dictionaries.
    private var compressors: [ObjectIdentifier: BlockCompressor] = [:]

    /// Starts a pass. Returns false if the log has no space for a new file.
    func begin(in store: inout RecordStore) -> Bool {
        let next = store.segments.nextSerial
        guard store.segments.sealAll() else { return false }
        reset(boundary: next)
        store.dictionaries.outdated = store.dictionaries.all.map(\.id)
        store.compressor.restart()
        return true
    }

    /// Does about `budget` bytes of the pass. Returns whether it made progress.
    func run(budget: Int, in store: inout RecordStore) -> Bool {
        guard boundary > 0 else { return false }
        work = 0
        // Spilled records pass through memory.
        if store.evictionMode == .spilling { store.evictor.evict(2 * budget, for: 0, in: &store) }
        while work < budget, let scanned = step(in: &store) {
            work += max(1, scanned)
        }
        return work > 0
    }

    /// Ends or abandons the pass. Returns the number of old dictionaries still in use.
    func end(in store: inout RecordStore) -> Int {
        store.compressor.removeUnusedDictionaries(in: &store)
        reset(boundary: 0)
        return exchange(&store.dictionaries.outdated, with: []).count
    }

    /// The live bytes that the pass has yet to move. Writes never add to them.
    func remainingBytes(in segments: borrowing SegmentTable) -> Int {
        let states = segments.states
        return oldSegments(among: states).reduce(0) { $0 + states[$1].liveBytes }
    }

    /// Replaces a record that uses an outdated dictionary with a copy that does not. Returns false,
    /// and leaves the record in place, if it uses none, is corrupt or would not fit.
    ///
    /// - Parameter address: The place of the full record, which may be on disk.
    @inline(never)
    func recompress(
        at address: RecordAddress, _ slot: UnsafeMutablePointer<UInt64>, to queue: SegmentCategory,
        mayUseReserve: Bool, in store: inout RecordStore
    ) -> Bool {
        let stored = store.segments.bases.record(address)
        // The store's own decompressor may hold the source of a merge.
        let decompressor = RecordDecompressor()
        defer { withExtendedLifetime(decompressor) {} }
        guard !stored.isStub, stored.isCompressed,
            store.dictionaries.outdated.contains(stored.dictionaryID), stored.hasValidChecksum,
            let dictionary = successor(of: stored.dictionaryID, at: address, in: &store),
            dictionary.id != stored.dictionaryID,
            let record = decompressor.original(of: stored, store.dictionaries.all)
        else { return false }
        let bytes = compress(record, with: dictionary)
        guard
            store.configuration.memoryLimit == nil || bytes.count <= stored.size
                || store.reserveAdmits(bytes.count, freeing: stored.size, .repair)
        else { return false }
        return bytes.withUnsafeBytes {
            let copy = RecordView(start: $0.baseAddress.unsafelyUnwrapped)
            return store.install(
                compressed: copy, in: slot, to: queue, mayUseReserve: mayUseReserve)
        }
    }

    private func reset(boundary: UInt64) {
        self.boundary = boundary
        successors = [:]
        compressors = [:]
    }

    private func oldSegments(among states: [SegmentState]) -> [Int] {
        states.indices.filter { !states[$0].isFree && states[$0].serial < boundary }
    }

    /// Returns the bytes scanned; nil if the pass is complete or must wait.
    private func step(in store: inout RecordStore) -> Int? {
        guard store.compactor.victim == 0 else { return store.compactor.step(in: &store) }
        guard let next = nextSegment(in: store.segments) else { return nil }
        // A full log must first delete the files that are free already.
        if store.hasFreed, store.segmentLog?.isOutOfSpace == true { return nil }
        // Spilling must first make room for the records of a segment on disk.
        if store.segments.states[next].isCold,
            store.usedBytes - 2 * store.segments.maxSegmentSize > store.capacity
        {
            return nil
        }
        // The index points at stubs for a part of this segment, so its spilling must end first.
        if next == store.evictionVictim, store.evictionMode == .spilling {
            return store.evictor.spillGroup(force: false, in: &store)
        }
        store.compactor.begin(next, in: store)
        return store.compactor.step(in: &store)
    }

    /// The order of the queues is kept, so that eviction still finds the oldest records first.
    private func nextSegment(in segments: borrowing SegmentTable) -> Int? {
        let states = segments.states
        return oldSegments(among: states).min {
            states[$0].queuePosition < states[$1].queuePosition
        }
    }

    private func compress(_ record: RecordView, with dictionary: ValueDictionary) -> [UInt8] {
        let key = ObjectIdentifier(dictionary.content)
        let compressor = compressors[key] ?? BlockCompressor(dictionary.content)
        compressors[key] = compressor
        work += record.size
        var copy: [UInt8] = []
        record.appendCompressed(
            compressor.compress(record.value), dictionary: dictionary.id, to: &copy)
        return copy
    }

    /// Returns the dictionary for those values of a segment that use dictionary `id`. The result is
    /// that same dictionary if they have to keep it.
    private func successor(
        of id: UInt32, at address: RecordAddress, in store: inout RecordStore
    ) -> ValueDictionary? {
        let serial = store.segments.states[address.segment].serial
        if let known = successors[serial]?[id], let dictionary = store.dictionaries.all[id: known] {
            return dictionary
        }
        setSuccessor(id, of: id, in: serial)
        // A value from a damaged dictionary must not get a valid checksum.
        guard !store.dictionaries.repair().contains(id) else { return nil }
        let sample = sample(using: id, from: address, in: store)
        work += sample.valueBytes
        let chosen =
            sample.chooseDictionary(
                among: [.empty] + store.dictionaries.active,
                newSize: Compressor.newDictionarySize(in: store), isFast: false) ?? .empty
        let existing = store.dictionaries.all[id: chosen.id]
        if existing?.content.bytes.elementsEqual(chosen.content.bytes) == true {
            // An old dictionary that the live values reproduce holds nothing else.
            store.dictionaries.outdated.removeAll { $0 == chosen.id }
        } else if !store.add(chosen) {
            return nil
        }
        setSuccessor(chosen.id, of: id, in: serial)
        return chosen
    }

    private func setSuccessor(_ successor: UInt32, of id: UInt32, in serial: UInt64) {
        successors[serial, default: [:]][id] = successor
        compressors = [:]
    }

    /// Samples the next live values of a segment that use a dictionary.
    private func sample(
        using id: UInt32, from start: RecordAddress, in store: borrowing RecordStore
    ) -> ValueSample {
        let size = ValueSample.trainingBytes
        let state = store.segments.states[start.segment]
        let decompressor = RecordDecompressor()
        defer { withExtendedLifetime(decompressor) {} }
        var sample = ValueSample(size: size, of: size)
        var offset = start.offset
        while offset < min(state.tail, start.offset + 4 * size), sample.valueBytes < size {
            let address = RecordAddress(segment: start.segment, offset: offset)
            let bytes = store.segments.writtenBytes(at: address)
            guard let record = RecordView.validated(bytes, checkingCRC: true, isStored: true) else {
                break
            }
            let isExpired = record.isExpiring ? record.isExpired(at: store.now) : false
            if record.isCompressed, record.dictionaryID == id, !state.dead.contains(offset),
                !isExpired, let original = decompressor.original(of: record, store.dictionaries.all)
            {
                sample.add(original.value)
            }
            offset += record.size
        }
        return sample
    }
}
