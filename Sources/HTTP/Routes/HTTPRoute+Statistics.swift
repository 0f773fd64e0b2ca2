import GrepvineDistCore
import GrepvineEngine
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
            ], handler: { _ in StatisticsHandler() })
    ]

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
    var isCancelledByHalfClose: Bool { true }

    func endBody(_ call: inout HTTPCall, _ node: inout Node, _ output: inout IOBuffer)
        throws(HTTPProblem)
    {
        var query = StatisticsQuery(prefix: try call.keyPrefix())
        query.restriction = call.caller.grepRestriction
        call.submit(.statistics(query), &node)
    }

    func deliver(
        _ response: Response, _ number: UInt64, _ call: inout HTTPCall, _ node: inout Node,
        _ output: inout IOBuffer
    ) throws(HTTPProblem) {
        guard case .statistics(let statistics) = response else {
            throw HTTPProblem(unexpected: response)
        }
        let headers = [.contentType("application/json"), HTTPHeader("cache-control", "no-store")]
        call.respond(200, headers: headers, body: Array(statistics.json.utf8), &output)
    }
}
