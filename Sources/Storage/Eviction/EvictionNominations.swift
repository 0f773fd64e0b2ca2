package import GrepvineDistCore

/// The keys that the eviction scan has chosen under `volatile-s3fifo` (design decision 0135). The
/// store removes nothing itself: the node deletes each key on the condition that it is unchanged.
struct EvictionNominations {
    /// The serials of the segments that hold no candidate, by segment number.
    var skippedSegments: [Int: UInt64] = [:]
    /// The bytes that the pending deletes will free, for which no other keys are nominated.
    fileprivate(set) var bytes = 0
    fileprivate var pending: [Key: (bytes: Int, tick: Int)] = [:]
    fileprivate var unsent: [(key: Key, version: Version)] = []
    fileprivate var tick = 0

    var isFull: Bool { pending.count >= 2048 }
}

extension RecordStore {
    package var hasNominations: Bool { !evictor.nominations.unsent.isEmpty }
    package var needsAtomicCommands: Bool { hasNominations || hasChangedCollections }

    /// Returns the keys that were nominated since the last call.
    package mutating func takeNominations() -> [(key: Key, version: Version)] {
        defer { evictor.nominations.unsent = [] }
        return evictor.nominations.unsent
    }

    package mutating func endNomination(of key: Key, wasDeleted: Bool) {
        let bytes = evictor.nominations.pending.removeValue(forKey: key)?.bytes ?? 0
        evictor.nominations.bytes -= bytes
        if wasDeleted { evictor.counts.unread += 1 }
    }

    /// Ends the nominations that are a second old, so that failed deletes are repeated at that
    /// rate. Call about ten times per second.
    package mutating func tickNominations() {
        evictor.nominations.tick += 1
        let (pending, now) = (evictor.nominations.pending, evictor.nominations.tick)
        for (key, nomination) in pending where now - nomination.tick >= 10 {
            endNomination(of: key, wasDeleted: false)
        }
    }

    /// Nominates a record of the scanned segment if it has an expiry and was not read recently.
    mutating func nominate(
        _ record: RecordView, _ slot: UnsafeMutablePointer<UInt64>, isDecider: Bool
    ) {
        guard record.hasExpiry, !record.isTombstone, !record.contentType.isHidden else { return }
        // A delete of an expired value would write nothing.
        if record.isExpired(at: compactor.now) { return }
        let (victim, wasRead) = (evictor.victim, slot.pointee & KeyIndex.accessedBit != 0)
        evictor.nominations.skippedSegments[victim] = nil
        slot.pointee &= ~KeyIndex.accessedBit
        guard !wasRead, isDecider else { return }
        let key = Key(Array(record.key))
        guard evictor.nominations.pending[key] == nil else { return }
        var bytes = record.size - record.valueStart
        if record.contentType.isChunked {
            for name in chunkNames(of: key) {
                bytes += find(InternalKey.chunk(name, of: key))?.footprint ?? 0
            }
        }
        let tick = evictor.nominations.tick
        evictor.nominations.pending[key] = (bytes, tick)
        evictor.nominations.bytes += bytes
        evictor.nominations.unsent.append((key, record.version))
    }
}
