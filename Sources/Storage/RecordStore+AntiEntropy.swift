package import GrepvineDistCore

/// A summary of one record for anti-entropy: an id hashed from its key, its version and the salt of
/// the current comparison; its timestamp; and the key hash that locates it.
package struct AntiEntropyEntry: Hashable, Sendable {
    package let name: UInt64
    package let clock: HybridTimestamp
    package let hash: KeyHash
}

extension RecordStore {
    /// Visits every record of a partition in no particular order, in one scan of the partition's
    /// index.
    package func forEachRecord(in partition: Partition, _ visit: (RecordView) -> Void) {
        index.forEachSlot(in: partition, prefetchingFrom: segments.bases) {
            visit(segments.bases.record(RecordAddress(slot: $0.pointee)))
        }
    }

    /// Appends an entry for each record of a partition with a timestamp up to `limit`, and returns
    /// the digest of those records.
    package func entries(
        of partition: Partition, upTo limit: HybridTimestamp, salt: UInt64,
        into entries: inout [AntiEntropyEntry]
    ) -> PartitionDigest {
        var digest = PartitionDigest.empty
        entries.reserveCapacity(entries.count + keys(in: partition))
        forEachRecord(in: partition) { record in
            let version = record.version
            guard version.clock <= limit else { return }
            let fingerprint = PartitionDigest.fingerprint(key: record.key.bytes, version: version)
            digest.add(fingerprint)
            entries.append(
                AntiEntropyEntry(
                    name: SketchEntryHasher.of(fingerprint, salt: salt), clock: version.clock,
                    hash: index.hash(of: record)))
        }
        return digest
    }

    /// Returns the record that an entry describes; nil if it has been replaced or removed.
    package func find(_ entry: AntiEntropyEntry, salt: UInt64) -> RecordView? {
        let slot = index.firstSlot(of: entry.hash) { address in
            let record = segments.bases.record(address)
            guard record.clock == entry.clock else { return false }
            let name = SketchEntryHasher.of(
                key: record.key.bytes, version: record.version, salt: salt)
            return name == entry.name
        }
        return slot.map { segments.bases.record(RecordAddress(slot: $0.pointee)) }
    }

    /// Returns the number of keys in a partition, including tombstones.
    package func keys(in partition: Partition) -> Int {
        let state = counters[partition]
        return state.values + state.tombstones
    }
}

extension KeyIndex {
    /// Visits the address of every record whose slot matches the hash's fingerprint.
    func forEachCandidate(for hash: KeyHash, _ visit: (RecordAddress) -> Void) {
        _ = firstSlot(of: hash) { address in
            visit(address)
            return false
        }
    }

    /// Visits every occupied slot of a partition. The visitor must not modify the index.
    ///
    /// - Parameter bases: If given, records are prefetched for a visitor that reads them.
    func forEachSlot(
        in partition: Partition, prefetchingFrom bases: SegmentBaseAddresses? = nil,
        _ visit: (UnsafeMutablePointer<UInt64>) -> Void
    ) {
        let first = UInt64(partition.number) << 54
        var position: UInt64? = first
        while let start = position, start >> 54 == UInt64(partition.number) {
            let (page, next) = pageRange(at: start)
            if let bases { page.prefetchRecords(bases) }
            if let slots = page.slots {
                for number in 0..<page.slotCount where slots[number] != 0 { visit(slots + number) }
            }
            position = next
        }
    }
}
