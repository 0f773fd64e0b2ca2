/// The recent changes of a segment, which decide when to build its search index.
struct SegmentIndexingActivity {
    /// The segment's append offset at the previous tick. `idleTicks` counts the ticks since it last
    /// moved.
    private var lastTail = 0
    private var idleTicks = 0
    /// The number of ticks since the segment was created, last indexed or last heavily overwritten.
    private var stableTicks = 0
    /// The bytes of the segment overwritten in place since the previous tick.
    private var overwritten = 0
    /// The segment's dead bytes at the previous tick. `settledTicks` counts the ticks since they
    /// last grew quickly.
    private var lastDeadBytes = 0
    private var settledTicks = 0
    /// The size of the last index that was discarded for lack of memory; otherwise 0.
    private(set) var missingBytes = 0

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

    mutating func didOverwrite(_ bytes: Int) { overwritten += bytes }

    mutating func didDiscard(indexOf bytes: Int) { missingBytes = bytes }

    mutating func didAttachIndex() {
        missingBytes = 0
        stableTicks = 0
    }

    mutating func tick(tail: Int, deadBytes: Int) {
        let isSettled = deadBytes - lastDeadBytes <= tail / Self.overwriteDivisor
        let isStable = overwritten <= tail / Self.overwriteDivisor
        settledTicks = isSettled ? settledTicks + 1 : 0
        idleTicks = isStable && tail == lastTail ? idleTicks + 1 : 0
        stableTicks = isStable ? stableTicks + 1 : 0
        lastTail = tail
        lastDeadBytes = deadBytes
        overwritten = 0
    }

    /// Returns whether the segment should get an index that covers `gain` more bytes.
    func isDue(_ state: SegmentState, gain: Int) -> Bool {
        let isBeingOverwritten =
            state.deadBytes * 4 > state.tail && settledTicks < Self.minSettledTicks
        guard state.holdsFullRecords, gain > 0, !isBeingOverwritten else { return false }
        let isIdle = idleTicks >= Self.minIdleTicks
        guard state.isOpen else { return isIdle }
        return isIdle && gain >= Self.minOpenSegmentGain
            || stableTicks >= Self.minIdleTicks
                && gain >= max(Self.minGrowingSegmentGain, (state.tail - gain) / 4)
    }
}
