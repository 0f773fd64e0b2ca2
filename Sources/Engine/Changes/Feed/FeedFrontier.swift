import GrepvineDistCore

/// For each partition, the time before which a reader has received every change (rule F4).
///
/// A *witness* of a partition is a journal that has recorded the partition without interruption
/// since the frontier. A journal that continues another, as after a move, becomes a witness when
/// the other has been read to its end. A partition that has no witness has a gap.
struct FeedFrontier {
    /// The reader's knowledge of one journal.
    struct Journal {
        /// The time since which the reader has missed no entry.
        var since: WallTime
        var coverage: JournalCoverage
        /// The time before which the reader has read every entry.
        var readThrough: WallTime
        /// The latest such time at which the node lacked no acknowledged write, as far as it knew.
        var syncedThrough: WallTime?
        /// Whether the node answers, so that the rest of its journal can be read.
        var isReadable = true
    }

    /// The part of a journal that concerns one partition.
    private struct Span {
        var start: WallTime
        /// The earliest start that the span can have, which is that of the journal.
        let since: WallTime
        let end, readThrough: WallTime
        let syncedThrough: WallTime?
        let isReadable: Bool
    }

    /// The time within which an owner notices that it is cut off and may be missing writes.
    static let settleTime = Duration.seconds(1)
    private static let never = WallTime(milliseconds: .max)

    private var times: [WallTime]

    init(at time: WallTime) { times = Array(repeating: time, count: Partition.count) }

    var earliest: WallTime { times.reduce(Self.never, min) }

    /// Advances the frontiers by what has been read.
    ///
    /// An acknowledged write may be missing on a single witness, which could lose its journal
    /// before it is repaired. A frontier therefore passes a time only when enough witnesses have
    /// been read to include a member of every quorum, or one that was in sync `settleTime` later.
    ///
    /// - Parameter intersection: The number of owners that include a member of every quorum.
    /// - Returns: The partitions that have no readable witness, each with the earliest time from
    ///   which it would have one; nil if no readable journal records it now.
    mutating func advance(by journals: [Journal], intersection: (Partition) -> Int)
        -> [(partition: Partition, restart: WallTime?)]
    {
        var (spans, unwitnessed): ([Span], [(partition: Partition, restart: WallTime?)]) = ([], [])
        // The inputs of the previous partition, if it has a witness. Most partitions share them.
        var previous: (time: WallTime, needed: Int)?
        for partition in Partition.all {
            let index = Int(partition.number)
            let inputs = (times[index], intersection(partition))
            if let previous, previous == inputs,
                journals.indices.allSatisfy({
                    journals[$0].coverage.intervals[index]
                        == journals[$0].coverage.intervals[index - 1]
                })
            {
                times[index] = times[index - 1]
                continue
            }
            spans.removeAll(keepingCapacity: true)
            for index in journals.indices {
                if let span = Self.span(of: partition, in: journals[index]) { spans.append(span) }
            }
            Self.joinMoves(&spans)
            times[index] = Self.advanced(inputs.0, by: spans, inputs.1)
            previous = Self.reach(from: times[index], over: spans) < Self.never ? nil : inputs
            guard previous == nil else { continue }
            let current = spans.filter { $0.isReadable && $0.end == Self.never }
            unwitnessed.append((partition, current.map(\.start).min()))
        }
        return unwitnessed
    }

    /// Moves the frontiers over a gap that the reader is notified of. All of them move, because a
    /// cursor keeps only the earliest, and would otherwise lead to the same gap again.
    mutating func skip(to time: WallTime) {
        for index in times.indices { times[index] = max(times[index], time) }
    }

    private static func span(of partition: Partition, in journal: borrowing Journal) -> Span? {
        guard let interval = journal.coverage[partition] else { return nil }
        // A bulk copy must not seem to have ended earlier than it did by another node's clock.
        let filled = JournalCoverage.time(ofFloor: interval.floor)
        let start = filled > journal.since ? filled + ClusterTime.tolerance : journal.since
        let end = interval.end ?? never
        return Span(
            start: start, since: journal.since, end: end,
            readThrough: min(journal.readThrough, end), syncedThrough: journal.syncedThrough,
            isReadable: journal.isReadable)
    }

    /// Closes the apparent holes that clock skew causes between the spans of a move. The new
    /// owner has always finished its copy before the old one gives up the partition.
    private static func joinMoves(_ spans: inout [Span]) {
        for old in spans.indices where spans[old].end < never {
            let end = spans[old].end
            for new in spans.indices
            where spans[new].since <= end && spans[new].start <= end + VersionClock.tolerance {
                spans[new].start = min(spans[new].start, end)
            }
        }
    }

    private static func advanced(_ frontier: WallTime, by spans: [Span], _ needed: Int) -> WallTime
    {
        var frontier = frontier
        while true {
            var next = frontier
            for span in spans where span.start <= frontier && span.readThrough > next {
                let count = spans.count {
                    $0.start <= frontier && $0.readThrough >= span.readThrough
                }
                if count >= needed {
                    next = span.readThrough
                } else if let synced = span.syncedThrough {
                    next = max(next, min(span.readThrough, synced + (.zero - settleTime)))
                }
            }
            guard next > frontier else { return frontier }
            frontier = next
        }
    }

    /// Returns the time up to which a chain of journals has been read or can still be read.
    private static func reach(from frontier: WallTime, over spans: [Span]) -> WallTime {
        var reach = frontier
        while true {
            let next = spans.reduce(reach) { next, span in
                span.start <= reach
                    ? max(next, span.isReadable ? span.end : span.readThrough) : next
            }
            guard next > reach, next < never else { return next }
            reach = next
        }
    }
}
