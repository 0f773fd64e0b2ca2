package import GrepvineDistCore

/// One record as two owners compare it: its name in this exchange, its stamp, and where it lies.
package struct StoreEntry: Hashable, Sendable {
    package let name: UInt64
    package let clock: HybridClock
    package let hash: KeyHash
}

extension RecordStore {
    /// Every record of a partition, in no particular order: one walk over its part of the index.
    package func forEachRecord(in partition: Partition, _ visit: (RecordView) -> Void) {
        index.forEachSlot(in: partition, prefetchingFrom: segments.bases) {
            visit(segments.bases.record(RecordAddress(slot: $0.pointee)))
        }
    }

    /// Appends the records of a partition that are stamped up to `limit`, and sums them up.
    package func entries(
        of partition: Partition, upTo limit: HybridClock, salt: UInt64,
        into entries: inout [StoreEntry]
    ) -> PartitionDigest {
        var digest = PartitionDigest.empty
        entries.reserveCapacity(entries.count + keys(in: partition))
        forEachRecord(in: partition) { record in
            let version = record.version
            guard version.clock <= limit else { return }
            let fingerprint = PartitionDigest.fingerprint(key: record.key.bytes, version: version)
            digest.add(fingerprint)
            entries.append(
                StoreEntry(
                    name: EntryName.of(fingerprint, salt: salt), clock: version.clock,
                    hash: index.hash(of: record)))
        }
        return digest
    }

    /// The record that an entry stands for, if it is still there.
    package func find(_ entry: StoreEntry, salt: UInt64) -> RecordView? {
        let slot = index.firstSlot(of: entry.hash) { address in
            let record = segments.bases.record(address)
            guard record.clock == entry.clock else { return false }
            let name = EntryName.of(key: record.key.bytes, version: record.version, salt: salt)
            return name == entry.name
        }
        return slot.map { segments.bases.record(RecordAddress(slot: $0.pointee)) }
    }

    /// Keys of a partition, with tombstones.
    package func keys(in partition: Partition) -> Int {
        let state = partitions[Int(partition.number)]
        return state.values + state.tombstones
    }
}

extension KeyIndex {
    /// Visits every record that may be that of a hash.
    func forEachCandidate(for hash: KeyHash, _ visit: (RecordAddress) -> Void) {
        _ = firstSlot(of: hash) { address in
            visit(address)
            return false
        }
    }

    /// Every slot in use of a partition. The visitor changes nothing in the index.
    ///
    /// - Parameter bases: for a visitor that reads the records.
    func forEachSlot(
        in partition: Partition, prefetchingFrom bases: SegmentBases? = nil,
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
