package import GrepvineDistCore

/// Eviction under `volatile-s3fifo` (docs/design/deletion.md). An evicted value becomes a tombstone
/// with the very next version, so it loses against every other change of the key. Its expiry is the
/// time of the eviction, so only a later round of tombstone GC can purge it.
extension RecordStore {
    /// The time after which evictions are dated. It must not be before the limit of any round of
    /// tombstone GC that this replica has joined.
    package var evictionTime: WallTime {
        get { evictor.time }
        set { evictor.time = newValue }
    }

    /// Evicts a record of the scanned segment if it has an expiry and was not read recently.
    mutating func evictIfExpiring(
        _ record: RecordView, _ hash: KeyHash, _ slot: UnsafeMutablePointer<UInt64>, isDecider: Bool
    ) {
        let time = evictor.time + .milliseconds(1)
        guard record.isExpiring, !record.contentType.isHidden, !record.isExpired(at: time),
            let version = record.version.afterEviction
        else { return }
        let (victim, wasRead) = (evictor.victim, slot.pointee & KeyIndex.accessedBit != 0)
        evictor.skippedSegments[victim] = nil
        slot.pointee &= ~KeyIndex.accessedBit
        let source = RecordWriter.Source(
            key: record.key, version: version, kind: .tombstone, expiry: time, contentType: .bytes,
            partition: record.partition, value: UnsafeRawBufferPointer(start: nil, count: 0))
        guard !wasRead, isDecider, let address = segments.append(source.size, mayUseReserve: true)
        else { return }
        evictor.counts.unread += 1
        evictor.queueNotice(record.key, version, expiry: time)
        if keyChanges.isActive { keyChanges.record(source, hash, replacing: record, isCopy: false) }
        write(source, hash, at: address, replacing: record, in: slot)
    }
}
