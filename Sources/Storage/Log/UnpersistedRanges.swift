/// The byte ranges of segments that have not been passed to the write-ahead log yet.
///
/// The ranges are in the order of their appends, so a process that is killed while it writes them
/// leaves no new record without the ones before it. For example, a collection's main record never
/// reaches the log before its chunks.
struct UnpersistedRanges {
    struct Entry {
        let number: Int
        let serial: UInt64
        /// Retained so that the bytes are written even if the segment is freed first.
        let segment: MemorySegment
        let start: Int
        /// Nil while the range extends to the segment's tail.
        var end: Int?
    }

    private(set) var entries: [Entry] = []

    /// Starts a range at the tail of a segment.
    mutating func begin(_ number: Int, _ state: SegmentState) {
        guard let segment = state.segment else { return }
        entries.append(
            Entry(number: number, serial: state.serial, segment: segment, start: state.tail))
    }

    /// Adds the content of a file that has no segment number.
    mutating func add(_ content: MemorySegment, serial: UInt64, length: Int) {
        entries.append(Entry(number: 0, serial: serial, segment: content, start: 0, end: length))
    }

    /// Ends the range of a segment that is being freed.
    mutating func end(_ number: Int, at tail: Int) {
        guard let last = entries.lastIndex(where: { $0.number == number }) else { return }
        entries[last].end = tail
    }

    /// Starts new ranges in the open segments, so that their next records follow all ranges so far.
    mutating func splitOpenSegments(_ states: [SegmentState]) {
        for position in entries.indices where entries[position].end == nil {
            let number = entries[position].number
            guard states[number].isOpen else { continue }
            entries[position].end = states[number].tail
            begin(number, states[number])
        }
    }

    /// Drops the ranges of segments whose files are about to be deleted.
    mutating func remove(serials: [UInt64]) { entries.removeAll { serials.contains($0.serial) } }

    mutating func removeAll() { entries.removeAll(keepingCapacity: true) }
}
