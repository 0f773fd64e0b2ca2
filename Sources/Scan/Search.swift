import GrepvineDistCore
package import GrepvineSearch
import GrepvineStorage

/// A running search over a snapshot of this node's segments. It normally finds all matching
/// documents first, segment by segment, sorts them by key, and then builds their hits one batch at
/// a time on demand. Memory use is therefore a few words per matching document, regardless of
/// document size.
///
/// A query with a limit or a narrow key prefix visits documents in key order instead, as long as
/// that is estimated to be cheaper.
package struct Search {
    private var task: SearchTask
    private var scan: DocumentScan
    private var walk: KeyOrderWalk?
    /// The number of bytes that key-order iteration may visit before the search falls back to a
    /// scan.
    private var walkBytes = Int.max
    private var pieces: [SegmentPieces] = []
    private var isPrepared = false
    private var nextSegment = 0
    private var next = 0
    private var matchingLines = 0
    private var documents = 0

    /// The target size of one batch, in bytes.
    private static let batchBytes = 64 << 10
    /// A scan of at most this many bytes is too cheap to be worth replacing with key-order
    /// iteration.
    private static let littleBytes = 4 << 20

    package init(_ task: SearchTask) throws(PatternError) {
        self.task = task
        scan = try DocumentScan(task)
    }

    /// Returns the next batch, which may be empty. `shouldStop` ends the search early.
    /// `shouldYield` ends only this batch, so that the requester learns that the search is still
    /// running.
    package mutating func report(isOver: () -> Bool, isSliceOver: () -> Bool) -> SearchReport {
        // The matcher polls too, because a single document may outlast the deadline.
        withoutActuallyEscaping(isOver) { isOver in
            scan.matcher.isOver = isOver
            defer { scan.matcher.isOver = nil }
            let report = nextReport(isOver: isOver, isSliceOver: isSliceOver)
            guard let damaged = scan.damaged ?? walk?.damaged else { return report }
            // Reject the search, so that the coordinator retries it on another owner.
            var refusal = SearchReport.refusal(task.id, .unknown)
            refusal.damaged = damaged
            return refusal
        }
    }

    private mutating func nextReport(
        isOver: () -> Bool, isSliceOver: () -> Bool
    ) -> SearchReport {
        // This owner rejected every requested partition.
        if task.partitions.isEmpty { return last(.whole) }
        if !isPrepared, !prepare(isOver: isOver), isStopped { return last(.deadline) }
        if walk != nil, let report = walkOn(isOver: isOver, isSliceOver: isSliceOver) {
            return report
        }
        while nextSegment < pieces.count {
            let segment = task.snapshot[nextSegment]
            scan.count(pieces[nextSegment])
            let isWhole = scan.scan(pieces[nextSegment].pieces, of: segment, isOver: isOver)
            if !isWhole, isStopped { return last(.deadline) }
            nextSegment = isWhole ? nextSegment + 1 : pieces.count
            if nextSegment == pieces.count {
                scan.sort { _ = isOver() }
            } else if isSliceOver() {
                return SearchReport(id: task.id, state: .goesOn)
            }
        }
        return hitsOfFound(isOver: isOver)
    }

    private mutating func hitsOfFound(isOver: () -> Bool) -> SearchReport {
        var batch = Batch(mostHits: task.batchDocuments)
        while next < scan.found.count, !limitReached, !batch.isFull {
            if isOver() { return last(.deadline, batch.hits) }
            let candidate = scan.found[next]
            next += 1
            let hit = hit(candidate)
            if scan.matcher.isStopped { return last(.deadline, batch.hits) }
            if let hit { add(hit, to: &batch) }
        }
        if next >= scan.found.count || limitReached { return last(end, batch.hits) }
        return SearchReport(id: task.id, hits: batch.hits, state: .goesOn)
    }

    /// Whether an early end of the scan makes its results unusable. A scan that only exhausted its
    /// byte budget still returns the documents it found.
    private var isStopped: Bool { !scan.isSpent }

    private var end: SearchState { scan.isSpent ? .bytes : .whole }

    /// Statistics of the work done so far.
    var work: SearchWork { scan.work }

    /// Returns a copy of this search that continues from the current position for another task.
    func forked(for task: SearchTask) -> Search {
        var copy = self
        copy.task = task
        return copy
    }

    private struct Batch {
        var hits: [DocumentHit] = []
        var size = 0

        let mostHits: Int

        var isFull: Bool { size >= Search.batchBytes || hits.count >= mostHits }
    }

    private mutating func add(_ hit: DocumentHit, to batch: inout Batch) {
        matchingLines += hit.matchingLines
        documents += 1
        batch.size += hit.size
        batch.hits.append(hit)
    }

    /// Whether this node has exceeded the limit of the entire query, so that further hits are not
    /// needed.
    private var limitReached: Bool {
        guard let limit = task.query.limit else { return false }
        return (task.query.output == .lines ? matchingLines : documents) > limit
    }

    private func last(_ state: SearchState, _ hits: [DocumentHit] = []) -> SearchReport {
        var report = SearchReport(id: task.id, hits: hits, state: state)
        report.work = scan.work
        return report
    }

    /// Builds the hit of a matching document. Count-only queries reuse the line count from the
    /// scan.
    private mutating func hit(_ candidate: DocumentScan.Candidate) -> DocumentHit? {
        let record = candidate.record
        guard !hasExpired(record) else { return nil }
        let (key, version) = (Key(Array(record.key)), record.version)
        if task.query.isDecidedByLines, scan.matcher.isCounted(record.value) {
            return DocumentHit(key: key, version: version, matchingLines: candidate.lines)
        }
        return scan.matcher.search(
            record.value.bytes, key: key, version: version, behind: task.position)
    }

    /// Checks expiry again, because a task that joined a shared scan may have a later time than the
    /// scan.
    private func hasExpired(_ record: RecordView) -> Bool {
        record.expiry.map { $0 <= task.time } ?? false
    }
}

extension Search {
    /// Queries the indexes and chooses between a scan and key-order iteration. Returns false if it
    /// was stopped early.
    private mutating func prepare(isOver: () -> Bool) -> Bool {
        isPrepared = true
        for segment in task.snapshot {
            if isOver() { return false }
            pieces.append(SegmentPieces(segment, scan.plan))
        }
        let wanted = pieces.reduce(0) { $0 + $1.bytes }
        let uncovered = pieces.reduce(0) { $0 + $1.uncovered.reduce(0) { $0 + $1.range.count } }
        guard task.query.limit != nil || !task.query.keyPrefix.isEmpty,
            wanted > Self.littleBytes, uncovered < wanted / 4
        else { return true }
        let total = task.snapshot.reduce(0) { $0 + $1.tail }
        var walk = KeyOrderWalk(task, scan.selector)
        let all = pieces.reduce(1) { $0 + $1.documents }
        let expected = total / all * walk.documents
        if task.query.limit == nil, expected > wanted / 2 { return true }
        walkBytes = expected <= wanted / 2 ? .max : wanted / 8
        for (number, segment) in task.snapshot.enumerated() {
            guard scan.scan(pieces[number].uncovered, of: segment, isOver: isOver) else {
                nextSegment = pieces.count
                scan.sort { _ = isOver() }
                return false
            }
        }
        scan.sort { _ = isOver() }
        walk.start(with: scan.found)
        self.walk = walk
        return true
    }

    /// Returns the next batch of a key-order iteration. Returns nil when the search falls back to a
    /// scan, which resumes after the last visited key.
    private mutating func walkOn(isOver: () -> Bool, isSliceOver: () -> Bool) -> SearchReport? {
        guard var walk else { return nil }
        var batch = Batch(mostHits: task.batchDocuments)
        var steps = 0
        while walk.walkedBytes <= walkBytes, !batch.isFull {
            steps += 1
            if steps % 64 == 0 {
                if isOver() { return last(.deadline, batch.hits) }
                if isSliceOver() { break }
            }
            guard !limitReached, let step = walk.next() else { return last(.whole, batch.hits) }
            guard step.matches || scan.mayGoOn() else { return last(.bytes, batch.hits) }
            let isMatch = step.matches || scan.matches(step.record)
            if scan.matcher.isStopped { return last(.deadline, batch.hits) }
            guard isMatch, !hasExpired(step.record) else { continue }
            let hit = scan.matcher.search(
                step.record.value.bytes, key: Key(Array(step.record.key)),
                version: step.record.version, behind: task.position)
            if scan.matcher.isStopped { return last(.deadline, batch.hits) }
            if let hit { add(hit, to: &batch) }
        }
        guard walk.walkedBytes > walkBytes else {
            self.walk = walk
            return SearchReport(id: task.id, hits: batch.hits, state: .goesOn)
        }
        self.walk = nil
        scan.restart(after: walk.last)
        return batch.hits.isEmpty
            ? nil : SearchReport(id: task.id, hits: batch.hits, state: .goesOn)
    }
}

extension DocumentHit {
    /// The approximate size of the hit in a reply, in bytes.
    package var size: Int { lines.reduce(key.bytes.count + 64) { $0 + $1.text.count + 32 } }
}
