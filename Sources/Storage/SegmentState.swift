import CLinux

/// What kind of records a segment takes.
enum RecordQueue: Int {
    /// As they come.
    case new
    /// Records that have survived a pass of eviction (E1).
    case kept
    /// Records whose heads would take as much room, so that evicting them gains nothing.
    case small
    /// Heads of records whose values are on the disk alone: they have no copy there.
    case heads
}

/// What the store knows of one segment.
struct SegmentState {
    /// Nil when the number is free.
    var segment: MemorySegment?
    /// The segment's capacity, cached here because appends read it.
    var capacity = 0
    /// Where the next record goes.
    var tail = 0
    /// Bytes of records that the index does not point at any more.
    var deadBytes = 0
    /// Where the bytes begin that have no copy yet, and whether the segment is among those that
    /// wait for one (`SegmentKeeper`).
    var kept = 0
    var isUnkept = false
    var isOpen = false
    var queue = RecordQueue.new
    /// The segment's bytes are on the disk alone; memory has the heads of its records.
    var isCold = false
    /// Which segment the eviction looks at first: the one of the lowest turn.
    var turn: UInt64 = 0
    /// No other segment of this store ever has it: numbers are used again.
    var serial: UInt64 = 0
    /// What searches use to pass over most of it; covers what was below the tail at some time.
    var searchIndex: SearchIndex?
    var indexing = IndexingState()
    /// One bit for each 32 bytes, set where a dead record starts; empty until the first one dies.
    /// An array, so that a snapshot shares it until it changes.
    var dead = DeadRecords()

    var isFree: Bool { segment == nil }
    /// The segment holds whole records, so a keeper, if there is one, has a copy.
    var hasCopy: Bool { segment != nil && queue != .heads }
    var isMostlyDead: Bool { deadBytes * 2 > tail }
}

/// Which records of a segment are dead, by where they start. A record is longer than 32 bytes, so
/// no two start in the same 32.
package struct DeadRecords: Equatable, Sendable {
    package private(set) var words: [UInt64] = []

    package init(words: [UInt64] = []) { self.words = words }

    var bytes: Int { words.count * 8 }

    package var count: Int { words.reduce(0) { $0 + $1.nonzeroBitCount } }

    func contains(_ offset: Int) -> Bool {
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

    /// Returns by how many bytes the set grew.
    mutating func insert(_ offset: Int, capacity: Int) -> Int {
        let grown = words.isEmpty ? (capacity >> 11) + 1 : 0
        if grown > 0 { words = Array(repeating: 0, count: grown) }
        words[offset >> 11] |= 1 << UInt64(offset >> 5 & 63)
        return grown * 8
    }
}
