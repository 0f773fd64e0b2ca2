import GrepvineEngine

extension HTTPExchange {
    /// The index in `HTTPRoute.table` of each route, and whether its requests are timed. The
    /// response of a grep or a change feed is a stream, and an MCP call may wait for changes.
    private static let operations = Dictionary(
        uniqueKeysWithValues: HTTPRoute.table.enumerated().map { number, route in
            let untimed = HTTPRoute.grep + HTTPRoute.changes + HTTPRoute.mcp
            return (route.name, (number, !untimed.contains { $0.name == route.name }))
        })

    /// Notes this finished request for the metrics.
    func add(to answered: inout AnsweredRequests) {
        // A missing key is a miss, not an error.
        if let problem, problem.status != 404 { answered.addError(problem.code) }
        guard let (number, isTimed) = route.flatMap({ Self.operations[$0.name] }) else { return }
        answered.add(number, startedAt: (isTimed ? receivedAt : nil) ?? AnsweredRequests.untimed)
    }
}
