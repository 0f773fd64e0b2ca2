package import GrepvineDistCore
import GrepvineStorage

/// Coordinates batches of documents (design decision 0080): admission, scheduling and replies.
extension Node {
    /// Returns a stem for generated keys that no node has used before. Stems sort by time.
    ///
    /// - Parameter tag: Eight bytes that take the place of the node's identity.
    package mutating func nextKeyStem(tag: [UInt8]? = nil) -> [UInt8] {
        func bytes(of word: UInt64) -> [UInt8] { withUnsafeBytes(of: word.bigEndian) { Array($0) } }
        let now = UInt64(max(0, context.now.wall.milliseconds)) << 16
        ingest.lastStemTime = max(ingest.lastStemTime + 1, now | UInt64(context.now.wallFraction))
        let tag = tag ?? bytes(of: NodeContext.origin(context.id, context.bootEpoch))
        return Array("\(bytes(of: ingest.lastStemTime).hexadecimal)-\(tag.hexadecimal)-".utf8)
    }

    /// Counts an HTTP request towards `--ingest-rate`. Returns a failure if it exceeds the rate.
    package mutating func admitIngestRequest() -> Failure? {
        let rate = context.configuration.ingest.rate
        guard rate > 0 else { return nil }
        let budget = ingest.budget ?? RequestBudget(rate: rate, now: context.now.instant)
        ingest.budget = budget
        guard !budget.take(now: context.now.instant) else { return nil }
        context.metrics.ingest.limitedRequests += 1
        let cause = "this node is limited to \(rate) ingest requests per second (ingest-rate)"
        return Failure(.rateLimited, cause: cause, outcome: .notApplied)
    }

    /// Returns whether space is so short that a request with generated keys must be read to its end
    /// before its first write (design decision 0121). This node's free space stands for that of
    /// every member, because such keys spread evenly.
    ///
    /// - Parameters:
    ///   - size: The bytes of the documents so far, each with the prefix of its key.
    ///   - count: The number of those documents.
    ///   - reserved: The request's own part of the node's buffered request bodies.
    ///   - isStream: Whether the body may never end. It is held only after a recent refusal.
    /// - Throws: A failure if the documents do not fit.
    package mutating func mustHoldIngest(size: Int, count: Int, reserved: Int, isStream: Bool)
        throws(Failure) -> Bool
    {
        let (now, capacity) = (context.now.instant, replica.store.maxUsedBytes ?? Int.max)
        let hasRefused = ingest.lastRefusal.map { now - $0 < .seconds(300) } ?? false
        var free = replica.freeSpace(context).memory
        // A store that evicts or spills reports its whole capacity as free.
        let isShort = hasRefused ? free < capacity : !isStream && free < capacity / 2
        guard isShort, let topology = context.topology else { return false }
        let replicas = topology.owners(of: Partition(number: 0)).count
        if hasRefused, replicas == topology.members.count,
            let limit = SettingsComparison(context)?.majorityMemoryLimit
        {
            // All members hold the same data, so smaller ones are full first.
            free = max(0, min(free, limit / 4 * 3 - replica.store.usedBytes))
        }
        guard free < Self.maxHeldSize else { return false }
        // A quarter is added to all documents for the search index and for uneven placement.
        let others = max(ingest.bytes, context.metrics.http.bufferedBytes - reserved) / 4 * 5
        let room = max(0, free * topology.members.count / max(1, replicas) - others)
        guard room < Self.maxHeldSize else { return false }
        let need = (size + count * Self.documentOverhead) / 4 * 5
        guard need > room else { return true }
        ingest.lastRefusal = now
        let cause = "the documents need \(need) bytes or more, and only \(room) are free"
        throw Failure(.overloaded, cause: cause, outcome: .notApplied)
    }

    private static let maxHeldSize = 64 << 20
    /// Approximate bytes of a generated key, a record's header and its index entry.
    private static let documentOverhead = 104

    mutating func begin(_ batch: IngestBatch, _ id: RequestID, deadline: Duration?) {
        guard context.topology != nil else {
            return context.reply(.failure(notReadyFailure), to: id)
        }
        guard context.requireClusterTime(id) else { return }
        guard ingest.bytes < context.limits.maxPendingBytes / 2 else {
            context.metrics.ingest.failedBatches += 1
            let cause = "\(ingest.bytes) bytes of documents are waiting to be written"
            return context.reply(
                .failure(Failure(.overloaded, cause: cause, outcome: .notApplied)), to: id)
        }
        let timeout = min(deadline ?? IngestQueue.timeout, IngestQueue.timeout)
        let isFirst = ingest.current == nil
        let span = context.currentSpan?.child("ingest batch")
        span?.set("db.operation.batch.size", batch.documents.count)
        ingest.append(batch, id, now: context.now.instant, timeout: timeout, span: span)
        if isFirst, batch.documents.count <= Self.smallBatchCount { advanceIngest() }
    }

    /// A batch of up to this many documents starts at once. Larger ones wait for a turn of the
    /// event loop, so that several of them in one read from a socket do not add up.
    private static let smallBatchCount = 128

    /// When `advanceIngest` next has work. The periodic work notices deadlines.
    var nextIngestStep: Instant {
        guard !ingest.batches.isEmpty else { return .distantFuture }
        let hasWork =
            context.replies.components.hasReplies(for: .ingest)
            || canStartDocument && ingest.current != nil
        return hasWork ? context.now.instant : .distantFuture
    }

    var canStartDocument: Bool {
        let isSlow =
            writes.generalPath.count + reads.generalPath.count
            >= IngestQueue.maxPendingGeneralWrites
        let window = isSlow ? IngestQueue.maxPendingGeneralWrites : IngestQueue.maxPendingWrites
        return ingest.pendingWrites < window && canAcceptRequests
    }

    /// Starts one slice of documents, and replies to the batches that are finished.
    mutating func advanceIngest() {
        guard !ingest.batches.isEmpty else { return }
        ingest.count(context.replies.components.take(for: .ingest))
        let now = context.now.instant
        ingest.fail(with: Self.ingestTimeout) { $0.deadline <= now }
        var slice = (count: IngestQueue.sliceCount, size: IngestQueue.sliceSize)
        while slice.count > 0, slice.size > 0, canStartDocument, let index = ingest.current {
            var run = ingest.batches[index]
            let outer = context.enter(run.span)
            defer { context.enter(outer) }
            startDocuments(of: &run, &slice)
            ingest.batches[index] = run
        }
        dispatchEvents()
        ingest.count(context.replies.components.take(for: .ingest))
        for run in ingest.takeFinished() { finish(run) }
    }

    /// Starts no further documents for a connection that has closed.
    mutating func cancelIngest(of session: UInt64) {
        ingest.fail(with: Self.ingestCancelled) { $0.request.session == session }
    }

    private static let ingestTimeout = Failure(.timedOut, "timed out waiting for earlier writes")
    private static let ingestCancelled = Failure(.cancelled, "the connection was closed")

    private mutating func finish(_ run: RunningIngest) {
        context.metrics.ingest.finishBatch(startedAt: run.startedAt, now: context.now.instant)
        run.span?.set("grepvine.rejected_documents", run.result.rejected)
        run.span?.end(run.failure?.code)
        var result = run.result
        guard let failure = run.failure else {
            result.stored += run.replaced
            context.metrics.ingest.storedDocuments += UInt64(result.stored)
            context.metrics.ingest.rejectedDocuments += UInt64(result.rejected)
            context.metrics.ingest.bytes += UInt64(run.batch.documents.size)
            return context.reply(.ingested(result), to: run.request)
        }
        context.metrics.ingest.failedBatches += 1
        if failure.code == .overloaded { ingest.lastRefusal = context.now.instant }
        result.unconfirmed = run.next - result.stored - result.rejected
        result.failure = failure
        context.reply(.ingested(result), to: run.request)
    }
}
