package import GrepvineDistCore
package import GrepvineNodeCore
import GrepvineStorage

/// The component that coordinates batches of documents (docs/design/jobs.md). Their writes start in
/// the order of arrival and share one session, so `PerKeySequencer` keeps those of a key in order.
package struct IngestQueue {
    /// The maximum number of writes in flight. More would no longer fit the CPU's cache.
    static let maxPendingWrites = 2048
    /// The maximum number of documents that one turn of the event loop starts.
    static let sliceCount = 1024
    /// The size in bytes after which a turn of the event loop starts no further document.
    static let sliceSize = 512 << 10
    /// How long a batch may take to start all of its writes.
    static let timeout = Duration.seconds(30)

    package private(set) var batches: [RunningIngest] = []
    /// The total size of the batches in bytes.
    package private(set) var bytes = 0
    private(set) var pendingWrites = 0
    /// The documents and bytes that may still start in this turn of the event loop.
    private var slice = (count: 0, size: 0)
    /// The time at which this node last generated a key stem, in 1/65,536 of a millisecond.
    private var lastStemTime: UInt64 = 0
    /// The HTTP requests that `--ingest-rate` still allows; nil before the first.
    private var budget: RequestBudget?
    /// When a batch or a request was last refused because of overload or for lack of space.
    var lastRefusal: Instant?
    private var lastID: UInt64 = 0

    package init() {}

    /// The position of the oldest batch that has documents to start.
    package var current: Int? { batches.indices.first { batches[$0].hasUnstartedDocuments } }

    /// Returns a stem for generated keys that no node has used before. Stems sort by time.
    ///
    /// - Parameter tag: Eight bytes that take the place of the node's identity.
    package mutating func nextKeyStem(tag: [UInt8]? = nil, _ context: NodeContext) -> [UInt8] {
        let now = UInt64(max(0, context.now.wall.milliseconds)) << 16
        lastStemTime = max(lastStemTime + 1, now | UInt64(context.now.wallFraction))
        let tag = tag?.hexadecimal ?? NodeContext.origin(context.id, context.bootEpoch).hexadecimal
        return Array("\(lastStemTime.hexadecimal)-\(tag)-".utf8)
    }

    /// Counts an HTTP request towards `--ingest-rate`. Returns a failure if it exceeds the rate.
    package mutating func admitRequest(_ context: NodeContext) -> GrepvineError? {
        let rate = context.configuration.ingest.rate
        guard rate > 0 else { return nil }
        let budget = self.budget ?? RequestBudget(rate: rate, now: context.now.instant)
        self.budget = budget
        guard !budget.take(now: context.now.instant) else { return nil }
        let requests = rate.counted("ingest request")
        let cause = "this node is limited to \(requests) per second (ingest-rate)"
        return GrepvineError(.rateLimited, cause: cause, outcome: .notApplied)
    }

    /// Returns whether space is so short that a request with generated keys must be read to its end
    /// before its first write (docs/design/jobs.md). This node's free space stands for that of
    /// every member, because such keys spread evenly.
    ///
    /// - Parameters:
    ///   - size: The bytes of the documents so far, each with the prefix of its key.
    ///   - count: The number of those documents.
    ///   - reserved: The request's own part of the node's buffered request bodies.
    ///   - isStream: Whether the body may never end. It is held only after a recent refusal.
    /// - Throws: A failure if the documents do not fit.
    package mutating func mustHold(
        size: Int, count: Int, reserved: Int, isStream: Bool, _ context: NodeContext,
        _ replica: LocalReplica
    ) throws(GrepvineError) -> Bool {
        let now = context.now.instant
        let capacity = replica.store.maxUsedBytes ?? Int.max
        let hasRefused = lastRefusal.map { now - $0 < .seconds(300) } ?? false
        var free = replica.freeSpace.memory
        // A store that spills reports its whole capacity as free.
        let isShort = hasRefused ? free < capacity : !isStream && free < capacity / 2
        guard isShort, let topology = context.topology else { return false }
        let replicas = topology.owners(of: Partition(number: 0)).count
        if hasRefused, replicas == topology.members.count,
            let limit = SettingsComparison(context)?.majorityMemoryLimit
        {
            // All members hold the same data, so smaller ones are full first.
            let room = RecordStore.capacity(forLimit: limit) - replica.store.unevictableBytes
            free = max(0, min(free, room))
        }
        guard free < Self.maxHeldSize else { return false }
        // A quarter is added to all documents for the search index and for uneven placement.
        let others = max(bytes, context.metrics.http.bufferedBytes - reserved) / 4 * 5
        let room = max(0, free * topology.members.count / max(1, replicas) - others)
        guard room < Self.maxHeldSize else { return false }
        let need = (size + count * Self.documentOverhead) / 4 * 5
        guard need > room else { return true }
        let used = replica.store.usedBytes
        replica.compress(toFit: (need + others) * replicas / topology.members.count)
        if replica.store.usedBytes < used {
            return try mustHold(
                size: size, count: count, reserved: reserved, isStream: isStream, context, replica)
        }
        lastRefusal = now
        // The free bytes would show a restricted user how well values compress.
        let cause =
            "the documents need \(need) bytes or more, and fewer are free; "
            + context.spaceRemedy(for: context.id)
        throw GrepvineError(.overloaded, cause: cause, outcome: .notApplied)
    }

    private static let maxHeldSize = 64 << 20
    /// Approximate bytes of a generated key, a record's header and its index entry.
    private static let documentOverhead = 104

    /// Accepts or refuses a batch. Returns whether a slice should start at once.
    package mutating func begin(
        _ batch: IngestBatch, _ id: RequestID, deadline: Duration?, _ context: NodeContext
    ) -> Bool {
        guard context.requireClusterTime(id) else { return false }
        guard bytes < context.limits.maxPendingBytes / 2 else {
            let cause = "\(bytes) bytes of documents are waiting to be written; retry later"
            return context.reject(
                id, GrepvineError(.overloaded, cause: cause, outcome: .notApplied))
        }
        let timeout = min(deadline ?? Self.timeout, Self.timeout)
        let isFirst = current == nil
        let span = context.currentSpan?.child("ingest batch")
        span?.set("db.operation.batch.size", batch.documents.count)
        lastID += 1
        var run = RunningIngest(id: lastID, batch, id, now: context.now.instant, timeout: timeout)
        run.span = span
        batches.append(run)
        bytes += batch.documents.size
        return isFirst && batch.documents.count <= Self.smallBatchCount
    }

    /// A batch of up to this many documents starts at once. Larger ones wait for a turn of the
    /// event loop, so that several of them in one read from a socket do not add up.
    private static let smallBatchCount = 128

    /// Whether another write may start.
    package var hasRoom: Bool { pendingWrites < Self.maxPendingWrites }

    /// Begins the work of one turn of the event loop.
    package mutating func beginSlice(_ context: NodeContext) {
        count(context.replies.components.take(for: .ingest))
        let now = context.now.instant
        fail(with: Self.ingestTimeout) { $0.deadline <= now }
        slice = (Self.sliceCount, Self.sliceSize)
    }

    /// Whether the slice includes another document of the batch at this position.
    package func hasDocument(in batch: Int) -> Bool {
        slice.count > 0 && slice.size > 0 && batches[batch].hasUnstartedDocuments
    }

    /// Returns the write of the batch's next document; nil if that is rejected or deferred.
    package mutating func takeDocument(of batch: Int, _ context: NodeContext) -> DocumentWrite? {
        slice.count -= 1
        return batches[batch].takeDocument(budget: &slice.size, context)
    }

    package mutating func countStarted(_ count: Int, of batch: Int) {
        batches[batch].pendingWrites += count
        pendingWrites += count
    }

    /// Counts a document that a single node has stored at once.
    package mutating func countStored(of batch: Int) { batches[batch].result.stored += 1 }

    /// Defers a write behind an earlier one of its key. Returns false if there is none.
    package mutating func deferIfBusy(_ write: DocumentWrite, of batch: Int, _ context: NodeContext)
        -> Bool
    {
        let isIdle = write.withUnsafeBytes { key, _ in
            context.replies.order.isIdle(
                context.replies.order.queueID(of: write.id.session, key.bytes))
        }
        guard !isIdle else { return false }
        batches[batch].postpone(write)
        return true
    }

    /// Returns the batch's deferred writes once all of its other documents have started.
    package mutating func takeDeferredWrites(of batch: Int) -> [DocumentWrite] {
        let writes = batches[batch].takeDeferredWrites()
        countStarted(writes.count, of: batch)
        return writes
    }

    /// Replies to the batches that are finished.
    package mutating func endSlice(_ context: NodeContext) {
        count(context.replies.components.take(for: .ingest))
        let finished = batches.filter(\.isFinished)
        guard !finished.isEmpty else { return }
        batches.removeAll(where: \.isFinished)
        for run in finished {
            bytes -= run.batch.documents.size
            finish(run, context)
        }
    }

    /// Counts the replies to writes.
    private mutating func count(_ replies: [ComponentReplies.Reply]) {
        var rest = replies[...]
        while let first = rest.first {
            let id = first.number >> RunningIngest.indexBits
            let ofBatch = rest.prefix { $0.number >> RunningIngest.indexBits == id }
            rest = rest.dropFirst(ofBatch.count)
            guard let index = batches.firstIndex(where: { $0.id == id }) else { continue }
            var stored = ofBatch.count
            for case (let number, .failure(let failure)?) in ofBatch {
                let document = Int(number - id << RunningIngest.indexBits)
                batches[index].record(failure, ofDocument: document)
                stored -= 1
            }
            batches[index].pendingWrites -= stored
            batches[index].result.stored += stored
        }
        pendingWrites -= replies.count
    }

    /// Starts no further documents of the batches that meet a condition.
    private mutating func fail(
        with failure: GrepvineError, where condition: (RunningIngest) -> Bool
    ) {
        for index in batches.indices
        where batches[index].hasUnstartedDocuments && condition(batches[index]) {
            batches[index].failure = failure
        }
    }

    /// Starts no further documents for a connection that has closed.
    package mutating func sessionClosed(
        _ session: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let failure = GrepvineError.notApplied(.cancelled, "the connection was closed")
        fail(with: failure) { $0.request.session == session }
    }

    private static let ingestTimeout = GrepvineError.notApplied(
        .timedOut, "timed out waiting for earlier writes")

    private mutating func finish(_ run: RunningIngest, _ context: NodeContext) {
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
        if failure.code == .overloaded { lastRefusal = context.now.instant }
        result.unconfirmed = run.next - result.stored - result.rejected
        result.failure = failure
        context.reply(.ingested(result), to: run.request)
    }
}
