import GrepvineDistCore

/// The state of the scan that replaces values by witnesses. It passes once over each sealed
/// segment, oldest first, and runs only while the store needs room.
struct DemotionScan {
    /// The partitions whose values another owner holds.
    private(set) var partitions = PartitionSet()
    /// Whether `partitions` has any.
    private(set) var isEnabled = false
    /// The segment being scanned; number 0 for none. The serial detects reuse of the number.
    private var current: (number: Int, serial: UInt64) = (0, 0)
    /// The store's next serial number when no segment was due. A new segment resumes the search.
    private var exhaustedAt: UInt64 = 0

    /// Replaces the partitions. Returns whether any is new, so that all segments are due again.
    mutating func enable(in new: PartitionSet) -> Bool {
        var added = new
        added.subtract(partitions)
        (partitions, isEnabled) = (new, !new.isEmpty)
        if !added.isEmpty { exhaustedAt = 0 }
        return !added.isEmpty
    }

    /// Returns the number of the segment with which to continue; nil if all have been scanned.
    mutating func nextSegment(in segments: borrowing SegmentTable) -> Int? {
        guard exhaustedAt != segments.nextSerial else { return nil }
        let number = segments.number(current.number, ifSerialIs: current.serial)
        if segments.states[number].awaitsDemotion { return number }
        let states = segments.states
        let due = states.indices.lazy.filter { !states[$0].isOpen && states[$0].awaitsDemotion }
        let oldest = due.min { states[$0].queuePosition < states[$1].queuePosition }
        current = (oldest ?? 0, states[oldest ?? 0].serial)
        if oldest == nil { exhaustedAt = segments.nextSerial }
        return oldest
    }
}
