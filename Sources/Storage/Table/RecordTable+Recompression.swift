import GrepvineCompression
import GrepvineDistCore

/// The replacement of outdated dictionaries, which is part of every move of a record during a full
/// compaction (docs/design/jobs.md).
extension RecordTable {
    /// Replaces a record that uses an outdated dictionary with a copy that does not. Returns false,
    /// and leaves the record in place, if it uses none, is corrupt or would not fit.
    ///
    /// - Parameter address: The place of the full record, which may be on disk.
    @inline(never)
    mutating func recompress(
        at address: RecordAddress, _ slot: UnsafeMutablePointer<UInt64>, to queue: SegmentCategory,
        mayUseReserve: Bool, under pressure: MemoryPressure
    ) -> Bool {
        let stored = segments.bases.record(address)
        // The table's own decompressor may hold the source of a merge.
        let decompressor = RecordDecompressor()
        defer { withExtendedLifetime(decompressor) {} }
        guard !stored.isStub, stored.isCompressed,
            dictionaries.outdated.contains(stored.dictionaryID), stored.hasValidChecksum,
            let dictionary = successor(of: stored.dictionaryID, at: address, under: pressure),
            dictionary.id != stored.dictionaryID,
            let record = decompressor.original(of: stored, dictionaries.all)
        else { return false }
        let bytes = successors.compress(record, with: dictionary)
        guard
            configuration.memoryLimit == nil || bytes.count <= stored.size
                || reserveAdmits(bytes.count, freeing: stored.size, .repair, under: pressure)
        else { return false }
        return bytes.withUnsafeBytes {
            let copy = RecordView(start: $0.baseAddress.unsafelyUnwrapped)
            return install(
                compressed: copy, in: slot, to: queue, mayUseReserve: mayUseReserve)
        }
    }

    /// Returns the dictionary for those values of a segment that use dictionary `id`. The result is
    /// that same dictionary if they have to keep it.
    private mutating func successor(
        of id: UInt32, at address: RecordAddress, under pressure: MemoryPressure
    ) -> ValueDictionary? {
        let serial = segments.states[address.segment].serial
        if let known = successors.successor(of: id, in: serial),
            let dictionary = dictionaries.all[id: known]
        {
            return dictionary
        }
        successors.setSuccessor(id, of: id, in: serial)
        // A value from a damaged dictionary must not get a valid checksum.
        guard !repairDictionaries().contains(id) else { return nil }
        let sample = sample(using: id, from: address)
        successors.didSample(sample.valueBytes)
        let chosen =
            sample.chooseDictionary(
                among: [.empty] + dictionaries.active,
                newSize: newDictionarySize(under: pressure), isFast: false) ?? .empty
        let existing = dictionaries.all[id: chosen.id]
        if existing?.content.bytes.elementsEqual(chosen.content.bytes) == true {
            // An old dictionary that the live values reproduce holds nothing else.
            keepDictionary(chosen.id)
        } else if !add(chosen) {
            return nil
        }
        successors.setSuccessor(chosen.id, of: id, in: serial)
        return chosen
    }

    /// Samples the next live values of a segment that use a dictionary.
    private func sample(
        using id: UInt32, from start: RecordAddress
    ) -> ValueSample {
        let size = ValueSample.trainingBytes
        let state = segments.states[start.segment]
        let decompressor = RecordDecompressor()
        defer { withExtendedLifetime(decompressor) {} }
        var sample = ValueSample(size: size, of: size)
        var offset = start.offset
        while offset < min(state.tail, start.offset + 4 * size), sample.valueBytes < size {
            let address = RecordAddress(segment: start.segment, offset: offset)
            let bytes = segments.writtenBytes(at: address)
            guard let record = RecordView.validated(bytes, checkingCRC: true, isStored: true) else {
                break
            }
            let isExpired = record.isExpiring ? record.isExpired(at: now) : false
            if record.isCompressed, record.dictionaryID == id, !state.dead.contains(offset),
                !isExpired, let original = decompressor.original(of: record, dictionaries.all)
            {
                sample.add(original.value)
            }
            offset += record.size
        }
        return sample
    }
}
