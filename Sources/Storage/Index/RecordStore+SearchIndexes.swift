/// A request for another thread to build the search index of a segment. The store may free the
/// segment in the meantime.
package struct SegmentIndexingJob: Sendable {
    package let snapshot: SegmentSnapshot
    /// The size that the index should not exceed; nil while memory is plentiful.
    package let maxBytes: Int?
    let number: Int
    let serial: UInt64
}

/// The policy for which segments get a search index, and when.
///
/// Indexing adds no cost to writes, because unindexed data is scanned. A segment is indexed only
/// after it has been idle for a while, and not while its dead bytes are growing: under heavy
/// overwriting, segments are freed before an index pays off. An index covers the records below the
/// tail at build time, so the open segment can have one too, which is rebuilt as the segment grows.
extension RecordStore {
    /// Returns a job for the segment with the most unindexed bytes, of the main queue first; nil if
    /// no segment is due or there is no memory for its index.
    package func nextToIndex() -> SegmentIndexingJob? {
        guard table.indexReservation.isComplete, MappingBudget.current.allows(.search) else {
            return nil
        }
        let compressesSmallQueue = Compressor.compressesSmallQueue(in: table, compressionConditions)
        var best = (priority: 0, gain: 0, number: 0)
        for number in table.segments.indexCandidates {
            let state = table.segments.states[number]
            let isLeaving =
                state.awaitsCompression && table.isCompressing(under: pressure)
                && segmentLog?.isOutOfSpace != true
                && (compressesSmallQueue || !state.isInSmallQueue)
            let priority = state.isInSmallQueue ? 0 : 1
            let gain = isLeaving ? 0 : gain(of: state)
            if gain > 0, (priority, gain, -number) > (best.priority, best.gain, -best.number) {
                best = (priority, gain, number)
            }
        }
        let state = table.segments.states[best.number]
        guard let snapshot = state.snapshot(table.dictionaries.all) else { return nil }
        let isScarce = usedBytes > table.capacity / 3 && !configuration.spills
        return SegmentIndexingJob(
            snapshot: snapshot.withoutIndex,
            maxBytes: isScarce ? state.liveBytes / RecordTable.bytesPerIndexByte : nil,
            number: best.number, serial: snapshot.serial)
    }

    /// Whether the whole reservation fits beside the records that eviction cannot take.
    var canCompleteIndexReservation: Bool {
        let missing =
            table.expectedIndexBytes - table.indexReservation.part(of: table.expectedIndexBytes)
        return evictor.mode == .spilling || unevictableBytes + missing <= evictionThresholds.soft
    }

    /// Whether another step of the reservation leaves eviction below its hard threshold.
    var canGrowIndexReservation: Bool {
        evictor.mode == .spilling
            || lastingBytes + table.indexReservation.step(of: table.expectedIndexBytes)
                <= evictionThresholds.hard
    }

    /// Returns the number of additional bytes that a new index would cover; 0 if the segment is not
    /// due for one.
    private func gain(of state: SegmentState) -> Int {
        let gain = state.tail - (state.searchIndex?.covered ?? 0)
        guard state.indexing.isDue(state, gain: gain) else { return 0 }
        let estimate = configuration.spills ? 0 : state.liveBytes / RecordTable.bytesPerIndexByte
        let expected = state.indexing.missingBytes > 0 ? state.indexing.missingBytes : estimate
        return hasMemory(forIndexOf: expected, state) ? gain : 0
    }

    /// Returns whether a segment can get an index of this size without causing a rejected write.
    func hasMemory(forIndexOf bytes: Int, _ state: SegmentState) -> Bool {
        let added = bytes - (state.searchIndex?.footprint ?? 0)
        guard let limit = configuration.memoryLimit, added > 0 else { return true }
        let covered = state.liveBytes - state.indexedBytes
        let growth =
            table.searchIndexBudget(adding: (added, covered), under: pressure)
            - table.searchIndexBudget(under: pressure)
        // Spilling a segment does not free its index.
        let maxUsed = evictor.mode == .spilling ? evictionThresholds.soft : table.capacity
        return growth <= max(0, maxUsed - usedBytes)
            && allocatedBytes + added + 3 * table.segments.maxSegmentSize <= limit
    }
}
