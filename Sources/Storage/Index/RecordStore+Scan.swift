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
    /// The number of keys in the key index, including deleted and internal ones.
    package var recordCount: Int { index.count }

    package var segmentCount: Int { segments.count }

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
        var budget = Int.max
        return scan(
            from: cursor, in: partition, limit: limit, selecting: nil, budget: &budget, visit)
    }

    /// Scans like `scan(from:in:limit:_:)`, but visits and counts only the records with one of the
    /// prefixes, if any are given. Deducts all records of the pages read from `budget`, and stops
    /// when that is used up.
    package func scan(
        from cursor: UInt64, in partition: Partition?, limit: Int, selecting prefixes: KeyPrefixes?,
        budget: inout Int, _ visit: (RecordView) -> Bool
    ) -> UInt64? {
        let first = UInt64(partition?.number ?? 0) << 54
        // The exclusive end of the hash range; nil represents 2⁶⁴.
        let end = partition.flatMap { $0.number == 1023 ? nil : first + 1 << 54 }
        var position = max(cursor, first)
        var seen = 0
        while true {
            if let end, position >= end { return nil }
            let (page, next) = index.pageRange(at: position)
            let entries = sortedEntries(of: page, from: position, selecting: prefixes)
            budget -= Int(page.count)
            var shouldContinue = true
            for (number, entry) in entries.enumerated() {
                if !shouldContinue, entry.hash != entries[number - 1].hash { return entry.hash }
                shouldContinue = visit(segments.bases.record(entry.address)) && shouldContinue
            }
            seen += entries.count
            guard let next, end.map({ next < $0 }) ?? true else { return nil }
            if !shouldContinue || seen >= limit || budget <= 0 { return next }
            position = next
        }
    }

    private func sortedEntries(
        of page: IndexPage, from start: UInt64, selecting prefixes: KeyPrefixes?
    ) -> [(hash: UInt64, address: RecordAddress)] {
        guard let slots = page.slots else { return [] }
        var entries: [(hash: UInt64, address: RecordAddress)] = []
        if prefixes == nil { entries.reserveCapacity(Int(page.count)) }
        page.prefetchRecords(segments.bases)
        for number in 0..<page.slotCount where slots[number] != 0 {
            let address = RecordAddress(slot: slots[number])
            let record = segments.bases.record(address)
            guard prefixes?.matches(record.key) ?? true else { continue }
            let hash = index.hash(of: record).bits
            if hash >= start { entries.append((hash, address)) }
        }
        entries.sort { $0.hash < $1.hash }
        return entries
    }
}
