package import GrepvineDistCore

/// The range of write times in each 64 KiB of a segment, which lets a search by time skip the rest
/// (docs/design/grep.md). A range only grows, so it may still cover records that have died.
package struct ZoneMap: Sendable {
    /// The values that start in one part of a segment.
    package struct Zone: Sendable {
        private var first = UInt32.max
        private var last = UInt32.min
        package private(set) var oldest = HybridTimestamp(rawValue: .max)
        package private(set) var newest = HybridTimestamp(rawValue: .min)
        /// The offset of the first record of any kind, and the highest timestamp of those records.
        /// A flush uses them to find the records that it must keep.
        private(set) var firstRecord = UInt32.max
        private(set) var latest = HybridTimestamp(rawValue: .min)

        /// Whether the zone has no value. It may have tombstones.
        package var isEmpty: Bool { first > last }
        /// The offsets at which the values start. A record starts at the lower bound.
        package var offsets: Range<Int> { isEmpty ? 0..<0 : Int(first)..<Int(last) + 1 }

        /// A chunk has the time of its collection's root, which can be any time.
        @inline(__always)
        fileprivate mutating func insert(_ record: RecordView, at offset: UInt32) {
            firstRecord = min(firstRecord, offset)
            latest = max(latest, record.clock)
            guard !record.isTombstone else { return }
            first = min(first, offset)
            last = max(last, offset)
            let isChunk = record.contentType == .chunk
            oldest = isChunk ? HybridTimestamp(rawValue: .min) : min(oldest, record.clock)
            newest = isChunk ? HybridTimestamp(rawValue: .max) : max(newest, record.clock)
        }
    }

    package private(set) var zones: [Zone] = []
    /// The union of all zones.
    package private(set) var whole = Zone()

    package static let zoneShift = 16

    @inline(__always)
    mutating func insert(_ record: RecordView, at offset: Int) {
        while zones.count <= offset >> Self.zoneShift { zones.append(Zone()) }
        zones[offset >> Self.zoneShift].insert(record, at: UInt32(offset))
        whole.insert(record, at: UInt32(offset))
    }
}
