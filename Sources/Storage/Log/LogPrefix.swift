/// The part of a log that precedes its first lost record.
///
/// Unsynced pages reach the disk in any order. The prefix is a state that the store has really been
/// in: it has no part of a write batch, and no write without all earlier ones. It leaves out the
/// unsynced copies of moved records, whose originals stay in the log until the next checkpoint.
package struct LogPrefix {
    /// The latest position that is known to be synced. Damage before it does not end the prefix.
    private let synced: LogPosition
    /// The bytes in the prefix of each file that was open or new at `synced`.
    private var lengths: [UInt64: Int] = [:]

    /// - Parameter checkpoint: Where the log ended at the last checkpoint.
    package init(of segments: [PersistedSegment], after checkpoint: LogPosition) {
        var synced = checkpoint
        var successors: [LogPosition.Extent: UInt64] = [:]
        for segment in segments.sorted(by: { $0.serial > $1.serial }) {
            // The markers of earlier boots may name serial numbers that are in use again.
            guard
                segment.serial >= checkpoint.nextSerial || segment.serial == checkpoint.head.serial
            else { continue }
            for (_, marker) in segment.markers {
                if case .follows(let previous) = marker { successors[previous] = segment.serial }
                if case .synced(let later) = marker, synced.precedes(later) { synced = later }
            }
        }
        self.synced = synced
        for open in synced.openFiles {
            lengths[open.serial] = open.length
        }
        let files = Dictionary(segments.map { ($0.serial, $0) }) { first, _ in first }
        var end = extend(synced.head, in: files)
        while let next = successors.removeValue(forKey: end) {
            end = extend(LogPosition.Extent(serial: next), in: files)
        }
    }

    /// Extends the prefix as far as possible within one file for new records, and returns its end.
    private mutating func extend(
        _ start: LogPosition.Extent, in files: [UInt64: PersistedSegment]
    ) -> LogPosition.Extent {
        guard let file = files[start.serial] else { return start }
        var end = file.firstGap(from: start.length)
        for case (let offset, .includes(let large)) in file.markers
        where offset >= start.length && offset < end {
            if files[large.serial]?.firstGap(from: 0) == large.length {
                lengths[large.serial] = large.length
            } else {
                end = offset
            }
        }
        lengths[start.serial] = end
        return LogPosition.Extent(serial: start.serial, length: end)
    }

    /// Adds the records of a file that are not in the prefix to its dead records.
    package func addingRest(of segment: PersistedSegment, to dead: DeadRecordBitmap)
        -> DeadRecordBitmap
    {
        let length = lengths[segment.serial] ?? (segment.serial < synced.nextSerial ? .max : 0)
        guard length < segment.tail else { return dead }
        return segment.adding([length..<segment.tail], to: dead)
    }
}

extension PersistedSegment {
    /// Returns the first offset from `start` on at which a record or a part of a batch is missing.
    fileprivate func firstGap(from start: Int) -> Int {
        let gaps = (holes + incompleteBatches).filter { $0.upperBound > start }
        return max(start, gaps.reduce(tail) { min($0, $1.lowerBound) })
    }
}
