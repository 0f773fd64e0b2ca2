import GrepvineDistCore
package import GrepvineSearch
import GrepvineStorage

/// A running search over a snapshot of this node's segments. It finds the matching documents in
/// order and builds their hits one batch at a time, on demand, so a search with a limit or a slow
/// reader does little work in advance (docs/design/grep.md).
package struct SnapshotSearch {
    private var task: SearchTask
    private var scanner: DocumentScanner
    private var matches: MatchIterator
    private let isCounted: Bool
    /// The sums of a count, once the scan has ended.
    private var groups: HitList?
    /// The position in `groups`.
    private var nextDocument = 0
    private var matchingLines = 0
    private var documents = 0
    /// The number of `documents` that the summary only counts, and that fill no page.
    private var unreadable = 0
    /// The document whose hit exceeded the allowance and is built again, and the size of that hit.
    private var postponed: MatchedDocument?
    private var neededBytes = 0
    /// Whether the last hit of the current batch was truncated.
    private var isTruncated = false

    /// The number of hits built between checks of the deadline.
    private static let hitsPerPoll = 64

    package init(_ task: SearchTask, workers: (any SearchWorkers)? = nil) throws(PatternError) {
        self.task = task
        isCounted = task.query.grouping != nil
        // A count resumes after a group, for which it has to scan all documents.
        var scan = task
        if isCounted { scan.after = nil }
        scanner = try DocumentScanner(scan)
        matches = try MatchIterator(scanner)
        // Whether a byte budget suffices must not depend on the timing of threads.
        if let workers, task.maxBytes == nil {
            matches.parallel = ParallelScan(workers)
            scanner.bytesUntilLong = workers.minBytes
        }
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
            isTruncated = false
            var report = nextReport(shouldStop: shouldStop, shouldYield: shouldYield)
            report.isTruncated = isTruncated
            report.neededBytes = neededBytes
            report.isBudgetExhausted = scanner.isBudgetExhausted
            scanner.trimBuffers()
            // A reader of hits may stall. Otherwise the workers keep their compiled patterns.
            if !report.hits.isEmpty { matches.parallel?.releaseScanners() }
            guard let corruptSegment = scanner.corruptSegment else {
                return report
            }
            // Reject the search, so that the coordinator retries it on another owner.
            return SearchResultBatch(
                id: task.id, state: .unavailable, corruptSegment: corruptSegment)
        }
    }

    private mutating func nextReport(
        shouldStop: () -> Bool, shouldYield: () -> Bool
    ) -> SearchResultBatch {
        // There is nothing to search if this node rejected every requested partition.
        if task.partitions.isEmpty { return finalReport(.complete) }
        if neededBytes > allowance { return SearchResultBatch(id: task.id, state: .inProgress) }
        neededBytes = 0
        if let groups { return nextBatch(of: groups) }
        let report = nextBatchOfMatches(shouldStop: shouldStop, shouldYield: shouldYield)
        guard isCounted, report.state == finalState else { return report }
        let sums = scanner.counter.table.hits()
        groups = sums
        scanner.counter.table.removeAll()
        if let after = task.after {
            nextDocument = sums.indices.partitionPoint { sums.key(at: $0) <= after.key }
        }
        return nextBatch(of: sums)
    }

    private mutating func nextBatch(of groups: HitList) -> SearchResultBatch {
        var batch = Batch(maxHits: task.maxBatchDocuments, maxBytes: maxBatchBytes)
        while nextDocument < groups.count, !batch.isFull, neededBytes == 0 {
            batch.hits.append(nextDocument, of: groups)
            countLastHit(of: &batch)
            if neededBytes == 0 { nextDocument += 1 }
        }
        guard nextDocument < groups.count else { return finalReport(finalState, batch.hits) }
        return SearchResultBatch(id: task.id, hits: batch.hits, state: .inProgress)
    }

    private mutating func nextBatchOfMatches(
        shouldStop: () -> Bool, shouldYield: () -> Bool
    ) -> SearchResultBatch {
        var batch = Batch(maxHits: task.maxBatchDocuments, maxBytes: maxBatchBytes)
        var isStopped = shouldStop()
        func poll() -> Bool {
            isStopped = isStopped || shouldStop()
            return isStopped || shouldYield()
        }
        var steps = 0
        scanner.maxTableBytes = allowance
        scanning: while !isStopped, !batch.isFull, !isTruncated {
            if limitReached { return finalReport(finalState, batch.hits) }
            if isCounted, scanner.isTableFull { break }
            let step: MatchIterator.Step =
                if let match = postponed.take() { .match(match) } else {
                    matches.next(&scanner, poll)
                }
            switch step {
            case .interrupted: break scanning
            case .end: return finalReport(finalState, batch.hits)
            case .match(let match):
                let counted = (scanner.work.documents, scanner.work.scannedBytes)
                guard addHit(of: match, to: &batch) else {
                    return finalReport(.byteLimitReached, batch.hits)
                }
                if neededBytes > 0 {
                    (scanner.work.documents, scanner.work.scannedBytes) = counted
                    postponed = match
                    break scanning
                }
                steps += 1
                let isLong =
                    match.record.holdsElements || match.record.valueLength > 4096
                    || match.forms == .encoded
                if scanner.matcher.isStopped || (isLong || steps % Self.hitsPerPoll == 0) && poll()
                {
                    break scanning
                }
            }
        }
        if isStopped || scanner.matcher.isStopped { return finalReport(.timedOut, batch.hits) }
        if scanner.isTableFull {
            neededBytes = min(2 * scanner.counter.table.memory, HitList.maxHitBytes)
        }
        if neededBytes == 0, postponed == nil,
            limitReached || matches.isExhausted && !scanner.seeksChunks
        {
            return finalReport(finalState, batch.hits)
        }
        return SearchResultBatch(id: task.id, hits: batch.hits, state: .inProgress)
    }

    private var finalState: SearchState {
        scanner.isBudgetExhausted ? .byteLimitReached : .complete
    }

    var work: SearchStats {
        var work = scanner.work
        let total: Int = task.snapshot.reduce(scanner.savedBytes) { $0 + $1.tail }
        let stored = UInt64(clamping: total)
        if !task.partitions.isEmpty {
            work.skippedBytes = stored - min(stored, work.scannedBytes)
        }
        return work
    }

    /// Returns a copy of this search that continues from the current position for another task.
    func forked(for task: SearchTask) -> SnapshotSearch {
        var copy = self
        copy.task = task
        // The matches refer to the scan's snapshot, which may be newer than the task's.
        copy.task.snapshot = self.task.snapshot
        return copy
    }

    /// Sets the maximum number of documents in the following batches, and their maximum size.
    mutating func limitBatches(to documents: Int, allowance: Int?) {
        task.maxBatchDocuments = documents
        task.allowance = allowance
    }

    private var allowance: Int { task.allowance ?? .max }

    /// The size at which a batch ends. Half of the allowance is left for its last hit.
    private var maxBatchBytes: Int { min(SearchResultBatch.targetBytes, allowance / 2 + 1) }

    private struct Batch {
        var hits = HitList()
        let maxHits: Int
        let maxBytes: Int

        var isFull: Bool { hits.isFull(maxBytes: maxBytes, maxHits: maxHits) }
    }

    /// Accepts the hit that was just appended for `record`. A count replaces it with its groups.
    private mutating func finishHit(of record: RecordView, in batch: inout Batch) {
        guard scanner.finishHit(of: record, in: &batch.hits) else { return }
        guard isCounted else { return countLastHit(of: &batch) }
        let needsValue = scanner.counter.readsValues && !record.holdsElements
        let value = needsValue ? scanner.text(of: record) : nil
        scanner.counter.takeLast(of: &batch.hits, record, value: value)
    }

    /// Counts the last hit, or removes it and sets `neededBytes` if it exceeds the allowance.
    private mutating func countLastHit(of batch: inout Batch) {
        isTruncated = batch.hits.truncateLast(to: HitList.maxHitBytes)
        let memory = batch.hits.memory
        guard memory <= allowance else {
            batch.hits.removeLast()
            neededBytes = memory - batch.hits.memory
            isTruncated = false
            return
        }
        batch.hits.anticipate(maxBytes: batch.maxBytes, maxHits: batch.maxHits)
        let lines = batch.hits.entries[batch.hits.count - 1].totals.matchingLines
        matchingLines += lines
        documents += 1
        if lines == 0 { unreadable += 1 }
    }

    /// Whether this node alone has found more results than the query's cluster-wide limit, so that
    /// further hits are not needed.
    private var limitReached: Bool {
        guard let limit = task.query.limit else { return false }
        return (task.query.output == .lines ? matchingLines : documents - unreadable) > limit
    }

    private func finalReport(_ state: SearchState, _ hits: HitList = []) -> SearchResultBatch {
        SearchResultBatch(id: task.id, hits: hits, state: state, work: work)
    }

    /// Adds the hit of a matching document. Count-only queries reuse the line count from the scan.
    /// Returns false if the byte budget does not allow for chunks that the scan has not read.
    private mutating func addHit(of match: MatchedDocument, to batch: inout Batch) -> Bool {
        let record = match.record
        // A task that joined a shared scan may have a later time than the scan.
        if let expiry = record.expiry, expiry <= task.time { return true }
        let isHit: Bool
        if let forms = match.forms {
            isHit = search(record, forms: forms, into: &batch.hits)
        } else if !match.encodings.isEmpty {
            isHit = scanner.appendHit(of: match, after: task.position(for: record), to: &batch.hits)
        } else if record.holdsElements {
            let needsBudget = record.contentType.isChunked && scanner.countsChunksWhenSearched
            guard !needsBudget || scanner.hasBudgetLeft() else { return false }
            isHit = scanner.searchCollection(
                record, for: task, wasScanned: task.query.requiresMatchingLine, into: &batch.hits)
        } else {
            isHit = appendHit(ofString: match, to: &batch.hits)
        }
        if isHit { finishHit(of: record, in: &batch) }
        return true
    }

    private mutating func appendHit(ofString match: MatchedDocument, to hits: inout HitList) -> Bool
    {
        let record = match.record
        // The value is decompressed only if the hit depends on it.
        let text = task.query.binary == .text ? nil : scanner.text(of: record)
        if scanner.countsLines,
            scanner.matcher.needsOnlyLineCount(text ?? .init(start: nil, count: 0))
        {
            hits.append(key: record.key, version: record.version, matchingLines: match.lineCount)
            return true
        }
        guard let value = text ?? scanner.text(of: record) else { return false }
        let position = task.position(for: record)
        guard match.isOneLine, task.query.output == .lines, position == nil else {
            return scanner.matcher.search(
                value.bytes, key: record.key, version: record.version, after: position,
                hasPassedFilter: true, into: &hits)
        }
        scanner.matcher.appendHit(
            ofLine: value, key: record.key, version: record.version, to: &hits)
        if scanner.matcher.isStopped { hits.removeLast() }
        return !scanner.matcher.isStopped
    }

    /// Appends a document's hit. Returns false if it has none or the search was stopped.
    private mutating func search(
        _ record: RecordView, forms: ValueForms? = nil, into hits: inout HitList
    ) -> Bool {
        if record.holdsElements, task.query.target != .keys {
            return scanner.searchCollection(record, for: task, wasScanned: false, into: &hits)
        }
        guard let value = scanner.text(of: record) else { return false }
        let position = task.position(for: record)
        func appendHit(key: UnsafeRawBufferPointer) -> Bool {
            scanner.matcher.search(
                value: value, forms: forms, key: key, version: record.version, after: position,
                into: &hits)
        }
        guard record.contentType == .system, task.query.target == .keys else {
            return appendHit(key: record.key)
        }
        guard let key = scanner.hitKey(ofLock: record) else { return false }
        return key.withUnsafeBytes { appendHit(key: $0) }
    }
}
