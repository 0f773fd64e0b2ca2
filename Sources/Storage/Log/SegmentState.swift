import CLinux

/// The class of records that a segment holds. Each class has its own open segment; `new` and `main`
/// are the two S3-FIFO eviction queues.
enum SegmentCategory: Int {
    /// Newly written records.
    case new
    /// Compressed copies of new records. Eviction treats them as new.
    case compressed
    /// Records that have survived an eviction scan (rule E1).
    case main
    /// Records that stay in memory because spilling them to disk saves nothing: tombstones, and
    /// records no larger than the stub that would replace them.
    case unspillable
    /// Stubs of records that were spilled to disk. These segments are not written to the log.
    case stubs
}

/// The store's bookkeeping for one segment.
struct SegmentState {
    /// The segment's memory; nil if this segment number is unused.
    var segment: MemorySegment?
    /// The segment's capacity, cached here because appends read it.
    var capacity = 0
    /// The offset at which the next record is appended.
    var tail = 0
    /// The total size of the records that the index no longer points at.
    var deadBytes = 0
    /// Whether some bytes have not been passed to the write-ahead log (`WriteAheadLogStorage`) yet.
    var hasUnpersistedBytes = false
    var isOpen = false
    var queue = SegmentCategory.new
    /// Whether the segment has been spilled to disk, leaving only stubs of its records in memory.
    var isCold = false
    /// The segment's position in its eviction queue; the lowest is scanned first.
    var queuePosition: UInt64 = 0
    /// An id that is unique within the store, unlike segment numbers, which are reused.
    var serial: UInt64 = 0
    /// The index that lets searches skip most of the segment. It covers the records below the tail
    /// at build time.
    var searchIndex: SerializedSearchIndex?
    /// The bytes of the live records that `searchIndex` covers.
    var indexedBytes = 0
    var indexing = SegmentIndexingActivity()
    var compression = CompressionProgress()
    /// Marks the dead records. The bitmap is empty until a record dies, and snapshots share it
    /// copy-on-write.
    var dead = DeadRecordBitmap()
    var zoneMap = ZoneMap()

    var isFree: Bool { segment == nil }
    /// Whether the segment holds full records rather than the in-memory stubs of spilled ones. Only
    /// such segments are written to the write-ahead log.
    var holdsFullRecords: Bool { segment != nil && queue != .stubs }
    var liveBytes: Int { tail - deadBytes }
    /// Whether the segment is in S3-FIFO's small queue.
    var isInSmallQueue: Bool { queue == .new || queue == .compressed }
    /// The queue for a compressed copy of one of the segment's records.
    var queueForSmallerRecords: SegmentCategory { queue == .main ? .main : .compressed }
    var isMostlyDead: Bool { deadBytes * 2 > tail }
    var deadShare: Double { Double(deadBytes) / Double(max(1, tail)) }

    /// Returns nil unless the segment holds full records.
    func snapshot(_ dictionaries: [ValueDictionary]) -> SegmentSnapshot? {
        guard let segment, queue != .stubs else { return nil }
        return SegmentSnapshot(
            segment: segment, tail: tail, dead: dead, index: searchIndex, serial: serial,
            isCold: isCold, dictionaries: dictionaries, zoneMap: zoneMap)
    }
}

/// A bitmap of a segment's dead records, with one bit per 32 bytes of start offset. Records are
/// longer than 32 bytes, so no two share a bit.
package struct DeadRecordBitmap: Equatable, Sendable {
    package private(set) var words: [UInt64] = []

    package init(words: [UInt64] = []) { self.words = words }

    /// Creates a bitmap in which all records below `tail` are dead, except those at `live`.
    init(below tail: Int, except live: [Int], capacity: Int) {
        let bits = tail >> 5
        words = Array(repeating: .max, count: bits >> 6)
        words.append(1 << UInt64(bits & 63) - 1)
        words += repeatElement(0, count: (capacity >> 11) + 1 - words.count)
        for offset in live { words[offset >> 11] &= ~(1 << UInt64(offset >> 5 & 63)) }
    }

    var bytes: Int { words.count * 8 }

    package var count: Int { words.reduce(0) { $0 + $1.nonzeroBitCount } }

    package func contains(_ offset: Int) -> Bool {
        let bit = offset >> 5
        return bit >> 6 < words.count && words[bit >> 6] >> UInt64(bit & 63) & 1 == 1
    }

    @inline(__always)
    func prefetch(_ offset: Int) {
        words.withUnsafeBufferPointer { words in
            guard offset >> 11 < words.count, let base = words.baseAddress else { return }
            grepvine_prefetch(base + (offset >> 11))
        }
    }

    /// Marks the record at `offset` as dead and returns the number of bytes by which the bitmap
    /// grew.
    package mutating func insert(_ offset: Int, capacity: Int) -> Int {
        let grown = words.isEmpty ? (capacity >> 11) + 1 : 0
        if grown > 0 { words = Array(repeating: 0, count: grown) }
        words[offset >> 11] |= 1 << UInt64(offset >> 5 & 63)
        return grown * 8
    }
}
