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
package struct SnapshotSearch {
    private var task: SearchTask
    private var scanner: DocumentScanner
    private var iterator: KeyOrderIterator?
    /// The number of bytes that key-order iteration may visit before the search falls back to a
    /// scan.
    private var maxIteratedBytes = Int.max
    private var regions: [CandidateRegions] = []
    private var isPrepared = false
    private var nextSegment = 0
    private var nextDocument = 0
    private var matchingLines = 0
    private var documents = 0

    /// The target size of one batch, in bytes.
    private static let batchBytes = 256 << 10
    /// A scan of at most this many bytes is too cheap to be worth replacing with key-order
    /// iteration.
    private static let minBytesForKeyOrder = 4 << 20

    package init(_ task: SearchTask) throws(PatternError) {
        self.task = task
        scanner = try DocumentScanner(task)
    }

    /// Returns the next batch, which may be empty. `shouldStop` ends the search early.
    /// `shouldYield` ends only this batch, so that the requester learns that the search is still
    /// running.
    package mutating func report(shouldStop: () -> Bool, shouldYield: () -> Bool)
        -> SearchResultBatch
    {
        // Pass `shouldStop` to the matcher too, because searching a single document may outlast the
        // deadline.
        withoutActuallyEscaping(shouldStop) { shouldStop in
            scanner.matcher.shouldStop = shouldStop
            defer { scanner.matcher.shouldStop = nil }
            let report = nextReport(shouldStop: shouldStop, shouldYield: shouldYield)
            guard let corruptSegment = scanner.corruptSegment ?? iterator?.corruptSegment else {
                return report
            }
            // Reject the search, so that the coordinator retries it on another owner.
            var rejection = SearchResultBatch.rejection(task.id, .unavailable)
            rejection.corruptSegment = corruptSegment
            return rejection
        }
    }

    private mutating func nextReport(
        shouldStop: () -> Bool, shouldYield: () -> Bool
    ) -> SearchResultBatch {
        // There is nothing to search if this node rejected every requested partition.
        if task.partitions.isEmpty { return finalReport(.complete) }
        if let versions = task.newerVersions {
            return nextBatch(of: versions, shouldStop: shouldStop, shouldYield: shouldYield)
        }
        if !isPrepared, !prepare(shouldStop: shouldStop), isInterrupted {
            return finalReport(.timedOut)
        }
        if iterator != nil,
            let report = nextBatchInKeyOrder(shouldStop: shouldStop, shouldYield: shouldYield)
        {
            return report
        }
        while nextSegment < regions.count {
            let segment = task.snapshot[nextSegment]
            scanner.addWork(regions[nextSegment])
            let isComplete = scanner.scan(
                regions[nextSegment].regions, of: segment, shouldStop: shouldStop)
            if !isComplete, isInterrupted { return finalReport(.timedOut) }
            nextSegment = isComplete ? nextSegment + 1 : regions.count
            if nextSegment == regions.count {
                scanner.finishScan { _ = shouldStop() }
            } else if shouldYield() {
                return SearchResultBatch(id: task.id, state: .inProgress)
            }
        }
        return nextBatchOfFound(shouldStop: shouldStop, shouldYield: shouldYield)
    }

    private mutating func nextBatchOfFound(
        shouldStop: () -> Bool, shouldYield: () -> Bool
    ) -> SearchResultBatch {
        var batch = Batch(maxHits: maxBatchDocuments)
        while nextDocument < scanner.found.count, !limitReached, !batch.isFull {
            if shouldStop() { return finalReport(.timedOut, batch.hits) }
            let candidate = scanner.found[nextDocument]
            nextDocument += 1
            addHit(of: candidate, to: &batch)
            if scanner.matcher.isStopped { return finalReport(.timedOut, batch.hits) }
            if candidate.record.holdsElements, shouldYield() { break }
        }
        if nextDocument >= scanner.found.count || limitReached {
            return finalReport(finalState, batch.hits)
        }
        return SearchResultBatch(id: task.id, hits: batch.hits, state: .inProgress)
    }

    /// Returns the next results of a confirmation.
    private mutating func nextBatch(
        of versions: [NewerVersion], shouldStop: () -> Bool, shouldYield: () -> Bool
    ) -> SearchResultBatch {
        var batch = Batch(maxHits: maxBatchDocuments)
        while nextDocument < versions.count, !batch.isFull {
            if shouldStop() { return finalReport(.timedOut, batch.hits) }
            let newer = versions[nextDocument]
            nextDocument += 1
            let count = batch.hits.count
            if let location = newer.location {
                guard let record = scanner.record(at: location) else {
                    return .rejection(task.id, .unavailable)
                }
                if task.isInScope(record, scanner.selector), scanner.mayMatch(record) {
                    search(record, into: &batch)
                }
                if scanner.matcher.isStopped { return finalReport(.timedOut, batch.hits) }
            }
            if batch.hits.count == count { add(newer.retraction, to: &batch) }
            if shouldYield() { break }
        }
        guard nextDocument < versions.count else { return finalReport(.complete, batch.hits) }
        return SearchResultBatch(id: task.id, hits: batch.hits, state: .inProgress)
    }

    /// Whether an early end of the scan makes its results unusable. A scan that only exhausted its
    /// byte budget still returns the documents it found.
    private var isInterrupted: Bool { !scanner.isBudgetExhausted }

    private var finalState: SearchState {
        scanner.isBudgetExhausted ? .byteLimitReached : .complete
    }

    /// Statistics of the work done so far.
    var work: SearchStats { scanner.work }

    /// Returns a copy of this search that continues from the current position for another task.
    func forked(for task: SearchTask) -> SnapshotSearch {
        var copy = self
        copy.task = task
        // The candidate regions refer to the scan's snapshot, which may be newer than the task's.
        copy.task.snapshot = self.task.snapshot
        return copy
    }

    /// Sets the maximum number of documents in the following batches.
    mutating func limitBatches(to documents: Int) { task.maxBatchDocuments = documents }

    private struct Batch {
        var hits = HitList()
        let maxHits: Int

        var isFull: Bool { hits.isFull(maxBytes: SnapshotSearch.batchBytes, maxHits: maxHits) }
    }

    private mutating func add(_ hit: DocumentHit?, to batch: inout Batch) {
        guard let hit, !scanner.matcher.isStopped else { return }
        batch.hits.append(hit)
        countLastHit(of: batch)
    }

    private mutating func countLastHit(of batch: borrowing Batch) {
        matchingLines += batch.hits.entries[batch.hits.count - 1].totals.matchingLines
        documents += 1
    }

    /// Whether this node alone has found more results than the query's cluster-wide limit, so that
    /// further hits are not needed. At QUORUM any of them may be withdrawn, so only the coordinator
    /// can tell.
    private var limitReached: Bool {
        guard let limit = task.query.limit, task.query.consistency == .one else { return false }
        return (task.query.output == .lines ? matchingLines : documents) > limit
    }

    /// The maximum number of documents in the next batch. A search that does not stop at the
    /// query's limit begins with a batch of that size, and doubles it.
    private var maxBatchDocuments: Int {
        guard task.query.consistency == .quorum, let limit = task.query.limit,
            limit < task.maxBatchDocuments
        else { return task.maxBatchDocuments }
        return min(task.maxBatchDocuments, max(limit + 1, documents))
    }

    private func finalReport(_ state: SearchState, _ hits: HitList = []) -> SearchResultBatch {
        var report = SearchResultBatch(id: task.id, hits: hits, state: state)
        report.work = scanner.work
        return report
    }

    /// Adds the hit of a matching document. Count-only queries reuse the line count from the scan.
    private mutating func addHit(
        of candidate: DocumentScanner.MatchedDocument, to batch: inout Batch
    ) {
        let record = candidate.record
        guard !hasExpired(record) else { return }
        if record.holdsElements {
            return add(scanner.searchCollection(record, for: task, wasScanned: true), to: &batch)
        }
        guard task.query.requiresMatchingLine, scanner.matcher.needsOnlyLineCount(record.value)
        else { return search(record, into: &batch) }
        batch.hits.append(
            key: record.key, version: record.version, matchingLines: candidate.lineCount)
        countLastHit(of: batch)
    }

    /// Checks expiry again, because a task that joined a shared scan may have a later time than the
    /// scan.
    private func hasExpired(_ record: RecordView) -> Bool {
        record.expiry.map { $0 <= task.time } ?? false
    }
}

extension SnapshotSearch {
    /// Queries the indexes and chooses between a scan and key-order iteration. Returns false if it
    /// was stopped early.
    private mutating func prepare(shouldStop: () -> Bool) -> Bool {
        isPrepared = true
        // The index selects blocks that hold the values of several users. Whether a byte budget
        // sufficed for those blocks would tell one user what the values of another contain.
        let plan = task.query.scope != nil && task.maxBytes != nil ? nil : scanner.plan
        for segment in task.snapshot {
            if shouldStop() { return false }
            regions.append(CandidateRegions(segment, plan))
        }
        let candidateBytes = regions.reduce(0) { $0 + $1.bytes }
        let unindexedBytes = regions.reduce(0) {
            $0 + $1.unindexed.reduce(0) { $0 + $1.range.count }
        }
        guard task.query.limit != nil || !task.query.keyPrefix.isEmpty,
            candidateBytes > Self.minBytesForKeyOrder, unindexedBytes < candidateBytes / 4
        else { return true }
        let total = task.snapshot.reduce(0) { $0 + $1.tail }
        var iterator = KeyOrderIterator(task, scanner.selector)
        let all = regions.reduce(1) { $0 + $1.documentCount }
        let expected = total / all * iterator.documentCount
        if task.query.limit == nil, expected > candidateBytes / 2 { return true }
        maxIteratedBytes = expected <= candidateBytes / 2 ? .max : candidateBytes / 8
        for (number, segment) in task.snapshot.enumerated() {
            guard scanner.scan(regions[number].unindexed, of: segment, shouldStop: shouldStop)
            else {
                nextSegment = regions.count
                scanner.finishScan { _ = shouldStop() }
                return false
            }
        }
        scanner.keepUnindexedRoots()
        scanner.finishScan { _ = shouldStop() }
        iterator.start(with: scanner.found)
        self.iterator = iterator
        return true
    }

    /// Returns the next batch of a key-order iteration. Returns nil when the search falls back to a
    /// scan, which resumes after the last visited key.
    private mutating func nextBatchInKeyOrder(shouldStop: () -> Bool, shouldYield: () -> Bool)
        -> SearchResultBatch?
    {
        guard var iterator else { return nil }
        var batch = Batch(maxHits: maxBatchDocuments)
        var steps = 0
        while iterator.visitedBytes <= maxIteratedBytes, !batch.isFull {
            steps += 1
            if steps % 64 == 0 {
                if shouldStop() { return finalReport(.timedOut, batch.hits) }
                if shouldYield() { break }
            }
            guard !limitReached, let item = iterator.next() else {
                return finalReport(.complete, batch.hits)
            }
            guard item.isKnownMatch || scanner.hasBudgetLeft() else {
                return finalReport(.byteLimitReached, batch.hits)
            }
            let isMatch = item.isKnownMatch || scanner.mayMatch(item.record)
            if scanner.matcher.isStopped { return finalReport(.timedOut, batch.hits) }
            guard isMatch, !hasExpired(item.record) else { continue }
            search(item.record, into: &batch)
            if scanner.matcher.isStopped { return finalReport(.timedOut, batch.hits) }
        }
        guard iterator.visitedBytes > maxIteratedBytes else {
            self.iterator = iterator
            return SearchResultBatch(id: task.id, hits: batch.hits, state: .inProgress)
        }
        self.iterator = nil
        scanner.restart(after: iterator.lastKey)
        return batch.hits.isEmpty
            ? nil : SearchResultBatch(id: task.id, hits: batch.hits, state: .inProgress)
    }

    /// Searches a document and adds its hit, if it has one and the search was not stopped.
    private mutating func search(_ record: RecordView, into batch: inout Batch) {
        if record.holdsElements {
            return add(scanner.searchCollection(record, for: task, wasScanned: false), to: &batch)
        }
        let isHit = scanner.matcher.search(
            record.value.bytes, key: record.key, version: record.version, after: task.position,
            into: &batch.hits)
        if isHit { countLastHit(of: batch) }
    }
}
