/// One segment as it was at one moment, for any thread to read without a lock.
///
/// The segment stays mapped as long as the snapshot is held. The snapshots of one moment hold each
/// key of the store exactly once, whatever the cleaner moves afterwards.
package struct SegmentSnapshot: Sendable {
    private let segment: MemorySegment
    /// Bytes of records, dead or not, from the start of the segment.
    package let tail: Int
    private let dead: DeadRecords
    /// Covers the segment from its start on; not always up to the tail.
    package let index: SearchIndex?
    /// No other segment of the store has it.
    package let serial: UInt64
    /// The segment's bytes are read from the disk, and may have been damaged there.
    package let isCold: Bool

    init(
        segment: MemorySegment, tail: Int, dead: DeadRecords, index: SearchIndex?,
        serial: UInt64, isCold: Bool
    ) {
        self.segment = segment
        self.tail = tail
        self.dead = dead
        self.index = index
        self.serial = serial
        self.isCold = isCold
    }

    /// Whether the same records are alive in both snapshots.
    package func holdsTheSame(as other: SegmentSnapshot) -> Bool {
        segment === other.segment && tail == other.tail && dead == other.dead
    }

    /// This snapshot without its index, for a search that must read everything.
    package var withoutIndex: SegmentSnapshot {
        SegmentSnapshot(
            segment: segment, tail: tail, dead: dead, index: nil, serial: serial, isCold: isCold)
    }

    /// Everything up to the tail: records with their headers. Valid as long as the snapshot is
    /// held.
    package var bytes: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: segment.base, count: tail)
    }

    /// The record at a place where one begins. Where the disk has damaged it so that nobody can
    /// tell where it ends, a delete that ends behind everything.
    package func record(at offset: Int) -> RecordView {
        precondition(offset >= 0 && offset < tail, "record at \(offset) of \(tail)")
        let record = RecordView(start: UnsafeRawPointer(segment.base + offset))
        guard !isCold || record.hasPlausibleHeader && record.size <= tail - offset else {
            return .endless
        }
        return record
    }

    /// The bytes of a record are those that were written: what is in memory is trusted.
    package func isTrusted(_ record: RecordView) -> Bool {
        !isCold || !record.isEndless && record.isSound
    }

    package func isDead(at offset: Int) -> Bool { dead.contains(offset) }

    /// Records from `offset` on, a value where an earlier call stopped, in the order of arrival.
    /// Stops after the one for which `body` answers false. Returns where to go on; `tail` is the
    /// end. Values have at least 64 readable bytes behind them.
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
}
