/// A pass that replaces all segments and dictionaries, so that no byte of a deleted value remains
/// (docs/design/jobs.md). It chooses the segments, and compaction moves their records.
final class FullCompaction {
    /// The first serial number that the pass does not replace; 0 if no pass is running.
    private(set) var boundary: UInt64 = 0

    /// Starts a pass. Returns false if the log has no space for a new file.
    func begin(in table: inout RecordTable) -> Bool {
        let next = table.segments.nextSerial
        guard table.sealAllSegments() else { return false }
        boundary = next
        table.beginReplacingDictionaries()
        return true
    }

    /// Ends or abandons the pass. Returns the number of old dictionaries still in use.
    func end(in table: inout RecordTable) -> Int {
        boundary = 0
        return table.endReplacingDictionaries()
    }

    /// The live bytes that the pass has yet to move. Writes never add to them.
    func remainingBytes(in segments: borrowing SegmentTable) -> Int {
        let states = segments.states
        return oldSegments(among: states).reduce(0) { $0 + states[$1].liveBytes }
    }

    /// Returns the next segment to replace; nil if the pass is complete or must wait.
    func nextSegment(in table: borrowing RecordTable, under pressure: MemoryPressure) -> Int? {
        let states = table.segments.states
        // The order of the queues is kept, so that eviction still finds the oldest records first.
        let oldest = oldSegments(among: states).min {
            states[$0].queuePosition < states[$1].queuePosition
        }
        guard let next = oldest else { return nil }
        // A full log must first delete the files that are free already.
        if !table.segments.freed.isEmpty, table.segments.segmentLog?.isOutOfSpace == true {
            return nil
        }
        // Spilling must first make room for the records of a segment on disk.
        if states[next].isCold,
            table.usedBytes(under: pressure) - 2 * table.segments.maxSegmentSize > table.capacity
        {
            return nil
        }
        return next
    }

    private func oldSegments(among states: [SegmentState]) -> [Int] {
        states.indices.filter { !states[$0].isFree && states[$0].serial < boundary }
    }
}
