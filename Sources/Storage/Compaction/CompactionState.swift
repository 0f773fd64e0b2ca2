import GrepvineDistCore

/// The state of log compaction, which copies the live records out of one sealed segment at a time.
struct CompactionState {
    /// The number of the segment being compacted; 0 for none. `position` is the scan offset within
    /// it.
    private(set) var victim = 0
    private(set) var position = 0
    /// The offset up to which the on-disk segment being compacted is known to be in the page cache.
    private var readUpTo = 0
    private var debt = WorkDebt()
    /// The bytes written or removed in the last few seconds, as a sum that decays.
    private(set) var recentBytes = 0
    var copiedBytes: UInt64 = 0
    /// Whether all segments on disk are compacted, which returns their values to memory.
    var loadsColdSegments = false

    /// The bytes that compaction scans per byte written. A segment chosen for compaction is at
    /// least a quarter dead, so any ratio of four or more keeps up with writes.
    private static let scanRatio = 5
    /// The bytes that compaction scans per byte written near the memory limit, where the segments
    /// it chooses hold less dead data.
    static let urgentScanRatio = 24
    /// How many bytes of an on-disk segment compaction checks at once for being in the page cache.
    private static let readaheadBytes = 256 << 10

    mutating func begin(_ number: Int) {
        invariant(victim == 0, "the compaction of segment \(victim) ends before that of \(number)")
        victim = number
        position = 0
        readUpTo = 0
    }

    mutating func resume(at offset: Int) { position = offset }

    /// Ends the compaction of a segment, if it is the victim.
    mutating func end(_ number: Int) { if number == victim { victim = 0 } }

    mutating func reset() {
        victim = 0
        debt = WorkDebt()
    }

    mutating func tick() { recentBytes = recentBytes * 31 / 32 }

    /// Counts a record that was written or removed. Returns the bytes to scan now, if any.
    @inline(__always)
    mutating func charge(_ size: Int, hasWork: Bool, isUrgent: Bool) -> Int? {
        recentBytes += size
        guard hasWork else {
            debt = WorkDebt()
            return nil
        }
        return debt.add(size * (isUrgent ? Self.urgentScanRatio : Self.scanRatio))
    }

    /// Returns whether the next bytes of a victim on disk are in the page cache. If not, starts
    /// readahead so that compaction can resume later.
    mutating func isResident(_ state: SegmentState) -> Bool {
        guard position >= readUpTo, let segment = state.segment else { return true }
        let end = min(state.tail, position + Self.readaheadBytes)
        guard ColdValueLocation(segment: segment, range: position..<end).isResident else {
            let further = min(state.tail, position + 16 * Self.readaheadBytes)
            ColdValueLocation(segment: segment, range: position..<further).fetch()
            return false
        }
        readUpTo = end
        return true
    }
}
