import GrepvineDistCore
import GrepvineDocuments
import GrepvineEngine
import GrepvineJSON
import GrepvineNodeCore
import GrepvineServices
import GrepvineTransport

/// The handler of `POST /v1/ingest` (docs/design/jobs.md). It splits the body into batches, and
/// reads no further while `maxBatchesInFlight` of them wait for their writes.
struct HTTPIngestHandler: HTTPHandler {
    static let maxParameterLength = 1024
    /// The number of keys up to which every repetition is counted.
    static let maxComparedKeys = 40_000
    private static let maxBatchesInFlight = 6
    /// The age after which a body without a length is no longer held.
    private static let maxStreamDelay = Duration.seconds(5)

    /// A batch without documents that holds the request's parameters.
    private var template: IngestBatch
    private var splitter: DocumentSplitter
    /// Whether documents are written before their batch is full, if no more input is at hand. A
    /// table of known length waits, so that an error in its first batch leaves nothing stored.
    private var writesEarly = true
    private var repeatedKeys = RepeatedKeyCounter(capacity: Self.maxComparedKeys / 2)
    /// The state of a request that has an `Idempotency-Key`.
    private var idempotent: IdempotentIngest?
    /// The bytes and documents of each batch in flight, by request number.
    private var inFlight: [UInt64: (size: Int, count: Int)] = [:]
    /// Whether the splitter has received the whole body.
    private var isSplit = false
    /// Whether the batches stay in the splitter until it is known that all of them fit. A repeat
    /// gets new keys, so a request that is stored in part would leave copies.
    private var isHolding = false
    private var result = IngestResult()
    private var failure: HTTPProblem?

    init(_ call: HTTPCall) throws(HTTPProblem) {
        let syntax = try DocumentSplitter.Syntax(parametersOf: call)
        template = try IngestBatch(parametersOf: call, syntax)
        splitter = DocumentSplitter(
            maxDocumentSize: call.node.limits.maxValueSize, syntax: syntax)
        idempotent = try IdempotentIngest(call, template, syntax)
        if case .table = syntax { writesEarly = call.request.framing == .chunked }
        template.scope = call.caller.ingestScope
        if case .generated = template.keys { isHolding = idempotent == nil }
    }

    var progress: IngestResult? {
        var counts = result
        for batch in inFlight.values { counts.unconfirmed += batch.count }
        return counts
    }

    var wantsBody: Bool {
        failure == nil && (isHolding || !splitter.hasBatch)
            && inFlight.count < Self.maxBatchesInFlight
    }

    mutating func start(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem) {
        if let failure = call.node.admitIngestRequest() { throw HTTPProblem(failure) }
        let settings = call.node.configuration.ingest
        call.bodyLimit = settings.maxBodySize
        if idempotent != nil { call.bodyLimit = min(call.bodyLimit, settings.maxIdempotentSize) }
    }

    mutating func receive(
        body: UnsafeRawBufferPointer, _ call: inout HTTPCall, _ output: inout IOBuffer
    ) throws(HTTPProblem) {
        if idempotent?.append(body) == nil {
            splitter.append(body)
            try checkSpace(call)
            submitBatches(&call)
            if let failure, inFlight.isEmpty { throw failure }
            // `resume` submits the first documents even if the client sends no more for a while.
            // A yield restarts the client timeout, so a part of a document must not cause one.
            if writesEarly, !isHolding, inFlight.isEmpty, splitter.canFlush { call.yield() }
        }
        updateReservation(&call)
    }

    mutating func endBody(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem) {
        guard idempotent?.claim(&call) == nil else { return }
        splitter.finish()
        try checkSpace(call)
        isSplit = true
        isHolding = false
        try proceed(&call, &output)
    }

    mutating func failBody(_ problem: HTTPProblem) throws(HTTPProblem) {
        guard !inFlight.isEmpty else { throw problem }
        failure = problem
    }

    mutating func resume(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem) {
        if writesEarly, !isHolding, inFlight.isEmpty, idempotent == nil { splitter.flush() }
        try proceed(&call, &output)
    }

    mutating func deliver(
        _ response: Response, _ number: UInt64, _ call: inout HTTPCall, _ output: inout IOBuffer
    ) throws(HTTPProblem) {
        if inFlight.removeValue(forKey: number) != nil {
            switch response {
            case .ingested(let part):
                result.add(part)
                for hash in part.keyHashes { repeatedKeys.add(hash) }
                failure = failure ?? part.failure.map(HTTPProblem.retryLater)
            case .failure(let reason): failure = failure ?? HTTPProblem.retryLater(reason)
            default: throw HTTPProblem(unexpected: response)
            }
        } else if let outcome = try idempotent?.deliver(response, &call) {
            return respond(outcome.result, isRepeated: outcome.isRepeated, &call, &output)
        }
        try proceed(&call, &output)
    }

    /// Submits what is ready, and ends the request when no batch is left.
    private mutating func proceed(
        _ call: inout HTTPCall, _ output: inout IOBuffer
    ) throws(HTTPProblem) {
        guard idempotent?.isWriting != false else { return }
        submitBatches(&call)
        if idempotent != nil { splitHeldBody(&call) }
        updateReservation(&call)
        // A failure waits for the other batches, which could otherwise overtake the client's retry.
        guard inFlight.isEmpty else { return }
        if let failure { throw failure }
        guard isSplit else { return }
        if result.rejected > 0 { logRejections(call) }
        let needsHint = result.isWrongFormat && !template.isText
        if needsHint {
            result = IngestResult(rejected: result.rejected, errors: [result.errors[0]])
        }
        if result.stored == 0, result.rejected > 0 { throw .allRejected(result, hints: needsHint) }
        guard idempotent?.complete(result, &call) == nil else { return }
        respond(result, isRepeated: false, &call, &output)
    }

    /// Passes the body of an idempotent request to the splitter, a few blocks in each turn.
    private mutating func splitHeldBody(_ call: inout HTTPCall) {
        for _ in 0..<8 {
            guard wantsBody, !isSplit else { return }
            if let block = idempotent?.nextBlock() {
                splitter.append(block)
            } else {
                splitter.finish()
                isSplit = true
            }
            submitBatches(&call)
        }
        call.yield()
    }

    /// Refuses held documents that do not fit, and releases them if there is plenty of space.
    private mutating func checkSpace(_ call: HTTPCall) throws(HTTPProblem) {
        while isHolding {
            let hasMoreRows = splitter.convertRows()
            try checkHeldDocuments(call)
            if !hasMoreRows { return }
        }
    }

    private mutating func checkHeldDocuments(_ call: HTTPCall) throws(HTTPProblem) {
        let count = splitter.heldCount
        let isStream = call.request.framing == .chunked
        let size = splitter.heldBytes + count * template.prefix.count
        do throws(GrepvineError) {
            isHolding = try call.node.mustHoldIngest(
                size: size, count: count, reserved: call.bodyBytes, isStream: isStream)
        } catch {
            throw HTTPProblem.retryLater(error)
        }
        if isStream, call.node.now.instant - call.started > Self.maxStreamDelay {
            isHolding = false
        }
    }

    private mutating func submitBatches(_ call: inout HTTPCall) {
        while !isHolding, failure == nil, inFlight.count < Self.maxBatchesInFlight,
            let next = splitter.nextBatch()
        {
            result.add(next.rejections)
            call.node.metrics.ingest.rejectedDocuments += UInt64(next.rejections.rejected)
            guard !next.documents.isEmpty else { continue }
            var batch = template
            batch.documents = next.documents
            if case .generated = batch.keys {
                batch.keys = .generated(
                    stem: idempotent?.stem ?? call.node.nextIngestKeyStem())
            }
            let number = call.submit(.ingest(batch))
            inFlight[number] = (next.documents.size, next.documents.count)
        }
        if failure == nil, let error = splitter.failure {
            failure = .badRequest(error.message(optionPrefix: "the parameter "))
        }
    }

    /// Counts the memory that the request holds towards the `MemoryBudget`.
    private func updateReservation(_ call: inout HTTPCall) {
        var held = splitter.heldBytes + repeatedKeys.heldBytes + (idempotent?.heldBytes ?? 0)
        for batch in inFlight.values { held += batch.size }
        call.holdBody(held)
    }

    private func logRejections(_ call: HTTPCall) {
        guard let first = result.errors.first else { return }
        if result.errors.contains(where: { $0.code == IngestError.permissionDenied }) {
            call.node.record(
                .key(template.prefix), of: call.caller, in: "toplevel")
        }
        call.node.warn(
            "ingest-rejected",
            [
                "request_id": .text(call.id), "stored": .count(result.stored),
                "rejected": .count(result.rejected), "line": .count(first.line),
                "code": .text(first.code),
            ])
    }

    private func respond(
        _ result: IngestResult, isRepeated: Bool, _ call: inout HTTPCall, _ output: inout IOBuffer
    ) {
        let id = call.id
        let repeatedKeys = repeatedKeys.count
        call.respond(200, &output) { json in
            result.write(to: &json)
            if repeatedKeys > 0 { json.member("repeated_keys", repeatedKeys) }
            json.member("idempotent", isRepeated)
            json.member("request_id", id)
        }
    }
}
