import GrepvineDistCore

/// What a store does with values that were not read recently when it nears its memory limit.
package enum EvictionMode: Sendable {
    case evicting
    /// Values leave memory but remain readable from the log.
    case spilling
    /// Values stay in memory, and writes are rejected at the limit.
    case paused
}

/// Suspension of eviction, which removes a value from all owners and so needs their consent.
extension RecordStore {
    package var evictionMode: EvictionMode { evictor.mode }

    /// Switches eviction on or off. A persistent store that does not evict spills values to disk.
    /// Eviction begins only with a call of `setEvictionMode`.
    package mutating func setEvictionPolicy(evicts: Bool, onlyExpiring: Bool = false) {
        guard configuration.memoryLimit != nil,
            evicts != configuration.evicts || onlyExpiring != configuration.evictsOnlyExpiring
        else { return }
        configuration.evictsOnlyExpiring = onlyExpiring
        evictor.skippedSegments = [:]
        (configuration.evicts, configuration.spills) = (evicts, !evicts && segmentLog != nil)
        if evicts, !onlyExpiring { evictor.history.allocate() }
        // A partly spilled segment must be finished, which `setEvictionMode` does.
        guard evictor.mode != .spilling else { return }
        (evictor.mode, evictor.victim) = (configuration.spills ? .spilling : .paused, 0)
    }

    /// Changes the mode of a store that is configured to evict. Values that were spilled in the
    /// meantime are evicted when eviction resumes. The mode stays unchanged while a partly spilled
    /// segment cannot be finished, so call this periodically.
    package mutating func setEvictionMode(_ mode: EvictionMode) {
        guard configuration.evicts, mode != evictor.mode else { return }
        precondition(mode != .spilling || segmentLog != nil, "spilling requires a log")
        while evictor.mode == .spilling, evictionVictim != 0 {
            guard spillGroup(force: false) != nil else { return }
        }
        (evictor.mode, evictor.victim) = (mode, 0)
        evictor.skippedSegments = [:]
        guard mode == .evicting, hasColdValues, !configuration.evictsOnlyExpiring else { return }
        for partition in Partition.all { evictSpilledValues(in: partition) }
    }

    /// Evicts the values that are only on disk, which the eviction scan never visits.
    private mutating func evictSpilledValues(in partition: Partition) {
        var spilled: [(key: [UInt8], version: Version)] = []
        index.forEachSlot(in: partition) { slot in
            let record = segments.bases.record(RecordAddress(slot: slot.pointee))
            guard record.isStub, !record.isTombstone, !record.contentType.isChunk,
                !record.contentType.isPinned
            else { return }
            spilled.append((Array(record.key), record.version))
        }
        for (key, version) in spilled {
            key.withUnsafeBytes { key in
                let keyHash = hash(of: key, partition: partition)
                _ = evictRecord(of: key, keyHash, upTo: version)
            }
        }
    }
}
