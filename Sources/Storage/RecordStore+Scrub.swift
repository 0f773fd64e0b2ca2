package import GrepvineDistCore

/// The result of scrubbing one partition.
package struct ScrubOutcome: Hashable, Sendable {
    package var records = 0
    /// Whether the incrementally maintained digest or counters disagreed with the records and were
    /// corrected.
    package var isMiscounted = false
    /// The number of records that failed validation. Those with a usable header are removed, so
    /// that anti-entropy restores them from the other replicas.
    package var corrupt = 0
}

extension RecordStore {
    /// Verifies the checksums of a partition's records, recomputes its digest and counters, and
    /// corrects any mismatch (rule A3). The scrub runs to completion with no writes in between.
    package mutating func scrub(_ partition: Partition) -> ScrubOutcome {
        var outcome = ScrubOutcome()
        dropCorrupt(in: partition, &outcome)
        var recomputed = PartitionCounters()
        forEachRecord(in: partition) { record in
            outcome.records += 1
            recomputed.digest.add(key: record.key.bytes, version: record.version)
            recomputed.add(record.isTombstone, record.expiryMilliseconds, record.clock, record.size)
        }
        outcome.isMiscounted = !recomputed.agrees(with: counters[partition])
        if outcome.isMiscounted { counters.correct(partition, to: recomputed) }
        return outcome
    }

    private mutating func dropCorrupt(in partition: Partition, _ outcome: inout ScrubOutcome) {
        var corrupt: [(address: RecordAddress, hash: KeyHash)] = []
        let damaged = dictionaries.repair()
        index.forEachSlot(in: partition) { slot in
            let address = RecordAddress(slot: slot.pointee)
            let bytes = segments.writtenBytes(at: address)
            if segments.hasValidStub(at: address)
                || RecordView.validated(bytes, checkingCRC: true, isStored: true) != nil
            {
                let record = segments.bases.record(address)
                guard record.isCompressed, damaged.contains(record.dictionaryID) else { return }
                outcome.corrupt += 1
                return corrupt.append((address, index.hash(of: record)))
            }
            outcome.corrupt += 1
            // If the header is invalid, no field can be trusted, least of all the length, so the
            // record is only counted.
            guard let record = RecordView.validated(bytes, checkingCRC: false, isStored: true),
                record.partition == partition
            else { return }
            let hash = index.hash(of: record)
            if index.slot(at: address, hash) == slot { corrupt.append((address, hash)) }
        }
        for (address, hash) in corrupt { remove(address, hash) }
    }
}

extension SegmentTable {
    fileprivate func hasValidStub(at address: RecordAddress) -> Bool {
        guard states[address.segment].queue == .stubs else { return false }
        let record = bases.record(address)
        return record.footprint <= writtenBytes(at: address).count && record.isValidStub
    }

    /// Returns the bytes from an address to the tail of its segment.
    func writtenBytes(at address: RecordAddress) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(
            start: bases.pointer(address), count: states[address.segment].tail - address.offset)
    }
}
