package import GrepvineDistCore

/// A point in the history of a store. The holders have answered a request that was sent after it.
package struct DemotionMark {
    /// The number of segments that the store had sealed.
    let seals: UInt64
    /// The node's clock, which excludes the records that have since been overwritten in place.
    let clock: HybridTimestamp

    static let start = DemotionMark(seals: 0, clock: HybridTimestamp(rawValue: 0))

    package init(seals: UInt64, clock: HybridTimestamp) {
        self.seals = seals
        self.clock = clock
    }
}

/// The state of the scan that replaces values by witnesses. It passes once over each sealed
/// segment up to `mark`, oldest first, and runs only while the store needs room.
struct DemotionScan {
    /// The partitions whose values another owner holds.
    private(set) var partitions = PartitionSet()
    /// Whether `partitions` has any.
    private(set) var isEnabled = false
    private(set) var mark = DemotionMark.start
    /// The segment being scanned; number 0 for none. The serial detects reuse of the number.
    private var current: (number: Int, serial: UInt64) = (0, 0)
    /// The store's next serial number when no segment was due. A new segment resumes the search.
    private var exhaustedAt: UInt64 = 0

    /// Replaces the partitions and the mark. Returns whether any partition is new, so that all
    /// segments are due again.
    mutating func enable(in new: PartitionSet, upTo newMark: DemotionMark) -> Bool {
        var added = new
        added.subtract(partitions)
        partitions = new
        isEnabled = !new.isEmpty
        mark = newMark
        exhaustedAt = 0
        return !added.isEmpty
    }

    mutating func restrict(to allowed: PartitionSet) {
        partitions.formIntersection(allowed)
        isEnabled = !partitions.isEmpty
    }

    /// Returns the number of the segment with which to continue; nil if all have been scanned.
    mutating func nextSegment(in segments: borrowing SegmentTable) -> Int? {
        guard exhaustedAt != segments.nextSerial else { return nil }
        let number = segments.number(current.number, ifSerialIs: current.serial)
        if segments.states[number].awaitsDemotion { return number }
        let states = segments.states
        let seals = mark.seals
        let due = states.indices.lazy.filter {
            !states[$0].isOpen && states[$0].awaitsDemotion && states[$0].sealNumber <= seals
        }
        let oldest = due.min { states[$0].queuePosition < states[$1].queuePosition }
        current = (oldest ?? 0, states[oldest ?? 0].serial)
        if oldest == nil { exhaustedAt = segments.nextSerial }
        return oldest
    }
}
