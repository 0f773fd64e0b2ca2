import GrepvineDistCore
import GrepvineReports
import GrepvineServices
import GrepvineTransport

extension HTTPRoute {
    static let statistics = [
        HTTPRoute(
            method: "GET", path: "/v1/stats", name: "getStats",
            summary: "Count the keys with a prefix, and their bytes",
            permission: .operation(Operation(.grep)),
            parameters: [
                .query("prefix", .string, "Selects the keys that begin with these bytes.")
            ],
            responses: [
                .json(200, "The totals, also if they are incomplete.", statisticsSchema)
            ], handler: { _ in StatisticsHandler(isTop: false) }),
        HTTPRoute(
            method: "GET", path: "/v1/top", name: "getTop",
            summary: "List the hottest keys, and the largest keys and prefixes",
            permission: .operation(Operation(.grep)),
            parameters: [
                .query("prefix", .string, "Selects the keys that begin with these bytes."),
                .query("limit", .integer(in: StatisticsQuery.limits), "Rows; 10 by default."),
                .query("sizes", .flag, "If false, lists only the hot keys, which is cheap."),
            ],
            responses: [.json(200, "The lists, also if they are incomplete.", topSchema)],
            handler: { _ in StatisticsHandler(isTop: true) }),
    ]

    private static var topSchema: OpenAPISchema {
        let rows = OpenAPISchema.array(of: .object())
        return .object(["complete": .boolean, "hot": rows, "largest": rows, "prefixes": rows])
    }

    private static var statisticsSchema: OpenAPISchema {
        let totals: [String: OpenAPISchema] = [
            "keys": .integer, "expiring_keys": .integer, "bytes": .integer,
        ]
        let others: [String: OpenAPISchema] = [
            "complete": .boolean, "missing_partitions": .integer, "reasons": .array(of: .string),
            "types": OpenAPISchema.object()
                .with("additionalProperties", OpenAPISchema.object(totals).json),
        ]
        return .object(totals.merging(others) { $1 })
    }
}

/// Returns the statistics of the keys that have a prefix and that the caller may search.
private struct StatisticsHandler: HTTPHandler {
    let isTop: Bool
    var isCancelledByHalfClose: Bool { true }

    func endBody(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem) {
        var query = StatisticsQuery(prefix: try call.keyPrefix())
        query.restriction = call.caller.grepRestriction
        if isTop {
            query.limit = try call.limit(in: StatisticsQuery.limits) ?? 10
            query.includesSizes = try call.flag("sizes") != false
        }
        call.submit(.statistics(query))
    }

    func deliver(
        _ response: Response, _ number: UInt64, _ call: inout HTTPCall, _ output: inout IOBuffer
    ) throws(HTTPProblem) {
        guard case .statistics(let statistics) = response else {
            throw HTTPProblem(unexpected: response)
        }
        let prefix = try call.keyPrefix()
        let json = isTop ? TopKeys(statistics, prefix: prefix).json : statistics.json
        call.respond(200, headers: HTTPHeader.uncachedJSON, body: Array(json.utf8), &output)
    }
}
