import CLinux

/// The on-disk byte range of a spilled record, which another thread can load into the page cache.
package struct ColdValueLocation: Sendable {
    // Retained so that the bytes stay mapped.
    let segment: MemorySegment
    let range: Range<Int>

    /// Whether the bytes are in the page cache, so that reading them does not block on the disk.
    package var isResident: Bool {
        grepvine_is_resident(segment.base + range.lowerBound, range.count) != 0
    }

    /// Starts reading the bytes from disk and returns immediately.
    package func fetch() { grepvine_prefetch_pages(segment.base + range.lowerBound, range.count) }

    /// Blocks until the bytes have been read from disk.
    package func wait() { grepvine_load_pages(segment.base + range.lowerBound, range.count) }
}

extension RecordStore {
    /// Whether any values have been spilled to disk.
    package var hasColdValues: Bool { table.hasColdValues }

    /// Returns the cold values of these keys that are not in the page cache, so that reading them
    /// would block.
    package func nonResidentValues(of keys: some Sequence<Prefetch>) -> [ColdValueLocation] {
        var values: [ColdValueLocation] = []
        for key in keys where key.use == .value {
            table.index.forEachCandidate(for: key.hash) { candidate in
                let record = table.segments.bases.record(candidate)
                guard record.isStub else { return }
                let address = record.coldAddress
                guard let segment = table.segments.states[address.segment].segment else { return }
                let value = ColdValueLocation(
                    segment: segment, range: address.offset..<address.offset + record.size)
                if !value.isResident { values.append(value) }
            }
        }
        return values
    }

    /// Drops the process's resident pages of cold segments and file-backed search indexes. The
    /// kernel keeps them in its page cache while memory allows.
    package func dropColdPages() { diskTier.dropPages(of: table.segments) }
}
