import GrepvineDistCore
import GrepvineJSON

extension IngestBatch {
    /// Creates a batch without documents from the query of `POST /v1/ingest`.
    init(parametersOf call: HTTPCall) throws(HTTPProblem) {
        let prefix = call.parameter("prefix") ?? []
        let field = call.parameter("key")
        let limit = HTTPIngestHandler.maxParameterLength
        guard max(prefix.count, field?.count ?? 0) <= 4 * limit,
            [prefix, field ?? []].allSatisfy({ $0.count { $0 & 0xc0 != 0x80 } <= limit })
        else { throw .badRequest("prefix and key may have at most \(limit) characters") }
        guard field != [] else { throw .badRequest("key must name a member of the documents") }
        self.init(prefix: prefix, keys: field.map(Keys.field) ?? .generated(stem: []))
        let format = call.text("format") ?? "json"
        isText = format == "lines"
        guard isText ? field == nil : format == "json" else {
            throw .badRequest("format must be json or lines, and key requires json")
        }
        expiration = .keep
        // The parameter comes last, so it overrides the header.
        for case let text? in [call.request.header(KeyRequest.ttlHeader), call.text("ttl")] {
            guard let lifetime = PrefixRule.Lifetime(text) else {
                throw .badRequest("ttl must be never, or a duration from 1ms to 36500d, such as 7d")
            }
            expiration = lifetime.expiration
        }
        consistency = try call.consistency()
    }
}

extension IngestResult {
    /// Writes the members that a reply and a problem have in common.
    func write(to json: inout JSONWriter) {
        json.member("stored", stored)
        json.member("rejected", rejected)
        json.objects("errors", of: errors) { json, error in
            json.member("line", error.line)
            json.member("code", error.code)
            json.member("reason", error.reason)
        }
    }
}

extension HTTPProblem {
    /// Returns the problem for a failure that may not recur. Its status is 503 whatever the code,
    /// because that is the one status after which all log shippers keep their data.
    static func retryLater(_ failure: GrepvineError) -> HTTPProblem {
        let detail = "\(failure.cause); repeat the request"
        return HTTPProblem(503, failure.code.rawValue, detail, headers: [retryAfter])
    }

    /// Returns the problem for a request of which no document could be stored.
    static func allRejected(_ result: IngestResult, hints: Bool) -> HTTPProblem {
        let isDenied = result.errors.contains { $0.code == IngestError.permissionDenied }
        let first = result.errors.first.map { " (line \($0.line): \($0.reason))" } ?? ""
        return HTTPProblem(
            isDenied ? 403 : 422, isDenied ? IngestError.permissionDenied : "documents-rejected",
            "every document was rejected\(first); nothing was written"
                + (hints ? "; " + IngestResult.formatHint("format=lines") : ""))
    }

    /// Adds what an ingest request has written before it failed.
    mutating func report(_ progress: IngestResult) {
        ingestResult = progress
        guard progress.stored + progress.unconfirmed > 0 else { return }
        detail += "; \(progress.stored.counted("document was", "documents were")) stored"
        if progress.unconfirmed > 0 { detail += ", and \(progress.unconfirmed) more may be" }
    }
}
