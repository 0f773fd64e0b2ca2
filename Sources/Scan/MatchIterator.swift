import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// Produces the matching documents of a snapshot in key order, by merging one sorted run for each
/// `IndexScan` and `LogScan`. A run is scanned only as far as its next match is needed.
struct MatchIterator {
    enum Step {
        case match(MatchedDocument)
        /// The scan was interrupted, and the next call continues it.
        case interrupted
        case end
    }

    private struct Run {
        /// The position of the run's segment in the snapshot.
        let segment: Int
        var indexScan: IndexScan?
        var logScan: LogScan?
        var matches: [MatchedDocument] = []
        var next = 0

        /// Whether the scan will find no further matches.
        var isFinished: Bool { indexScan?.isFinished != false && logScan?.isFinished != false }

        /// Replaces the matches that were taken with the next ones. Returns false if interrupted.
        mutating func advance(
            in segment: borrowing SegmentSnapshot, _ scanner: inout DocumentScanner,
            _ poll: () -> Bool
        ) -> Bool {
            if next > 0 {
                matches.removeAll(keepingCapacity: indexScan != nil)
                next = 0
            }
            return indexScan?.advance(&matches, in: segment, &scanner, poll) != false
                && logScan?.advance(&matches, in: segment, &scanner, poll) != false
        }
    }

    private let plan: TrigramPlan?
    /// Whether the indexes and the query's limit are ignored. The index and the boundaries of
    /// segments depend on the values of all users, so whether a byte budget suffices would
    /// otherwise tell one user about the values of another.
    private let scansInLogOrder: Bool
    private var runs: [Run] = []
    /// The number of segments for which runs have been created.
    private var segmentCount = 0
    /// The runs that must be scanned before the lowest key is known, the next one last.
    private var pending: [Int] = []
    /// A binary min-heap of the other runs that have matches left, by the key of the next one.
    private var heap: [(record: RecordView, run: Int)] = []
    private var lastRecord: UnsafeRawPointer?

    init(_ task: SearchTask) throws(PatternError) {
        // Without a matching line, a chunked collection's root must be a candidate, although only
        // its chunks have the strings of a JSON path.
        plan =
            task.query.requiresMatchingLine || !task.hasCollections
            ? try TrigramPlan(task.query) : nil
        scansInLogOrder = task.query.scope != nil && task.maxBytes != nil
    }

    /// Returns the next match. `poll` is called at intervals and returns true to interrupt. Once
    /// the byte budget is exhausted, only the matches that were already found follow.
    @inline(__always)
    mutating func next(_ scanner: inout DocumentScanner, _ poll: () -> Bool) -> Step {
        while true {
            if !pending.isEmpty || segmentCount < scanner.task.snapshot.count
                || scanner.seeksChunks,
                !refill(&scanner, poll)
            {
                return .interrupted
            }
            guard let match = takeLowest() else { return .end }
            // A root that may match itself is also in the run of roots with a candidate chunk.
            guard match.record.start != lastRecord else { continue }
            lastRecord = match.record.start
            // A scan that ended early may have missed some of a collection's matching chunks.
            if scanner.seeksChunks, match.record.contentType.isChunked { continue }
            return .match(match)
        }
    }

    /// Whether `next` is known to return `end`, after it has returned a match.
    var isExhausted: Bool { lastRecord != nil && heap.isEmpty && pending.isEmpty }

    /// Scans until every run has a match or has ended. Returns false if it was interrupted.
    private mutating func refill(_ scanner: inout DocumentScanner, _ poll: () -> Bool) -> Bool {
        while !scanner.isBudgetExhausted {
            if let run = pending.last {
                guard advance(run, &scanner, poll) || scanner.isBudgetExhausted else {
                    return false
                }
            } else if segmentCount < scanner.task.snapshot.count {
                addRuns(&scanner)
                if poll() { return false }
            } else {
                if scanner.seeksChunks {
                    runs.append(Run(segment: 0, matches: scanner.takeRoots()))
                    insert(runs.count - 1)
                }
                return true
            }
        }
        while let run = pending.popLast() {
            if runs[run].next == 0 { runs[run].matches.sortByKey(poll) }
            (runs[run].indexScan, runs[run].logScan) = (nil, nil)
            insert(run)
        }
        return true
    }

    /// Creates the runs of the next segment.
    private mutating func addRuns(_ scanner: inout DocumentScanner) {
        let (number, segment) = (segmentCount, scanner.task.snapshot[segmentCount])
        segmentCount += 1
        scanner.work.segments += 1
        var covered = 0
        if !scansInLogOrder, let index = segment.index.flatMap(TrigramIndexView.init),
            index.segmentBytes <= segment.tail
        {
            covered = index.segmentBytes
            scanner.work.indexedBytes += UInt64(index.originalBytes)
            scanner.savedBytes += index.originalBytes - covered
            scanner.work.blocks += UInt64(index.blockCount)
            pending.append(runs.count)
            let scan = IndexScan(index, of: segment, plan, scanner.task)
            runs.append(Run(segment: number, indexScan: scan))
        }
        guard covered < segment.tail else { return }
        pending.append(runs.count)
        let scan = LogScan(from: covered, limit: scansInLogOrder ? nil : scanner.task.query.limit)
        runs.append(Run(segment: number, logScan: scan))
    }

    /// Scans the last pending run by one step. Returns false if it was interrupted.
    private mutating func advance(
        _ number: Int, _ scanner: inout DocumentScanner, _ poll: () -> Bool
    ) -> Bool {
        let segment = scanner.task.snapshot[runs[number].segment]
        guard runs[number].advance(in: segment, &scanner, poll) else { return false }
        if !runs[number].matches.isEmpty || runs[number].isFinished {
            pending.removeLast()
            insert(number)
        }
        return true
    }

    /// Adds a run to the heap, if it has a match left.
    private mutating func insert(_ run: Int) {
        guard runs[run].next < runs[run].matches.count else { return }
        var position = heap.count
        heap.append((runs[run].matches[runs[run].next].record, run))
        while position > 0, heap[position].record.precedes(heap[(position - 1) / 2].record) {
            heap.swapAt(position, (position - 1) / 2)
            position = (position - 1) / 2
        }
    }

    private mutating func takeLowest() -> MatchedDocument? {
        guard let run = heap.first?.run else { return nil }
        let match = runs[run].matches[runs[run].next]
        runs[run].next += 1
        if runs[run].next < runs[run].matches.count {
            heap[0].record = runs[run].matches[runs[run].next].record
        } else {
            heap.swapAt(0, heap.count - 1)
            heap.removeLast()
            if !runs[run].isFinished { pending.append(run) }
        }
        var position = 0
        while 2 * position + 1 < heap.count {
            var child = 2 * position + 1
            if child + 1 < heap.count, heap[child + 1].record.precedes(heap[child].record) {
                child += 1
            }
            guard heap[child].record.precedes(heap[position].record) else { break }
            heap.swapAt(position, child)
            position = child
        }
        return match
    }
}
