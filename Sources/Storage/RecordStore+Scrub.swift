package import GrepvineDistCore

/// The result of scrubbing one partition.
package struct ScrubOutcome: Hashable, Sendable {
    package var records = 0
    /// Whether the incrementally maintained digest or counters disagreed with the records and were
    /// corrected.
    package var isMiscounted = false
    /// The number of records that failed validation. Those with a usable header are removed, so
    /// that anti-entropy restores them from the other replicas.
    package var damaged = 0
}

extension RecordStore {
    /// Verifies the checksums of a partition's records, recomputes its digest and counters, and
    /// corrects any mismatch (A3). The scrub runs to completion with no writes in between.
    package mutating func scrub(_ partition: Partition) -> ScrubOutcome {
        var outcome = ScrubOutcome()
        dropDamaged(in: partition, &outcome)
        let number = Int(partition.number)
        var fresh = PartitionState()
        forEachRecord(in: partition) { record in
            outcome.records += 1
            fresh.digest.add(key: record.key.bytes, version: record.version)
            fresh.add(record.isTombstone, record.expiryMilliseconds, record.clock, record.size)
        }
        let kept = partitions[number]
        outcome.isMiscounted = !fresh.agrees(with: kept)
        guard outcome.isMiscounted else { return outcome }
        totals.values += fresh.values - kept.values
        totals.tombstones += fresh.tombstones - kept.tombstones
        totals.tombstoneBytes += fresh.tombstoneBytes - kept.tombstoneBytes
        totals.expiring += fresh.expiring - kept.expiring
        totals.long += fresh.long - kept.long
        (fresh.pieces, fresh.ofOthers) = (kept.pieces, kept.ofOthers)
        partitions[number] = fresh
        return outcome
    }

    private mutating func dropDamaged(in partition: Partition, _ outcome: inout ScrubOutcome) {
        var damaged: [(address: RecordAddress, hash: KeyHash)] = []
        index.forEachSlot(in: partition) { slot in
            let address = RecordAddress(slot: slot.pointee)
            let bytes = segments.room(at: address)
            guard !segments.hasSoundHead(at: address),
                RecordView.validated(bytes, checkingCRC: true) == nil
            else { return }
            outcome.damaged += 1
            // If the header is invalid, no field can be trusted, least of all the length, so the
            // record is only counted.
            guard let record = RecordView.validated(bytes, checkingCRC: false),
                record.partition == partition
            else { return }
            let hash = index.hash(of: record)
            if index.slot(at: address, hash) == slot { damaged.append((address, hash)) }
        }
        for (address, hash) in damaged { remove(address, hash) }
    }
}

extension SegmentTable {
    fileprivate func hasSoundHead(at address: RecordAddress) -> Bool {
        guard states[address.segment].queue == .heads else { return false }
        let record = bases.record(address)
        return record.footprint <= room(at: address).count && record.isSoundHead
    }

    /// Returns the bytes from an address to the tail of its segment.
    func room(at address: RecordAddress) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(
            start: bases.pointer(address), count: states[address.segment].tail - address.offset)
    }
}

extension PartitionState {
    /// Compares the digest and counters. `earliestExpiry` and `earliestPurge` are only lower bounds
    /// and are ignored.
    fileprivate func agrees(with other: PartitionState) -> Bool {
        digest == other.digest && values == other.values && tombstones == other.tombstones
            && tombstoneBytes == other.tombstoneBytes && expiring == other.expiring
    }
}
