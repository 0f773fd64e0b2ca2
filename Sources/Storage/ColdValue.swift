import CLinux

/// The bytes of a record that is on the disk alone, for another thread to wait for.
package struct ColdValue: Sendable {
    // Held, so that the bytes stay mapped.
    private let segment: MemorySegment
    private let range: Range<Int>

    init(segment: MemorySegment, range: Range<Int>) {
        self.segment = segment
        self.range = range
    }

    /// The system has them in memory, so that reading waits for no disk.
    package var isThere: Bool {
        grepvine_is_resident(segment.base + range.lowerBound, range.count) != 0
    }

    /// Lets the disk begin, and returns at once.
    package func fetch() { grepvine_prefetch_pages(segment.base + range.lowerBound, range.count) }

    /// Returns when the disk is done.
    package func wait() { grepvine_load_pages(segment.base + range.lowerBound, range.count) }
}

extension RecordStore {
    /// Some values are on the disk alone.
    package var hasColdValues: Bool { segments.cold.bytes > 0 }

    /// What readers of these keys would have to wait for.
    package func absentValues(
        of keys: some Sequence<Prefetch>
    ) -> [ColdValue] {
        var values: [ColdValue] = []
        for key in keys where key.use == .value {
            index.forEachCandidate(for: key.hash) { candidate in
                let record = segments.bases.record(candidate)
                guard record.isHead else { return }
                let address = record.coldAddress
                guard let segment = segments.states[address.segment].segment else { return }
                let value = ColdValue(
                    segment: segment, range: address.offset..<address.offset + record.size)
                if !value.isThere { values.append(value) }
            }
        }
        return values
    }

    /// The process lets go of the pages of files that it has looked at; the system keeps them while
    /// it has room.
    package func letColdPagesGo() {
        for state in segments.states {
            if state.isCold { state.segment?.letPagesGo() }
            state.searchIndex?.letPagesGo()
        }
    }
}
