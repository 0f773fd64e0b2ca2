import CLinux

extension SegmentSnapshot {
    /// How many records ahead a walk prefetches, assuming that they have the current one's size.
    private static let prefetchDistance = 8

    /// Reads the headers of at most `count` records from `offset`, and passes the live records with
    /// one of the prefixes to `body`. Advances `offset` and returns the number of headers read.
    package func walk(
        from offset: inout Int, count: Int, selecting prefixes: KeyPrefixes,
        _ body: (RecordView) -> Void
    ) -> Int {
        precondition(!isCold, "segment \(serial) is on disk, where its headers may be corrupt")
        guard let base = bytes.baseAddress else { return 0 }
        var visited = 0
        while offset < tail, visited < count {
            let record = RecordView(start: base + offset)
            let size = record.size
            let ahead = base + min(offset + size * Self.prefetchDistance, tail)
            grepvine_prefetch(ahead)
            grepvine_prefetch(ahead + 48)
            if prefixes.matches(record.key), !isDead(at: offset) { body(record) }
            offset += size
            visited += 1
        }
        return visited
    }
}

extension SerializedSearchIndex {
    /// The number of pages that `isResident` looks up in the page cache; 0 for an index in memory.
    package var filePages: Int { footprint == 0 ? bytes.count / 4096 + 1 : 0 }

    /// Whether the index is in memory or in the page cache, so that reading it does not block.
    package var isResident: Bool {
        filePages == 0 || grepvine_is_resident(bytes.baseAddress, bytes.count) != 0
    }
}
