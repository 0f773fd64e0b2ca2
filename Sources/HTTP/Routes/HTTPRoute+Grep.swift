import GrepvineDistCore
import GrepvineReports

extension HTTPRoute {
    /// The two forms of a grep. `GrepRequestBuilder` checks their options.
    static let grep: [HTTPRoute] = [
        HTTPRoute(
            method: "GET", path: "/v1/grep", name: "grep",
            summary: "Search the documents, with options in the query",
            permission: .operation(Operation(.grep)), checksQuery: false,
            parameters: [.query("pattern", .string, "A regular expression.")]
                + GrepOption.table.map { option in
                    .query(option.name, option.querySchema, option.help)
                } + GrepFollowOptions.all.map { .query($0.key, .flag, $0.value) },
            responses: grepResponses, handler: { _ in HTTPGrepHandler() }),
        HTTPRoute(
            method: "POST", path: "/v1/grep", name: "grepWithBody",
            summary: "Search the documents, with options in the body",
            permission: .operation(Operation(.grep)), body: .buffered(limit: 1 << 20),
            isReadOnly: true, checksQuery: false, requestBody: ["application/json": grepBody],
            responses: grepResponses, handler: { _ in HTTPGrepHandler() }),
    ]

    private static var grepBody: OpenAPISchema {
        var options = grepOptionSchemas
        for (name, _) in GrepFollowOptions.all { options[name] = .boolean }
        options["pattern"] = .string
        return .object(optional: options).closed
    }

    static var grepOptionSchemas: [String: OpenAPISchema] {
        var options: [String: OpenAPISchema] = [:]
        for option in GrepOption.table {
            options[option.name] =
                option.isRepeatable
                ? .anyOf(option.schema, .array(of: option.schema)) : option.schema
        }
        return options
    }

    private static let grepResponses = [
        OpenAPIResponse(
            200,
            "One JSON record for each hit or group, then a record of the type summary or error."
                + " With follow, the other records are those of /v1/changes.",
            content: [HTTPGrepHandler.contentType: .any]),
        .problem(413, "The pattern or the query is too large."),
    ]
}

extension GrepOption {
    fileprivate var querySchema: OpenAPISchema {
        if case .flag = kind { return .flag }
        return isRepeatable ? .array(of: schema) : schema
    }

    fileprivate var schema: OpenAPISchema {
        if case .flag = kind { return .boolean }
        if case .number(let range, _) = kind { return .integer(in: range) }
        return .string
    }
}
