package import GrepvineDistCore

/// Write batches: records of several keys that are stored all or not at all
/// (docs/design/storage.md).
extension RecordStore {
    /// The maximum size of a batch's records in bytes, chosen to fit into the largest segment.
    package static let maxBatchSize = 127 << 20

    /// Returns the bytes that the records of a batch occupy in a segment.
    package static func size(ofBatch records: [Record]) -> Int {
        records.reduce(0) { size, record in size + record.withSource { $0.size } }
    }

    /// Stores the records, which must have distinct keys, if each is newer than the stored version
    /// of its key and there is space for all. With any outcome but `accepted`, none was stored.
    package mutating func merge(
        batch records: [Record], admission: WriteAdmission = .ordinary
    ) -> MergeOutcome {
        let size = Self.size(ofBatch: records)
        precondition(size <= Self.maxBatchSize, "a batch of \(size) bytes fits into no segment")
        compress(toFit: size)
        if configuration.evictsOrSpills { evictInProportion(to: size) }
        // Compaction can change stored records, so it runs before they are compared.
        if !admits(size, freeing: 0, isTombstone: false) { compactUnderPressure(for: size) }
        var replaced = 0
        for record in records {
            let (stored, limit) = record.withSource { source in
                let hash = hash(of: source.key, partition: source.partition)
                return (find(source.key, hash), evictionLimit(source, hash, isCopy: false))
            }
            if let stored, stored.version >= record.version { return .superseded(stored.version) }
            if let limit, stored?.isTombstone ?? true { return .evicted(limit) }
            replaced += stored?.footprint ?? 0
        }
        let isDelete = records.allSatisfy { $0.kind == .tombstone }
        guard
            admits(size, freeing: replaced, isTombstone: isDelete)
                || reserveAdmits(size, freeing: replaced, admission)
        else {
            rejectedMerges += 1
            return .overloaded
        }
        // One allocation reserves the memory and the log space of all records. Compaction and
        // eviction must not scan that space before it is filled.
        guard var address = allocateBatch(of: size, admission) else { return .overloaded }
        for record in records {
            address = record.withSource { write($0, inBatchAt: address) }
        }
        expiryScan.appended += size
        compactInProportion(to: size)
        return .accepted
    }

    /// Allocates space for `size` bytes of records. In a persistent store a `LogMarker` precedes
    /// them.
    private mutating func allocateBatch(of size: Int, _ admission: WriteAdmission) -> RecordAddress?
    {
        guard segmentLog != nil else { return segments.append(size) }
        let mayUseReserve = mayUseLogReserve(admission)
        return LogMarker.batch(size: size).record.withSource { header in
            guard let address = segments.append(header.size + size, mayUseReserve: mayUseReserve)
            else { return nil }
            RecordWriter.write(header, at: segments.bases.pointer(address))
            markDead(address, header.size)
            return RecordAddress(segment: address.segment, offset: address.offset + header.size)
        }
    }

    /// Writes one record of a batch, and returns the address of the next.
    private mutating func write(
        _ source: RecordWriter.Source, inBatchAt address: RecordAddress
    ) -> RecordAddress {
        let hash = hash(of: source.key, partition: source.partition)
        let slot = index.slot(of: source.key, hash, segments.bases)
        let stored = slot.map { segments.bases.record(RecordAddress(slot: $0.pointee)) }
        if keyChanges.isActive { keyChanges.record(source, hash, replacing: stored, isCopy: false) }
        if hasEvicted, stored?.isTombstone ?? true, source.kind == .value {
            clearEviction(of: source.key, hash)
        }
        write(source, hash, at: address, replacing: stored, in: slot)
        return RecordAddress(segment: address.segment, offset: address.offset + source.size)
    }
}

extension Record {
    func withSource<Result>(_ body: (RecordWriter.Source) -> Result) -> Result {
        let partition = Partition(of: key)
        return key.bytes.withUnsafeBytes { key in
            value.withUnsafeBytes { value in
                body(
                    RecordWriter.Source(
                        key: key, version: version, kind: kind, expiry: expiry,
                        contentType: contentType, partition: partition, value: value))
            }
        }
    }
}
