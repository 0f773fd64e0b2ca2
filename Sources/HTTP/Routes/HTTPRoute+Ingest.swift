import GrepvineDistCore

extension HTTPRoute {
    /// The bulk load of documents. Its handler lowers the body limit to the node's setting.
    static let ingest: [HTTPRoute] = [
        HTTPRoute(
            method: "POST", path: "/v1/ingest", name: "ingest",
            summary: "Store the JSON documents or text lines of a stream",
            permission: .operation(Operation(.set)), body: .streamed(limit: .max),
            badRequestStatus: 422, waitsForCapacity: true, parameters: ingestParameters,
            requestBody: ["application/json": .any, "application/x-ndjson": .binary],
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
            "The member with each key, such as id or user.id. Without it, keys are generated."),
        .query("format", .enumeration(["json", "lines"]), "JSON objects, or lines of any text."),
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
            .object([
                "stored": .integer, "rejected": .integer, "idempotent": .boolean,
                "errors": .array(
                    of: .object(["line": .integer, "code": .string, "reason": .string])),
                "request_id": .string,
            ])),
        .problem(403, "The user may write none of the keys."),
        .problem(409, "The Idempotency-Key was used with another body or other parameters."),
        .problem(413, "The body is too large."),
        .problem(422, "A parameter or the encoding is invalid, or every document was rejected."),
        .problem(429, "A rate limit was reached.", headers: retryAfter),
        .problem(503, "Some documents may not be stored; repeat the request.", headers: retryAfter),
    ]

    private static let retryAfter = ["Retry-After": "The number of seconds to wait."]
}
