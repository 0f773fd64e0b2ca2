import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// Produces the matching documents of a snapshot in the query's order, by merging one sorted run
/// for each `IndexScan` and `LogScan`. A run is created only when its part of the snapshot may hold
/// the next match, and is scanned only as far as that match.
struct MatchIterator {
    enum Step {
        case match(MatchedDocument)
        /// The scan was interrupted, and the next call continues it.
        case interrupted
        case end
    }

    /// A segment, or a range of it that is read without an index.
    private struct Part {
        let segment: Int
        /// No match in the part has a lower rank.
        let rank: UInt64
        var offsets: Range<Int>?
    }

    private let plan: TrigramPlan?
    /// Whether the indexes and the query's limit are ignored. The index and the boundaries of
    /// segments depend on the values of all users, so whether a byte budget suffices would
    /// otherwise tell one user about the values of another.
    private let scansInLogOrder: Bool
    private var runs: [MatchRun] = []
    private let order: MatchOrder
    /// The parts for which no run has been created, the lowest rank last.
    private var parts: [Part] = []
    /// The runs that must be scanned before the next match is known, the next one last.
    private var pending: [Int] = []
    /// A binary min-heap of the other runs that have matches left, by the next one.
    private var heap: [(match: MatchedDocument, run: Int)] = []
    /// A root that may match itself is also in the run of roots with a candidate chunk.
    private var returnedRoots: Set<UnsafeRawPointer> = []
    /// Nil if the search stays on one thread.
    var parallel: ParallelScan?
    /// The number of runs that the next parallel round creates, even if they are not needed yet.
    private var lookahead = 4

    private static let maxLookahead = 512
    /// About how many matches all runs together find before they are needed.
    private static let maxReadAhead = 16 << 10

    init(_ scanner: borrowing DocumentScanner) throws(PatternError) {
        let task = scanner.task
        // Without a matching line, a chunked collection's root must be a candidate, although only
        // its chunks have the strings of a JSON path.
        let needsRoots = !task.query.requiresMatchingLine && task.hasCollections
        plan = needsRoots ? nil : try TrigramPlan(task.query)
        scansInLogOrder = task.query.scope != nil && task.maxBytes != nil
        order = scanner.order
        for (number, segment) in task.snapshot.enumerated().reversed() {
            guard let rank = lowestRank(in: segment.zoneMap.whole, scanner) else { continue }
            parts.append(Part(segment: number, rank: rank))
        }
        parts.sort { $0.rank > $1.rank }
    }

    /// Returns nil if the times of a zone are out of bounds, or earlier pages have covered it.
    private func lowestRank(in zone: ZoneMap.Zone, _ scanner: borrowing DocumentScanner) -> UInt64?
    {
        let (lowest, highest) = order.ranks(in: zone)
        guard !zone.isEmpty,
            scanner.scope.selector.admitsTimes(from: zone.oldest.wall, to: zone.newest.wall),
            highest >= scanner.task.after?.rank ?? 0, highest >= scanner.task.position?.rank ?? 0
        else { return nil }
        return scansInLogOrder ? 0 : lowest
    }

    /// Whether the next part may have a match before those in the heap.
    @inline(__always)
    private var needsPart: Bool {
        guard let rank = parts.last?.rank else { return false }
        return heap.isEmpty || rank <= heap[0].match.rank
    }

    /// Returns the next match. `poll` is called at intervals and returns true to interrupt. Once
    /// the byte budget is exhausted, only the matches that were already found follow.
    @inline(__always)
    mutating func next(_ scanner: inout DocumentScanner, _ poll: () -> Bool) -> Step {
        while true {
            if !pending.isEmpty || needsPart || scanner.seeksChunks, !refill(&scanner, poll) {
                return .interrupted
            }
            guard let match = takeLowest() else { return .end }
            // A scan that ended early may have missed some of a collection's matching chunks.
            if match.record.contentType.isChunked,
                scanner.seeksChunks || !returnedRoots.insert(match.record.start).inserted
            {
                continue
            }
            return .match(match)
        }
    }

    /// Whether `next` is known to return `end`, provided that no chunks are sought.
    var isExhausted: Bool { parts.isEmpty && heap.isEmpty && pending.isEmpty }

    /// Scans until every run has a match or has ended. Returns false if it was interrupted.
    private mutating func refill(_ scanner: inout DocumentScanner, _ poll: () -> Bool) -> Bool {
        while !scanner.isBudgetExhausted {
            if let run = pending.last {
                let wasShort = !scanner.isLong
                let isDone = wasShort ? advance(run, &scanner, poll) : advanceMany(&scanner, poll)
                guard
                    isDone || scanner.isBudgetExhausted
                        || wasShort && scanner.isLong && !scanner.hasEnded
                else { return false }
            } else if scanner.seeksChunks, parts.last?.rank != 0 {
                var roots = scanner.takeRoots()
                order.sort(&roots, poll)
                runs.append(MatchRun(segment: 0, matches: roots))
                insert(runs.count - 1)
            } else if needsPart {
                open(parts.removeLast(), &scanner)
                if poll() { return false }
            } else {
                return true
            }
        }
        parts = []
        while let run = pending.popLast() {
            if runs[run].next == 0 { order.sort(&runs[run].matches, poll) }
            runs[run].indexScan = nil
            runs[run].logScan = nil
            insert(run)
        }
        return true
    }

    /// Creates the run of a part, if it has one, and the parts of a segment that remain.
    private mutating func open(_ part: Part, _ scanner: inout DocumentScanner) {
        if heap.isEmpty, pending.isEmpty { runs.removeAll(keepingCapacity: true) }
        if let offsets = part.offsets {
            let limit = scansInLogOrder || !order.needsAllParts ? nil : scanner.task.query.limit
            return add(MatchRun(segment: part.segment, logScan: LogScan(offsets, limit: limit)))
        }
        scanner.work.segments += 1
        var zones = zones(of: part.segment, scanner)
        guard let first = zones.first?.offsets, let last = zones.last?.offsets else { return }
        let span = first.lowerBound..<last.upperBound
        let covered = openIndex(of: part.segment, offsets: span, &scanner)
        if order.needsAllParts { zones = [(0, span)] }
        for (rank, offsets) in zones.reversed() where offsets.upperBound > covered {
            let rest = max(covered, offsets.lowerBound)..<offsets.upperBound
            parts.append(Part(segment: part.segment, rank: rank, offsets: rest))
        }
        if !order.needsAllParts { parts.sort { $0.rank > $1.rank } }
    }

    /// Returns the zones of a segment that the search covers, in log order.
    private func zones(of number: Int, _ scanner: borrowing DocumentScanner)
        -> [(rank: UInt64, offsets: Range<Int>)]
    {
        let segment = scanner.task.snapshot[number]
        if order.needsAllParts, !scanner.scope.selector.hasTimeBounds {
            return [(0, 0..<segment.tail)]
        }
        var zones: [(rank: UInt64, offsets: Range<Int>)] = []
        for zone in segment.zoneMap.zones {
            if let rank = lowestRank(in: zone, scanner) { zones.append((rank, zone.offsets)) }
        }
        return zones
    }

    /// Creates the run of a segment's index if that is of use. Returns the bytes that it covers.
    private mutating func openIndex(
        of number: Int, offsets: Range<Int>, _ scanner: inout DocumentScanner
    ) -> Int {
        let segment = scanner.task.snapshot[number]
        guard !scansInLogOrder, let index = segment.index.flatMap(TrigramIndexView.init),
            index.segmentBytes <= segment.tail, index.segmentBytes > offsets.lowerBound
        else { return 0 }
        let tagged = segment.index.map(TaggedRecords.init(in:)) ?? []
        let plan = tagged.isDisjoint(with: scanner.replaced) ? plan : nil
        if plan?.rulesOut(index) != true {
            let scan = IndexScan(index, of: segment, plan, scanner.task, offsets: offsets)
            guard !order.isByTime || scan.isSelective else { return 0 }
            add(MatchRun(segment: number, indexScan: scan))
        }
        scanner.work.indexedBytes += UInt64(index.originalBytes)
        scanner.savedBytes += index.originalBytes - index.segmentBytes
        scanner.work.blocks += UInt64(index.blockCount)
        return index.segmentBytes
    }

    private mutating func add(_ run: consuming MatchRun) {
        pending.append(runs.count)
        runs.append(run)
    }

    /// Scans the last pending run to its next match. Returns false if it was interrupted.
    private mutating func advance(
        _ number: Int, _ scanner: inout DocumentScanner, _ poll: () -> Bool
    ) -> Bool {
        let segment = scanner.task.snapshot[runs[number].segment]
        guard runs[number].advance(in: segment, &scanner, poll) else { return false }
        pending.removeLast()
        insert(number)
        return true
    }

    /// Scans the pending runs in parallel with those that will soon be. Returns false if it was
    /// interrupted.
    private mutating func advanceMany(_ scanner: inout DocumentScanner, _ poll: () -> Bool) -> Bool
    {
        // Unless every part is needed for the first match, parts are opened only while few have
        // matches left, which bounds the memory.
        while order.needsAllParts || pending.count + heap.count < lookahead,
            let part = parts.popLast()
        {
            open(part, &scanner)
            if poll() { return false }
        }
        lookahead = min(2 * lookahead, Self.maxLookahead)
        let snapshot = scanner.task.snapshot
        let total = min(scanner.task.query.limit ?? .max, Self.maxReadAhead)
        let wanted = max(2, total / (pending.count + heap.count))
        let low = heap.map(\.run).filter {
            !runs[$0].isFinished && runs[$0].canReadAhead(in: snapshot[runs[$0].segment])
                && runs[$0].matches.count - runs[$0].next <= wanted / 2
        }
        let numbers = (pending + low).sorted {
            snapshot[runs[$0].segment].tail > snapshot[runs[$1].segment].tail
        }
        guard let results = parallel?.advance(&runs, numbers, wanted: wanted, &scanner, poll) else {
            preconditionFailure("a search without workers has become parallel")
        }
        let done = Set(zip(numbers, results).filter(\.1).map(\.0))
        for run in pending where done.contains(run) { insert(run) }
        pending.removeAll(where: done.contains)
        return done.count == numbers.count && !scanner.hasEnded && !scanner.isTableFull
    }

    /// Adds a run to the heap, if it has a match left.
    private mutating func insert(_ run: Int) {
        guard runs[run].next < runs[run].matches.count else { return }
        var position = heap.count
        heap.append((runs[run].matches[runs[run].next], run))
        while position > 0, order.precedes(heap[position].match, heap[(position - 1) / 2].match) {
            heap.swapAt(position, (position - 1) / 2)
            position = (position - 1) / 2
        }
    }

    private mutating func takeLowest() -> MatchedDocument? {
        guard let run = heap.first?.run else { return nil }
        let match = runs[run].matches[runs[run].next]
        runs[run].next += 1
        if runs[run].next < runs[run].matches.count {
            runs[run].matches[min(runs[run].next + 2, runs[run].matches.count - 1)].record
                .prefetch()
            heap[0].match = runs[run].matches[runs[run].next]
        } else {
            heap.swapAt(0, heap.count - 1)
            heap.removeLast()
            if runs[run].isFinished { runs[run].matches = [] } else { pending.append(run) }
        }
        var position = 0
        while 2 * position + 1 < heap.count {
            var child = 2 * position + 1
            if child + 1 < heap.count, order.precedes(heap[child + 1].match, heap[child].match) {
                child += 1
            }
            guard order.precedes(heap[child].match, heap[position].match) else { break }
            heap.swapAt(position, child)
            position = child
        }
        return match
    }
}
