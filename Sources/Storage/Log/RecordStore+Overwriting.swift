/// In-place updates (docs/design/storage.md). A record of exactly the same size as its predecessor
/// overwrites it, which leaves no dead bytes to compact.
extension RecordStore {
    /// Returns whether it is safe to overwrite the stored record in place. If so, the caller must
    /// call `overwrite`.
    @inline(__always)
    mutating func canOverwrite(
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
        // Mark the record as accessed, so that eviction treats it as recently written.
        if configuration.evictsOrSpills { slot.pointee |= KeyIndex.accessedBit }
        if configuration.evictsOnlyExpiring, source.storedExpiry != 0 {
            evictor.skippedSegments[address.segment] = nil
        }
    }
}

extension RecordView {
    /// Returns whether the buffer starts inside this record.
    fileprivate func containsStart(_ bytes: UnsafeRawBufferPointer) -> Bool {
        guard let first = bytes.baseAddress else { return false }
        return first >= start && first < start + size
    }
}
