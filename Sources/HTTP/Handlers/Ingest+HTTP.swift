import GrepvineDistCore
import GrepvineDocuments
import GrepvineJSON

extension IngestBatch {
    /// Creates a batch without documents from the query of `POST /v1/ingest`.
    init(parametersOf call: HTTPCall, _ syntax: DocumentSplitter.Syntax) throws(HTTPProblem) {
        let prefix = call.parameter("prefix") ?? []
        let field = call.parameter("key")
        let limit = HTTPIngestHandler.maxParameterLength
        guard max(prefix.count, field?.count ?? 0) <= 4 * limit,
            [prefix, field ?? []].allSatisfy({ $0.count { $0 & 0xc0 != 0x80 } <= limit })
        else { throw .badRequest("prefix and key may have at most \(limit) characters") }
        guard field != [] else { throw .badRequest("key must name a member of the documents") }
        self.init(prefix: prefix, keys: field.map(Keys.field) ?? .generated(stem: []))
        isText = syntax == .text
        guard !isText || field == nil else {
            throw .badRequest("key cannot be used with format=lines")
        }
        listsKeys = field != nil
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

extension DocumentSplitter.Syntax {
    private static let tableParameters = ["separator", "numeric", "decimal"]

    /// Reads the query of `POST /v1/ingest`. Without `format`, the content type decides.
    init(parametersOf call: HTTPCall) throws(HTTPProblem) {
        let header = call.request.header("content-type")?.lowercased() ?? ""
        let type = String(header.prefix { $0 != ";" && $0 != " " })
        guard !type.hasPrefix("multipart/") else {
            throw .badRequest(
                "the body is a multipart form; send the file itself, as `curl --data-binary` does")
        }
        let declared: InputFormat =
            type.hasSuffix("csv") ? .csv : type.hasSuffix("tab-separated-values") ? .tsv : .json
        let format: InputFormat = try call.choice("format") ?? declared
        guard format.isTable else {
            if let name = Self.tableParameters.first(where: { call.parameter($0) != nil }) {
                throw .badRequest("\(name) requires format=csv or format=tsv")
            }
            let hasNoArray = ["ndjson", "jsonl", "jsonlines"].contains { type.hasSuffix($0) }
            self = format == .lines ? .text : hasNoArray ? .jsonSequence : .json
            return
        }
        let numeric = (call.text("numeric") ?? "").split(separator: ",").map { String($0) }
        self = .table(
            TableOptions(
                expectsTabs: format == .tsv, separator: try call.choice("separator"),
                numericColumns: numeric, decimalMark: try call.choice("decimal"),
                keyColumn: call.parameter("key")))
    }

    /// The bytes that distinguish the options of a table. Other input has none.
    var fingerprint: [UInt8] {
        guard case .table(let options) = self else { return [] }
        return JSONWriter.record { json in
            json.member("tabs", options.expectsTabs)
            json.member("separator", options.separator?.rawValue)
            json.member("numeric", options.numericColumns)
            json.member("decimal", options.decimalMark?.rawValue)
        }
    }
}

extension HTTPCall {
    /// Returns the value of a query parameter that is one of a few words.
    fileprivate func choice<Choice: CaseIterable & RawRepresentable<String>>(_ name: String)
        throws(HTTPProblem) -> Choice?
    {
        guard let text = text(name) else { return nil }
        if let choice = Choice(rawValue: text) { return choice }
        let words = Choice.allCases.map(\.rawValue).joined(separator: ", ")
        throw .badRequest("\(name) must be one of \(words)")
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
                + (hints ? "; " + IngestResult.formatHint("format=") : ""))
    }

    /// Adds what an ingest request has written before it failed.
    mutating func report(_ progress: IngestResult) {
        ingestResult = progress
        guard progress.stored + progress.unconfirmed > 0 else { return }
        detail += "; \(progress.stored.counted("document was", "documents were")) stored"
        if progress.unconfirmed > 0 { detail += ", and \(progress.unconfirmed) more may be" }
    }
}
