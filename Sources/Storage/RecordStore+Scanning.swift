package import GrepvineDistCore

/// Scans of the key index, for listings and anti-entropy.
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
            let (page, next) = table.index.pageRange(at: position)
            let entries = sortedEntries(of: page, from: position, selecting: prefixes)
            budget -= Int(page.count)
            var shouldContinue = true
            for (number, entry) in entries.enumerated() {
                if !shouldContinue, entry.hash != entries[number - 1].hash { return entry.hash }
                shouldContinue = visit(table.segments.bases.record(entry.address)) && shouldContinue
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
        page.prefetchRecords(table.segments.bases)
        for number in 0..<page.slotCount where slots[number] != 0 {
            let address = RecordAddress(slot: slots[number])
            let record = table.segments.bases.record(address)
            guard prefixes?.matches(record.key) ?? true else { continue }
            let hash = table.index.hash(of: record).bits
            if hash >= start { entries.append((hash, address)) }
        }
        entries.sort { $0.hash < $1.hash }
        return entries
    }

    /// Visits every record of a partition in no particular order, in one scan of the partition's
    /// index.
    package func forEachRecord(in partition: Partition, _ visit: (RecordView) -> Void) {
        table.forEachRecord(in: partition, visit)
    }

    /// Appends an entry for each record of a partition with a timestamp up to `limit`, and returns
    /// the digest of those records.
    package func entries(
        of partition: Partition, upTo limit: HybridTimestamp, salt: UInt64,
        into entries: inout [AntiEntropyEntry]
    ) -> PartitionDigest {
        var digest = PartitionDigest.empty
        let start = entries.count
        entries.reserveCapacity(start + keys(in: partition))
        forEachRecord(in: partition) { record in
            let version = record.version
            guard version.clock <= limit else { return }
            let fingerprint = table.fingerprint(of: record)
            digest.add(fingerprint)
            entries.append(
                AntiEntropyEntry(
                    name: SketchEntryHasher.of(fingerprint, salt: salt), clock: version.clock,
                    hash: table.index.hash(of: record)))
        }
        costlyInvariant(
            entries.count - start < keys(in: partition) || digest == self.digest(of: partition),
            rule: "A1",
            "the digest of \(partition) is that of its records")
        return digest
    }

    /// A hash of the record's key and version that is the same on all members.
    package func name(of record: RecordView, salt: UInt64 = 0) -> UInt64 {
        SketchEntryHasher.of(table.fingerprint(of: record), salt: salt)
    }

    /// Returns the record that an entry describes; nil if it has been replaced or removed.
    package func find(_ entry: AntiEntropyEntry, salt: UInt64) -> RecordView? {
        let slot = table.index.firstSlot(of: entry.hash) { address in
            let record = table.segments.bases.record(address)
            guard record.clock == entry.clock else { return false }
            return name(of: record, salt: salt) == entry.name
        }
        return slot.map { table.segments.bases.record(RecordAddress(slot: $0.pointee)) }
    }

    /// Computes the digest of the records with timestamps up to `limit`, in one scan of the
    /// partition.
    package func digest(of partition: Partition, upTo limit: HybridTimestamp) -> PartitionDigest {
        var digest = PartitionDigest.empty
        forEachRecord(in: partition) { record in
            guard record.clock <= limit else { return }
            digest.add(table.fingerprint(of: record))
        }
        return digest
    }
}

/// A summary of one record for anti-entropy: an id hashed from its key, its version and the salt of
/// the current comparison; its timestamp; and the key hash that locates it.
package struct AntiEntropyEntry: Hashable, Sendable {
    package let name: UInt64
    package let clock: HybridTimestamp
    package let hash: KeyHash
}
