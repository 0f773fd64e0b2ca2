import CPOSIX

/// The serialised search index of one segment, in checksummed parts (docs/internals/storage.md).
/// It is immutable and is shared with the segment's snapshots. The parts are opaque here; the
/// search module defines their contents.
package final class SerializedSearchIndex: Sendable {
    private let memory: MemorySegment
    private let size: Int
    private let isInFile: Bool
    private let table: [Part]
    /// The number of bytes that the index covers, from the start of the segment.
    package let covered: Int

    /// The location and CRC32C of one of the opaque byte arrays that make up a serialised search
    /// index.
    private struct Part {
        let range: Range<Int>
        let checksum: UInt32
    }

    /// The constants of the serialised format; sizes are in bytes.
    private enum Layout {
        static let magic: UInt32 = 0x4958_5647
        static let version: UInt16 = 2
        static let header = 16
        static let part = 16
    }

    /// Creates an index by concatenating `parts`, the opaque byte arrays that the search module
    /// built; nil if memory cannot be allocated.
    ///
    /// - Parameter directory: The directory for a backing file, or nil to keep the index in memory.
    package init?(parts: [[UInt8]], covered: Int, in directory: String? = nil) {
        var ranges: [Range<Int>] = []
        var end = Layout.header + parts.count * Layout.part
        for part in parts {
            let start = (end + 7) & ~7
            end = start + part.count
            ranges.append(start..<end)
        }
        precondition(
            end < 1 << 32 && covered < 1 << 32,
            "search index or its segment exceeds the 4 GiB limit: index is \(end) bytes")
        let file = directory.flatMap { MemorySegment(bytes: end, in: $0) }
        guard let memory = file ?? MemorySegment(bytes: end) else { return nil }
        isInFile = file != nil
        let start = memory.base
        func store(_ value: some FixedWidthInteger & BitwiseCopyable, _ offset: Int) {
            start.storeBytes(of: value.littleEndian, toByteOffset: offset, as: type(of: value))
        }
        store(Layout.magic, 0)
        store(Layout.version, 4)
        store(UInt16(parts.count), 6)
        store(UInt32(covered), 8)
        var table: [Part] = []
        for (number, part) in parts.enumerated() {
            let range = ranges[number]
            part.withUnsafeBytes {
                guard let source = $0.baseAddress else { return }
                (start + range.lowerBound).copyMemory(from: source, byteCount: $0.count)
            }
            let checksum = grepvine_crc32c(0, start + range.lowerBound, range.count)
            let row = Layout.header + number * Layout.part
            store(UInt32(range.lowerBound), row)
            store(UInt32(range.count), row + 4)
            store(checksum, row + 8)
            table.append(Part(range: range, checksum: checksum))
        }
        (self.memory, self.table, self.covered, size) = (memory, table, covered, end)
    }

    /// Creates an index by copying its untrusted serialised form; nil unless each section of
    /// `bytes` is in bounds and passes its checksum.
    package init?(copying bytes: UnsafeRawBufferPointer) {
        func number(_ offset: Int) -> UInt32 {
            UInt32(littleEndian: bytes.loadUnaligned(fromByteOffset: offset, as: UInt32.self))
        }
        guard bytes.count >= Layout.header, number(0) == Layout.magic,
            number(4) & 0xffff == UInt32(Layout.version)
        else { return nil }
        let count = Int(number(4) >> 16)
        var end = Layout.header + count * Layout.part
        guard end <= bytes.count, let source = bytes.baseAddress else { return nil }
        var table: [Part] = []
        for part in 0..<count {
            let row = Layout.header + part * Layout.part
            let start = Int(number(row))
            guard start >= end, start + Int(number(row + 4)) <= bytes.count else { return nil }
            end = start + Int(number(row + 4))
            let checksum = grepvine_crc32c(0, source + start, end - start)
            guard checksum == number(row + 8) else { return nil }
            table.append(Part(range: start..<end, checksum: checksum))
        }
        guard end == bytes.count, let memory = MemorySegment(bytes: end) else { return nil }
        memory.base.copyMemory(from: source, byteCount: end)
        (self.memory, self.table, size) = (memory, table, end)
        covered = Int(number(8))
        isInFile = false
    }

    /// The serialised index. Valid while the index is retained.
    package var bytes: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: memory.base, count: size)
    }

    package var partCount: Int { table.count }

    package func part(_ number: Int) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(rebasing: bytes[table[number].range])
    }

    func dropPages() { if isInFile { memory.dropPages() } }

    /// The memory used by the index in bytes; 0 if it is file-backed and can be paged out.
    package var footprint: Int { isInFile ? 0 : memory.footprint }
}
