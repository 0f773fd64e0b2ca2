package import GrepvineDistCore

extension RecordView {
    /// Returns whether this is a tombstone or expired value whose timestamp and expiry are both at
    /// or before `stable`, the time up to which the owners have agreed to purge. The result depends
    /// only on the record and that time, so all owners exclude the same records (rules A3, T4).
    package func isPurgeable(behind stable: HybridTimestamp) -> Bool {
        guard clock <= stable else { return false }
        let expiry = expiryMilliseconds
        return expiry == 0 ? isTombstone : expiry <= stable.wall.milliseconds
    }

}

extension HybridTimestamp {
    /// Returns how far the stable point (the time up to which tombstones may be purged) must
    /// advance before a tombstone with this timestamp and expiry can be purged.
    static func minPurgeHorizon(_ clock: HybridTimestamp, _ expiry: Int64) -> HybridTimestamp {
        max(clock, HybridTimestamp(WallTime(milliseconds: expiry)))
    }
}

extension RecordStore {
    /// Removes a partition's tombstones and expired values from the store and the digest, up to
    /// `stable`, the time up to which the owners have agreed to purge. Returns the number removed.
    package mutating func purge(_ partition: Partition, behind stable: HybridTimestamp) -> Int {
        let number = Int(partition.number)
        guard counters[number].tombstones > 0 || counters[number].expiring > 0 else {
            return 0
        }
        var earliest = UInt64.max
        let count = removeAll(in: partition) { record in
            if record.isPurgeable(behind: stable) { return true }
            if record.isTombstone {
                let horizon = HybridTimestamp.minPurgeHorizon(
                    record.clock, record.expiryMilliseconds)
                earliest = min(earliest, horizon.rawValue)
            }
            return false
        }
        counters.setEarliestPurge(earliest, in: number)
        if count > 0 { index.shrink(partition, segments.bases) }
        return count
    }

    /// Removes all records with timestamps up to `limit`, because they may have been deleted on
    /// other replicas. Returns the number removed.
    package mutating func discard(_ partition: Partition, upTo limit: HybridTimestamp) -> Int {
        let count = removeAll(in: partition) { $0.clock <= limit }
        if count > 0 { index.shrink(partition, segments.bases) }
        return count
    }

    /// Returns a lower bound on how far the stable point (the time up to which tombstones may be
    /// purged) must advance to free any tombstone of the partition; nil if it has no tombstones.
    package func earliestPurge(in partition: Partition) -> HybridTimestamp? {
        let state = counters[partition]
        return state.tombstones > 0 ? HybridTimestamp(rawValue: state.earliestPurge) : nil
    }

    /// Computes the digest of the records with timestamps up to `limit`, in one scan of the
    /// partition.
    package func digest(
        of partition: Partition, upTo limit: HybridTimestamp
    ) -> PartitionDigest {
        var digest = PartitionDigest.empty
        forEachRecord(in: partition) { record in
            guard record.clock <= limit else { return }
            digest.add(key: record.key.bytes, version: record.version)
        }
        return digest
    }

    mutating func removeAll(
        in partition: Partition, where shouldRemove: (RecordView) -> Bool
    ) -> Int {
        var removed: [(address: RecordAddress, hash: KeyHash)] = []
        index.forEachSlot(in: partition) { slot in
            let address = RecordAddress(slot: slot.pointee)
            let record = segments.bases.record(address)
            if shouldRemove(record) { removed.append((address, index.hash(of: record))) }
        }
        for (address, hash) in removed { remove(address, hash) }
        return removed.count
    }

    /// Removes the record at `address` if the index still points at it.
    mutating func remove(_ address: RecordAddress, _ hash: KeyHash) {
        guard let slot = index.slot(at: address, hash) else { return }
        let record = segments.bases.record(address)
        if keyChanges.isActive { keyChanges.record(.removed, of: record, hash) }
        versionHistory.insert(versionOf: record)
        counters.removeFromDigest(record, in: hash.tableNumber)
        removeFromCounters(record, hash.tableNumber)
        index.remove(slot, hash)
        retire(record, at: address)
    }
}
