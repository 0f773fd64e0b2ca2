import Grepvine
import GrepvineDataTypes
import GrepvineDistCore
import GrepvineDocuments
import GrepvineTransport

/// Sends the batches of an import to the cluster's nodes in turn, and repeats failed requests on
/// other nodes.
///
/// `@unchecked Sendable`: the mutable properties are only accessed under `lock`.
final class BatchSender: @unchecked Sendable {
    /// How long a node gets no batches after a request to it has failed.
    private static let avoidance = Duration.seconds(5)

    private let client: GrepvineClient
    private let template: IngestBatch
    private let retries: RetryPolicy
    private let nodes: [GrepvineAddress]
    private let lock = Lock()
    private var turn = Int.random(in: 0..<1024)
    private var currentWindow = 1
    private var avoidedUntil: [GrepvineAddress: Instant] = [:]
    private var currentTotals = IngestResult()

    /// - Parameter template: A batch without documents, which has the options of the import.
    init(
        client: GrepvineClient, nodes: [GrepvineAddress], template: IngestBatch,
        retries: RetryPolicy
    ) {
        self.client = client
        self.nodes = nodes
        self.template = template
        self.retries = retries
    }

    /// The number of batches to have in flight. It grows to two for each node while replies are
    /// prompt, and is halved by a slow one, so that they do not all time out in a queue.
    var window: Int { lock.withLock { currentWindow } }

    /// The stored and unconfirmed documents of all requests that have ended, also in a failure.
    var totals: IngestResult { lock.withLock { currentTotals } }

    private func addToTotals(stored: Int, of attempted: Int) {
        lock.withLock {
            currentTotals.stored += stored
            currentTotals.unconfirmed += attempted - stored
        }
    }

    /// Stores a batch. After a failure, some of its lines may be stored.
    func send(_ batch: ImportBatch) async throws(GrepvineError) -> IngestResult {
        var result = batch.rejections
        for step in batch.steps {
            switch step {
            case .ingest(let documents): result.add(try await ingest(documents, batch.isOrdered))
            case .restore(let record, let line): result.add(try await restore(record, line: line))
            }
        }
        return result
    }

    private func ingest(_ documents: DocumentBuffer, _ isOrdered: Bool)
        async throws(GrepvineError)
        -> IngestResult
    {
        var batch = template
        batch.documents = documents
        let firstTimeout = client.configuration.timeout
        var timeout = Backoff(from: firstTimeout, to: firstTimeout * 8)
        // Every attempt writes the same keys in the same order, so their counts do not add up.
        var stored = 0
        var attempted = 0
        defer { addToTotals(stored: stored, of: attempted) }
        return try await retries.run { () throws(GrepvineError) in
            let node = nextNode(isOrdered)
            let start = SystemClock.instant()
            defer { adjustWindow(latency: SystemClock.instant() - start) }
            var hasCounts = false
            do throws(GrepvineError) {
                let result = try await client.ingest(batch, at: node, timeout: timeout.current)
                hasCounts = true
                stored = max(stored, result.stored)
                attempted = max(attempted, result.stored + result.unconfirmed)
                if let failure = result.failure { throw failure }
                attempted = stored
                return result
            } catch {
                if !hasCounts, !error.isDefinite { attempted = documents.count }
                if error.code == .timedOut { _ = timeout.next() }
                let end = SystemClock.instant() + Self.avoidance
                if let node { lock.withLock { avoidedUntil[node] = end } }
                throw error
            }
        }
    }

    private func adjustWindow(latency: Duration) {
        let isPrompt = latency < client.configuration.timeout / 5
        lock.withLock {
            let wanted = isPrompt ? currentWindow + 1 : currentWindow / 2
            currentWindow = max(1, min(wanted, 2 * nodes.count, 16))
        }
    }

    /// Returns the next node that has not failed recently, or nil to let the client choose.
    /// Ordered batches stay with one node, so that one clock assigns their versions.
    private func nextNode(_ isOrdered: Bool) -> GrepvineAddress? {
        let now = SystemClock.instant()
        return lock.withLock {
            let usable = nodes.filter { avoidedUntil[$0] ?? now <= now }
            if !isOrdered { turn += 1 }
            return usable.isEmpty ? nil : usable[turn % usable.count]
        }
    }

    private func restore(_ record: ExportRecord, line: Int) async throws(GrepvineError)
        -> IngestResult
    {
        func rejection(_ code: String, _ reason: String) -> IngestResult {
            IngestResult(rejected: 1, errors: [IngestError(line: line, code: code, reason: reason)])
        }
        let key = template.prefix + record.key
        if let reason = GrepvineKey.validationError(key) {
            return rejection(IngestError.invalidKey, reason)
        }
        var value = StoredValue(
            recordBytes: record.value, record.contentType, recordExpiry: record.expiry)
        if case .after(let lifetime) = template.expiration {
            value.expiry = SystemClock.now().wall + lifetime
        }
        let writer = RestoreWriter(client: client, level: template.consistency)
        var stored = 0
        defer { addToTotals(stored: stored, of: 1) }
        let failure = try await writer.rejection(writing: value, to: GrepvineKey(key), retries)
        if failure == nil { stored = 1 }
        return failure.map { rejection($0.code.rawValue, $0.cause) } ?? IngestResult(stored: 1)
    }
}
