/// The serialised search index of one segment, in 8-byte aligned parts
/// (docs/internals/file-formats.md). It is immutable and is shared with the segment's snapshots.
/// The parts are opaque here; the search module defines their contents.
package final class SerializedSearchIndex: Sendable {
    private let memory: MemorySegment
    private let isInFile: Bool
    private let ranges: [Range<Int>]
    /// The number of bytes that the index covers, from the start of the segment.
    package let covered: Int

    /// Creates an index by concatenating `parts`, the opaque byte arrays that the search module
    /// built; nil if memory cannot be allocated.
    ///
    /// - Parameter directory: The directory for a backing file, or nil to keep the index in memory.
    package init?(parts: [[UInt8]], covered: Int, in directory: String? = nil) {
        var ranges: [Range<Int>] = []
        var end = 0
        for part in parts {
            let start = (end + 7) & ~7
            end = start + part.count
            ranges.append(start..<end)
        }
        precondition(
            end < 1 << 32 && covered < 1 << 32,
            "search index or its segment exceeds the 4 GiB limit: index is \(end) bytes")
        let file = directory.flatMap { MemorySegment(bytes: max(1, end), in: $0) }
        guard let memory = file ?? MemorySegment(bytes: max(1, end)) else { return nil }
        isInFile = file != nil
        for (part, range) in zip(parts, ranges) {
            (memory.base + range.lowerBound).copyMemory(from: part, byteCount: part.count)
        }
        self.memory = memory
        self.ranges = ranges
        self.covered = covered
    }

    /// All parts. Valid while the index is retained.
    var bytes: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: memory.base, count: ranges.last?.upperBound ?? 0)
    }

    package var partCount: Int { ranges.count }

    package func part(_ number: Int) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(rebasing: bytes[ranges[number]])
    }

    func dropPages() { if isInFile { memory.dropPages() } }

    /// The memory used by the index in bytes; 0 if it is file-backed and can be paged out.
    package var footprint: Int { isInFile ? 0 : memory.footprint }
}
