import CLinux

/// A point-in-time view of one segment that any thread can read without locking.
///
/// The segment stays mapped while the snapshot is retained. Snapshots taken together contain each
/// key of the store exactly once, regardless of later compaction.
package struct SegmentSnapshot: Sendable {
    let segment: MemorySegment
    /// The length of the record data in bytes, including dead records.
    package let tail: Int
    package let dead: DeadRecordBitmap
    /// The segment's search index, if any. It covers a prefix of the segment that may end before
    /// the tail.
    package let index: SerializedSearchIndex?
    /// The segment's serial number, unique within the store.
    package let serial: UInt64
    /// Whether the segment is read from disk, where it may have been corrupted.
    package let isCold: Bool
    /// The dictionaries of the entire store, for a `RecordDecompressor`.
    package let dictionaries: [ValueDictionary]
    package let zoneMap: ZoneMap
    /// Where the snapshot begins in its segment, if it shows only a part.
    var excerptOffset: Int?

    @inline(__always)
    private var base: UnsafeMutableRawPointer { segment.base + (excerptOffset ?? 0) }

    /// Returns whether both snapshots show the same segment with the same live records.
    package func hasSameRecords(as other: SegmentSnapshot) -> Bool {
        segment === other.segment && tail == other.tail && dead == other.dead
            && excerptOffset == other.excerptOffset
    }

    /// This snapshot without its index, for a search that must scan every record.
    package var withoutIndex: SegmentSnapshot {
        SegmentSnapshot(
            segment: segment, tail: tail, dead: dead, index: nil, serial: serial, isCold: isCold,
            dictionaries: dictionaries, zoneMap: zoneMap, excerptOffset: excerptOffset)
    }

    /// The encoded records up to the tail, including headers. Valid while the snapshot is retained.
    package var bytes: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: base, count: tail)
    }

    /// Returns the record that starts at `offset`. If disk corruption has made its length unknown,
    /// returns a sentinel tombstone that extends past the end of the segment.
    @inline(__always)
    package func record(at offset: Int) -> RecordView {
        precondition(
            offset >= 0 && offset < tail,
            "record offset \(offset) is outside the segment's \(tail) bytes")
        let record = RecordView(start: UnsafeRawPointer(base + offset))
        guard !isCold || record.hasPlausibleHeader && record.size <= tail - offset else {
            return .corruptSentinel
        }
        return record
    }

    /// Returns whether a record is intact. Records in memory are trusted; records read from disk
    /// must pass their checksum.
    package func isIntact(_ record: RecordView) -> Bool {
        !isCold || !record.isCorruptSentinel && record.hasValidChecksum
    }

    /// Starts loading `lines` cache lines from `offset`, which may be past the tail.
    @inline(__always)
    func prefetch(at offset: Int, lines: Int) {
        for line in 0..<lines { grepvine_prefetch(base + offset + line &* 64) }
    }

    /// Returns the segment's memo, or nil for an excerpt and if it cannot be mapped.
    package func makeMemo() -> RecordMemo? { excerptOffset == nil ? segment.makeMemo() : nil }

    package func isDead(at offset: Int) -> Bool { dead.contains(offset) }

    /// Visits the live records in append order from `offset`, which is 0 or the result of an
    /// earlier call, until `body` returns false. Returns the offset to resume at, which is at least
    /// `tail` at the end. Every value is followed by at least 64 readable bytes.
    @discardableResult
    package func forEachRecord(from offset: Int = 0, _ body: (RecordView) -> Bool) -> Int {
        withExtendedLifetime(segment) {
            var position = offset
            while position < tail {
                let record = record(at: position)
                let isDead = dead.contains(position)
                position += record.size
                if !isDead, !body(record) { break }
            }
            return position
        }
    }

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
    package var filePages: Int { footprint == 0 ? bytes.count / MemorySegment.pageSize + 1 : 0 }

    /// Whether the index is in memory or in the page cache, so that reading it does not block.
    package var isResident: Bool {
        filePages == 0 || grepvine_is_resident(bytes.baseAddress, bytes.count) != 0
    }
}

extension SegmentSnapshot {
    /// Creates the snapshot of one record in a cold segment, without reading its file.
    init(
        recordOf stub: RecordView, in segment: MemorySegment, serial: UInt64,
        _ dictionaries: [ValueDictionary]
    ) {
        var zoneMap = ZoneMap()
        zoneMap.insert(stub, at: 0)
        self.init(
            segment: segment, tail: stub.size, dead: DeadRecordBitmap(), index: nil, serial: serial,
            isCold: true, dictionaries: dictionaries, zoneMap: zoneMap,
            excerptOffset: stub.coldAddress.offset)
    }

    /// Creates the snapshot of a new segment that is not part of the store; nil if it cannot be
    /// mapped. The records have `size` bytes together.
    init?(copying records: [RecordView], size: Int, _ dictionaries: [ValueDictionary]) {
        guard let copy = MemorySegment(bytes: size + MemorySegment.padding, usesHugePages: false)
        else { return nil }
        var zoneMap = ZoneMap()
        var tail = 0
        for record in records {
            (copy.base + tail).copyMemory(from: record.start, byteCount: record.size)
            zoneMap.insert(record, at: tail)
            tail += record.size
        }
        self.init(
            segment: copy, tail: tail, dead: DeadRecordBitmap(), index: nil, serial: .max,
            isCold: false, dictionaries: dictionaries, zoneMap: zoneMap)
    }
}
