import GrepvineDistCore
import GrepvineDocuments

extension HTTPRoute {
    /// The bulk load of documents. Its handler lowers the body limit to the node's setting.
    static let ingest: [HTTPRoute] = [
        HTTPRoute(
            method: "POST", path: "/v1/ingest", name: "ingest",
            summary: "Store the JSON documents, table rows or text lines of a stream",
            permission: .operation(Operation(.set)), body: .streamed(limit: .max),
            badRequestStatus: 422, waitsForCapacity: true, parameters: ingestParameters,
            requestBody: [
                "application/json": .any, "application/x-ndjson": .binary, "text/csv": .binary,
                "text/tab-separated-values": .binary,
            ],
            isBodyRequired: false, responses: ingestResponses,
            handler: { (call) throws(HTTPProblem) in try HTTPIngestHandler(call) })
    ]

    private static let ingestLifetime: OpenAPISchema = .string(
        matching: "^(never|[0-9]+(\\.[0-9]*)?(us|µs|ms|s|m|min|h|d))$")

    private static let ingestParameters: [OpenAPIParameter] = [
        .query(
            "prefix", .string(length: 0...HTTPIngestHandler.maxParameterLength),
            "The text before each key."),
        .query(
            "key", .string(length: 1...HTTPIngestHandler.maxParameterLength),
            "The member or column with each key, such as id or user.id. Default: generated keys."),
        .query(
            "format", .enumeration(InputFormat.allCases.map(\.rawValue)),
            "JSON objects, lines of any text, or a table. Default: by the content type, or json."),
        .query("numeric", .string, "The columns of a table that hold numbers, such as total,tax."),
        .query(
            "decimal", .enumeration(TableOptions.DecimalMark.allCases.map(\.rawValue)),
            "The decimal mark of those numbers, if the table leaves it open."),
        .query(
            "separator", .enumeration(TableOptions.Separator.allCases.map(\.rawValue)),
            "The separator of a table's cells, if the header leaves it open."),
        .query("ttl", ingestLifetime, "The lifetime of the documents, such as 90s, 7d or never."),
        .header("Grepvine-TTL", ingestLifetime, "The lifetime, unless the query has one."),
        .query(
            "consistency", .enumeration(GrepvineConsistency.allCases.map(\.rawValue)),
            "The consistency level of the writes."),
        .header(
            "Idempotency-Key", .string(length: 1...IdempotentIngest.maxKeyLength),
            "A name for the request, so that repeating it changes nothing."),
    ]

    private static let ingestResponses: [OpenAPIResponse] = [
        .json(
            200, "Every document that was not rejected has reached its consistency level.",
            .object(
                [
                    "stored": .integer, "rejected": .integer, "idempotent": .boolean,
                    "errors": .array(
                        of: .object(["line": .integer, "code": .string, "reason": .string])),
                    "request_id": .string,
                ], optional: ["repeated_keys": .integer])),
        .problem(403, "The user may write none of the keys."),
        .problem(409, "The Idempotency-Key was used with another body or other parameters."),
        .problem(413, "The body is too large."),
        .problem(422, "A parameter or the body is invalid, or every document was rejected."),
        .problem(429, "A rate limit was reached.", headers: retryAfter),
        .problem(503, "Some documents may not be stored; repeat the request.", headers: retryAfter),
    ]

    private static let retryAfter = ["Retry-After": "The number of seconds to wait."]
}
