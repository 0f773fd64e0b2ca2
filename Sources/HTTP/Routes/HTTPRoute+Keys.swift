import GrepvineDistCore
import GrepvineJSON

extension HTTPRoute {
    /// The routes that read, write and list keys (docs/design/front-ends.md).
    static let keys = [listKeys, getKey, putKey, patchKey, deleteKey, describeFolder]

    private static let keyPath = "/v1/keys/{key}"

    private static let listKeys = HTTPRoute(
        method: "GET", path: "/v1/keys", name: "listKeys", summary: "List keys in order, in pages",
        permission: .operation(Operation(.grep)),
        parameters: [
            .query("prefix", .string, "Lists only the keys that start with these bytes."),
            .query("delimiter", .array(of: .string), "Groups keys at the first of up to four."),
            .query("limit", .integer(in: KeyListHandler.limits), "The page size; 1000 by default."),
            .query("cursor", .string(matching: KeySchemas.token), "The previous page's cursor."),
            KeySchemas.consistency(GrepQuery.Consistency.allCases.map(\.rawValue)),
        ],
        responses: [
            .json(200, "One page.", KeySchemas.page, headers: KeySchemas.staleHeader),
            .problem(503, "Some partitions could not be listed."),
        ], handler: { (call) throws(HTTPProblem) in try KeyListHandler(call) })

    private static let getKey = HTTPRoute(
        method: "GET", path: keyPath, name: "getKey", summary: "Read a value or a part of it",
        permission: .checkedByHandler, waitsForCapacity: true,
        parameters: KeySchemas.common + [
            .query(
                "lines", .string(matching: "^0*[1-9][0-9]*(-(0*[1-9][0-9]*)?)?$"),
                "A range of lines, such as 10-20, 10- or 10. The first line is 1."),
            .query(
                "path", .string,
                "A JSON path (RFC 9535). A singular one returns its value, any other an array."),
            .query("decode", .flag, "Returns the decoded text of a string or a collection."),
            .header("Range", .string, "One range of bytes. Any other value is ignored."),
            .header("If-Range", .string, "Ignores Range unless the value has this entity tag."),
        ],
        responses: [
            OpenAPIResponse(
                200, "The value, or the requested lines or path.", content: KeySchemas.value,
                headers: KeySchemas.readHeaders),
            OpenAPIResponse(
                206, "The requested bytes.", content: KeySchemas.value,
                headers: KeySchemas.readHeaders),
            OpenAPIResponse(
                304, "If-None-Match lists the version.", headers: KeySchemas.readHeaders),
            .problem(404, "The key or the path does not exist.", headers: KeySchemas.readHeaders),
            .problem(
                409,
                "The key holds a collection, and decode is off or lost to writes;"
                    + " or there is a path, and the value is not JSON.",
                headers: KeySchemas.readHeaders),
            .problem(412, "If-Match does not list the version.", headers: KeySchemas.readHeaders),
            .problem(416, "The range selects nothing.", headers: KeySchemas.readHeaders),
            .problem(422, "The value cannot be decoded, or the path exceeds a limit."),
        ], handler: { (call) throws(HTTPProblem) in try KeyReadHandler(call) })

    private static let putKey = HTTPRoute(
        method: "PUT", path: keyPath, name: "putKey", summary: "Store a value",
        // The handler lowers the limit to max-value-size.
        permission: .checkedByHandler,
        body: .buffered(limit: 16 << 20),
        waitsForCapacity: true,
        parameters: KeySchemas.common + [
            .query("ttl", KeySchemas.lifetime, "The lifetime, such as 90s or 7d; never; or keep."),
            .header("Grepvine-TTL", KeySchemas.lifetime, "The lifetime, unless the query has one."),
        ], requestBody: KeySchemas.value, isBodyRequired: false,
        responses: [
            OpenAPIResponse(
                201, "A conditional write created the key.", headers: KeySchemas.writeHeaders),
            OpenAPIResponse(204, "The value is stored.", headers: KeySchemas.writeHeaders),
            .problem(413, "The value exceeds max-value-size."),
            .problem(422, "The value is not valid JSON, or violates the schema of its prefix."),
        ] + KeySchemas.writeProblems,
        handler: { (call) throws(HTTPProblem) in try KeyWriteHandler(call) })

    private static let patchKey = HTTPRoute(
        method: "PATCH", path: keyPath, name: "patchKey",
        summary: "Change members of a JSON document with a merge patch (RFC 7396)",
        permission: .checkedByHandler, body: .buffered(limit: 16 << 20), waitsForCapacity: true,
        parameters: KeySchemas.common,
        requestBody: [KeyWriteHandler.patchType: .any, "application/json": .any],
        responses: [
            OpenAPIResponse(204, "The patch is applied.", headers: KeySchemas.writeHeaders),
            .problem(404, "The key does not exist."),
            .problem(409, "The value is not JSON, or the write lost to concurrent writes."),
            .problem(412, "The precondition does not hold; nothing was written."),
            .problem(413, "The patch or its result is too large."),
            .problem(422, "The patch is not valid JSON, or its result violates the schema."),
        ], handler: { (call) throws(HTTPProblem) in try KeyWriteHandler(call) })

    private static let deleteKey = HTTPRoute(
        method: "DELETE", path: keyPath, name: "deleteKey", summary: "Delete a key",
        permission: .checkedByHandler, waitsForCapacity: true, parameters: KeySchemas.common,
        responses: [
            OpenAPIResponse(204, "The key is deleted.", headers: KeySchemas.deleteHeaders),
            .problem(404, "The key did not exist.", headers: KeySchemas.deleteHeaders),
        ] + KeySchemas.writeProblems,
        handler: { (call) throws(HTTPProblem) in try KeyWriteHandler(call) })

    private static let describeFolder = HTTPRoute(
        method: "PROPFIND", path: keyPath, name: "describeFolder",
        summary: "Report that a folder exists, for WebDAV clients such as sccache",
        permission: .operation(Operation(.set)),
        parameters: [
            .path("key", .string(matching: "/$"), "A prefix that ends in a slash."),
            .header("Depth", .enumeration(["0"]), "Must be 0."),
        ],
        responses: [
            OpenAPIResponse(
                207, "The path is a collection.",
                content: [FolderPropertiesHandler.contentType: .any])
        ], handler: { _ in FolderPropertiesHandler() })
}

/// The parts of the OpenAPI description that the routes for keys share.
private enum KeySchemas {
    static let token = "^[A-Za-z0-9_-]*$"
    static let lifetime = OpenAPISchema.string(
        matching: #"^(never|keep|[0-9]+(\.[0-9]*)?(us|µs|ms|s|m|min|h|d))$"#)
    static let value: [String: OpenAPISchema] = [
        "application/json": .any, "text/plain": .string, "application/octet-stream": .binary,
    ]

    static let common: [OpenAPIParameter] = [
        .path(
            "key", OpenAPISchema.string.with("minLength", .number(1)),
            "The key, with slashes or percent escapes. The request head limits its length."),
        consistency(GrepvineConsistency.allCases.map(\.rawValue)),
        .header("If-Match", tags, "The key must have one of these versions, or any for *."),
        .header("If-None-Match", tags, "The key must have none of these versions, or none for *."),
        .header("Grepvine-Session", .string(matching: token), "The token of the previous write."),
    ]

    static func consistency(_ names: [String]) -> OpenAPIParameter {
        .query(
            "consistency", .enumeration(names.map { $0.lowercased() } + names),
            "The consistency level. The node has a default.")
    }

    static let page = OpenAPISchema.object([
        "keys": .array(
            of: .anyOf(
                .object(["key": .string, "version": .string]).closed,
                .object(["key_bytes": .string, "version": .string]).closed)),
        "prefixes": .array(
            of: .anyOf(
                .object(["prefix": .string]).closed, .object(["prefix_bytes": .string]).closed)),
        "cursor": OpenAPISchema.string.orNull,
    ]).closed

    static let writeProblems: [OpenAPIResponse] = [
        .problem(409, "The write lost to concurrent writes."),
        .problem(412, "The precondition does not hold; nothing was written."),
    ]

    static let staleHeader = ["Grepvine-May-Be-Stale": "Present if a newer write may exist."]
    static let deleteHeaders = [
        "Grepvine-Session": "The token with which later requests read this write.",
        "Grepvine-Replicas-Missing": missing,
    ]
    static let writeHeaders = deleteHeaders.merging(valueHeaders) { first, _ in first }
    static let readHeaders = [
        "Grepvine-Replicas-Missing": missing,
        "Grepvine-Lines": "The numbers of the returned lines and the number of all, as 10-20/345.",
        "Grepvine-Encodings": "With decode, the encodings of the value, separated by commas.",
        "Grepvine-Unreadable": "With decode, present if a part of the value was not decoded.",
        "Grepvine-Size": "With the status 409, the size of the collection in bytes.",
        "Content-Range": "The offsets of the returned bytes and the number of all.",
    ].merging(valueHeaders) { first, _ in first }.merging(staleHeader) { first, _ in first }

    private static let tags = OpenAPISchema.string(
        matching: #"^(\*|[ \t,]*((W/)?"[^"]*"[ \t]*(,[ \t,]*|$))*)$"#)
    private static let missing = "The number of the key's replicas that are unreachable, if any."
    private static let valueHeaders = [
        "ETag": "The version of the value, in double quotes.",
        "Grepvine-TTL": "The remaining lifetime, such as 59500ms, if the value expires.",
    ]
}
