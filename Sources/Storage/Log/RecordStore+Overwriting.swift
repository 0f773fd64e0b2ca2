import GrepvineDistCore

/// In-place updates (design decision 0045). A record of exactly the same size as its predecessor
/// overwrites it, which leaves no dead bytes to compact.
extension RecordStore {
    /// Overwrites the stored record in place if that is safe. Returns false, with nothing changed,
    /// if the record must be appended instead.
    mutating func overwrite(
        _ slot: UnsafeMutablePointer<UInt64>, _ stored: RecordView,
        with source: RecordWriter.Source, _ size: Int
    ) -> Bool {
        let address = RecordAddress(slot: slot.pointee)
        guard stored.size == size, !stored.isStub, !stored.containsStart(source.value),
            !stored.containsStart(source.key),
            segments.prepareOverwrite(address, size)
        else { return false }
        versionHistory.insert(stored.version)
        addToCounters(source, replacing: stored)
        RecordWriter.write(source, at: segments.bases.pointer(address))
        // Mark the record as accessed, so that eviction treats it as recently written.
        if configuration.evictsOrSpills { slot.pointee |= KeyIndex.accessedBit }
        return true
    }
}

extension RecordView {
    /// Returns whether the buffer starts inside this record.
    fileprivate func containsStart(_ bytes: UnsafeRawBufferPointer) -> Bool {
        guard let first = bytes.baseAddress else { return false }
        return first >= start && first < start + size
    }
}
