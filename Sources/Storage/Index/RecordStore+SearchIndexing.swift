/// Per-segment activity counters that decide when to build the segment's search index.
struct SegmentIndexingActivity {
    /// The segment's append offset at the previous call of `tickIndexing`. `idleTicks` counts the
    /// calls since it last moved.
    var lastTail = 0
    var idleTicks = 0
    /// The number of `tickIndexing` calls since the segment was created, last indexed or last
    /// heavily overwritten.
    var stableTicks = 0
    /// The bytes of the segment overwritten in place since the previous call of `tickIndexing`.
    var overwritten = 0
    /// The segment's dead bytes at the previous call of `tickIndexing`. `settledTicks` counts the
    /// calls since they last grew quickly.
    var lastDeadBytes = 0
    var settledTicks = 0
    /// The size of the last index that was discarded for lack of memory; otherwise 0.
    var missingBytes = 0
}

/// A request for another thread to build the search index of a segment. The store may free the
/// segment in the meantime.
package struct SegmentIndexingJob: Sendable {
    package let snapshot: SegmentSnapshot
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
    /// Updates each segment's activity counters. Call about ten times per second.
    package mutating func tickIndexing() {
        compactor.recentBytes = compactor.recentBytes * 31 / 32
        for number in segments.states.indices where !segments.states[number].isFree {
            let tail = segments.states[number].tail
            let dead = segments.states[number].deadBytes
            segments.update(number) { state in
                let isSettled = dead - state.lastDeadBytes <= tail / Self.overwriteDivisor
                state.settledTicks = isSettled ? state.settledTicks + 1 : 0
                state.lastDeadBytes = dead
                let isStable = state.overwritten <= tail / Self.overwriteDivisor
                state.idleTicks = isStable && tail == state.lastTail ? state.idleTicks + 1 : 0
                state.lastTail = tail
                state.stableTicks = isStable ? state.stableTicks + 1 : 0
                state.overwritten = 0
            }
        }
    }

    /// Returns a job for the segment with the most unindexed bytes; nil if no segment is due or
    /// there is no memory for its index.
    package func nextToIndex() -> SegmentIndexingJob? {
        var best: (number: Int, gain: Int)?
        for number in segments.states.indices {
            let gain = gain(of: segments.states[number])
            if gain > best?.gain ?? 0 { best = (number, gain) }
        }
        guard let number = best?.number,
            let snapshot = segments.states[number].snapshot(dictionaries.all)
        else { return nil }
        return SegmentIndexingJob(
            snapshot: snapshot.withoutIndex, number: number, serial: snapshot.serial)
    }

    /// Attaches a finished index to its segment. Returns false if the segment was freed or the
    /// index does not fit into memory.
    package mutating func attach(_ index: SerializedSearchIndex, to job: SegmentIndexingJob) -> Bool
    {
        let state =
            segments.states.indices.contains(job.number)
            ? segments.states[job.number] : SegmentState()
        guard !state.isFree, state.serial == job.serial else { return false }
        let previousSize = state.searchIndex?.footprint ?? 0
        guard hasMemory(forIndexOf: index.footprint - previousSize) else {
            segments.update(job.number) { $0.missingBytes = index.footprint }
            return false
        }
        segments.attach(index, to: job.number)
        segments.update(job.number) {
            $0.missingBytes = 0
            $0.stableTicks = 0
        }
        return true
    }

    /// The number of segment bytes covered by search indexes.
    var searchIndexedBytes: Int {
        segments.states.reduce(0) { $0 + ($1.searchIndex?.covered ?? 0) }
    }

    private static let minIdleTicks = 10
    /// The ticks after which a segment that is more than a quarter dead is indexed after all.
    /// Compaction may never free it: it skips the open segment, and tolerates some dead space.
    private static let minSettledTicks = 50
    /// A segment counts as stable enough to index if at most 1/1024 of it is overwritten per tick
    /// (about 100 ms). At that rate a search index is useful for about half a minute before a
    /// quarter of the segment has changed.
    private static let overwriteDivisor = 1024
    /// The minimum number of unindexed bytes for indexing an idle open segment.
    private static let minOpenSegmentGain = 64 << 10
    /// The minimum number of unindexed bytes for indexing a segment that is still growing. They
    /// must also amount to a quarter of the bytes already covered.
    private static let minGrowingSegmentGain = 1 << 20

    /// Returns the number of additional bytes that a new index would cover; 0 if the segment is not
    /// due for one.
    private func gain(of state: SegmentState) -> Int {
        let gain = state.tail - (state.searchIndex?.covered ?? 0)
        let indexing = state.indexing
        let isBeingOverwritten =
            state.deadBytes * 4 > state.tail && indexing.settledTicks < Self.minSettledTicks
        guard state.holdsFullRecords, gain > 0, !isBeingOverwritten else { return 0 }
        if state.awaitsCompression, isCompressing, segmentLog?.isOutOfSpace != true { return 0 }
        let isIdle = indexing.idleTicks >= Self.minIdleTicks
        let isDue =
            state.isOpen
            ? isIdle && gain >= Self.minOpenSegmentGain
                || indexing.stableTicks >= Self.minIdleTicks
                    && gain >= max(Self.minGrowingSegmentGain, (state.tail - gain) / 4)
            : isIdle
        // With spilling enabled, indexes are stored in files if possible and use no memory.
        let estimate = configuration.spills ? 0 : state.tail / 5
        let expected = indexing.missingBytes > 0 ? indexing.missingBytes : estimate
        let growth = expected - (state.searchIndex?.footprint ?? 0)
        return isDue && hasMemory(forIndexOf: growth) ? gain : 0
    }

    /// Returns whether an index of this size fits. Records and indexes share three quarters of the
    /// memory limit (see `admits`), and an index must not cause a rejected write or an eviction.
    private func hasMemory(forIndexOf bytes: Int) -> Bool {
        guard let limit = configuration.memoryLimit, bytes > 0 else { return true }
        return liveBytes + indexBytes + bytes
            <= (configuration.evictsOrSpills ? evictionThresholds.soft : capacity)
            && allocatedBytes + bytes + segments.maxSegmentSize <= limit
    }
}
