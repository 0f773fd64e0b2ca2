package import GrepvineDistCore

extension KeyIndex {
    /// Returns the page that covers the hash `bits`, and the first hash after that page (nil at the
    /// end of the hash space).
    func pageRange(at bits: UInt64) -> (page: IndexPage, next: UInt64?) {
        let page = page(KeyHash(bits: bits))
        let span: UInt64 = 1 << (54 - UInt64(page.depth))
        let next = (bits & ~(span - 1)) &+ span
        return (page, next == 0 ? nil : next)
    }
}

extension RecordStore {
    /// Visits records in hash order, page by page, until at least `limit` have been visited or
    /// `visit` returns false. Start with cursor 0; the result is the next cursor, or nil at the
    /// end.
    ///
    /// A record that exists throughout the scan is visited exactly once, regardless of other writes
    /// and compaction, because the cursor is a hash and hashes never change. A cursor is valid only
    /// for this store. If `visit` returns false, it is still called for the remaining records with
    /// the same hash.
    package func scan(
        from cursor: UInt64 = 0, in partition: Partition? = nil, limit: Int = .max,
        _ visit: (RecordView) -> Bool
    ) -> UInt64? {
        let first = UInt64(partition?.number ?? 0) << 54
        // The exclusive end of the hash range; nil represents 2⁶⁴.
        let end = partition.flatMap { $0.number == 1023 ? nil : first + 1 << 54 }
        var position = max(cursor, first)
        var seen = 0
        while true {
            if let end, position >= end { return nil }
            let (page, next) = index.pageRange(at: position)
            let entries = sortedEntries(of: page, from: position)
            var shouldContinue = true
            for (number, entry) in entries.enumerated() {
                if !shouldContinue, entry.hash != entries[number - 1].hash { return entry.hash }
                shouldContinue = visit(segments.bases.record(entry.address)) && shouldContinue
            }
            seen += entries.count
            guard let next, end.map({ next < $0 }) ?? true else { return nil }
            if !shouldContinue || seen >= limit { return next }
            position = next
        }
    }

    private func sortedEntries(
        of page: IndexPage, from start: UInt64
    ) -> [(hash: UInt64, address: RecordAddress)] {
        guard let slots = page.slots else { return [] }
        var entries: [(hash: UInt64, address: RecordAddress)] = []
        entries.reserveCapacity(Int(page.count))
        for number in 0..<page.slotCount where slots[number] != 0 {
            let address = RecordAddress(slot: slots[number])
            let hash = index.hash(of: segments.bases.record(address)).bits
            if hash >= start { entries.append((hash, address)) }
        }
        entries.sort { $0.hash < $1.hash }
        return entries
    }
}
