import GrepvineStorage

/// The matches of one part of a segment in the query's order, which are found on demand.
struct MatchRun {
    /// The position of the run's segment in the snapshot.
    let segment: Int
    var indexScan: IndexScan?
    var logScan: LogScan?
    var matches: [MatchedDocument] = []
    /// The number of `matches` that have been taken.
    var next = 0

    /// Whether the scan will find no further matches.
    var isFinished: Bool { indexScan?.isFinished != false && logScan?.isFinished != false }

    /// Whether the matches stay in order if the scan continues, even if it is then interrupted.
    func canReadAhead(in segment: borrowing SegmentSnapshot) -> Bool {
        indexScan != nil && !segment.isCold
    }

    /// Scans until the run is finished or has a match, or `wanted` matches if it can read ahead.
    /// Returns false if it was interrupted.
    mutating func advance(
        in segment: borrowing SegmentSnapshot, wanted: Int = 1, _ scanner: inout DocumentScanner,
        _ poll: () -> Bool
    ) -> Bool {
        if next > 0, indexScan == nil { matches = [] } else { matches.removeFirst(next) }
        next = 0
        if let isDone = logScan?.advance(&matches, in: segment, &scanner, poll) { return isDone }
        // An index lists keys, so an order by time needs all of its candidates.
        let wanted = scanner.order.isByTime ? .max : canReadAhead(in: segment) ? wanted : 1
        repeat {
            if indexScan?.advance(&matches, in: segment, &scanner, poll) == false { return false }
        } while matches.count < wanted && !isFinished
        if scanner.order.isByTime { scanner.order.sort(&matches, poll) }
        return true
    }
}
