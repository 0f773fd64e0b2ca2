import GrepvineDistCore

/// A batch of documents whose writes a node coordinates.
struct RunningIngest {
    /// The number of low bits that hold the document's index in the request number of its write.
    static let indexBits: UInt64 = 16

    let id: UInt64
    let request: RequestID
    let batch: IngestBatch
    let startedAt: Instant
    /// The time after which no further write starts.
    let deadline: Instant
    /// The index of the next document to start.
    var next = 0
    /// The number of writes that have started and have no reply.
    var pendingWrites = 0
    var result = IngestResult()
    /// The first failure of a write. It fails the batch.
    var failure: Failure?
    /// The last document for each key that already had a write in flight. These start after the
    /// other documents, so a batch writes a key at most twice however often the key occurs.
    var deferred: [Key: (index: Int, write: Request)] = [:]
    /// The number of documents that count as stored because a deferred one replaces them.
    var replaced = 0
    var span: OpenSpan?

    init(id: UInt64, _ batch: IngestBatch, _ request: RequestID, now: Instant, timeout: Duration) {
        (self.id, self.batch, self.request) = (id, batch, request)
        (startedAt, deadline) = (now, now + timeout)
    }

    var hasUnstartedDocuments: Bool {
        guard case .none = failure else { return false }
        return next < batch.documents.count
    }

    var isFinished: Bool { !hasUnstartedDocuments && pendingWrites == 0 }

    /// Records a failed write. The document is rejected if a repeat would fail in the same way.
    mutating func record(_ reason: Failure, ofDocument index: Int) {
        pendingWrites -= 1
        guard reason.code == .tooLarge || reason.code == .badRequest else {
            failure = failure ?? reason
            return
        }
        let line = batch.documents.entries[index].line
        result.reject(IngestError(line: line, code: reason.code.rawValue, reason: reason.cause))
    }

    func writeID(of index: Int) -> RequestID {
        RequestID(.ingest, number: id << Self.indexBits | UInt64(index))
    }
}

/// The batches of documents that a node has accepted and not yet answered. Their writes start in
/// the order of arrival and share one session, so `PerKeySequencer` keeps those of a key in order.
struct IngestQueue {
    /// The maximum number of writes in flight. More would no longer fit the CPU's cache.
    static let maxPendingWrites = 2048
    /// The maximum while this many requests are on the general path, as at ONE or ALL. Each costs
    /// many times more there, and writes that wait beyond the retry timeout are sent again.
    static let maxPendingGeneralWrites = 256
    /// The maximum number of documents that one turn of the event loop starts.
    static let sliceCount = 1024
    /// The size in bytes after which a turn of the event loop starts no further document.
    static let sliceSize = 512 << 10
    /// How long a batch may take to start all of its writes.
    static let timeout = Duration.seconds(30)

    var batches: [RunningIngest] = []
    /// The total size of the batches in bytes.
    private(set) var bytes = 0
    var pendingWrites = 0
    /// The time at which this node last generated a key stem, in 1/65,536 of a millisecond.
    var lastStemTime: UInt64 = 0
    /// The HTTP requests that `--ingest-rate` still allows; nil before the first.
    var budget: RequestBudget?
    /// When a batch or a request was last refused because of overload or for lack of space.
    var lastRefusal: Instant?
    private var lastID: UInt64 = 0

    /// The position of the oldest batch that has documents to start.
    var current: Int? { batches.indices.first { batches[$0].hasUnstartedDocuments } }

    mutating func append(
        _ batch: IngestBatch, _ request: RequestID, now: Instant, timeout: Duration, span: OpenSpan?
    ) {
        lastID += 1
        batches.append(RunningIngest(id: lastID, batch, request, now: now, timeout: timeout))
        batches[batches.count - 1].span = span
        bytes += batch.documents.size
    }

    /// Counts the replies to writes.
    mutating func count(_ replies: [ComponentReplies.Reply]) {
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
    mutating func fail(with failure: Failure, where condition: (RunningIngest) -> Bool) {
        for index in batches.indices
        where batches[index].hasUnstartedDocuments && condition(batches[index]) {
            batches[index].failure = failure
        }
    }

    /// Removes and returns the batches that have nothing to start and no write in flight.
    mutating func takeFinished() -> [RunningIngest] {
        let finished = batches.filter(\.isFinished)
        guard !finished.isEmpty else { return [] }
        batches.removeAll(where: \.isFinished)
        for run in finished { bytes -= run.batch.documents.size }
        return finished
    }
}
