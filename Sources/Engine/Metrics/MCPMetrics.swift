/// Counts of the tool calls that `/mcp` has answered. The HTTP front end updates them.
package struct MCPMetrics: Hashable, Sendable {
    /// The way in which a call ended.
    package enum Outcome: String, CaseIterable, Sendable {
        case ok
        /// The result lacks the data of some partitions.
        case partial
        case error
    }

    fileprivate var calls: [String: [Outcome: UInt64]] = [:]

    package init() {}

    /// Counts a call. `tool` must be a name from the tool table, which bounds the labels.
    package mutating func count(_ tool: String, _ outcome: Outcome) {
        calls[tool, default: [:]][outcome, default: 0] += 1
    }
}

extension PrometheusRenderer {
    static func mcp(_ metrics: MCPMetrics, _ report: inout PrometheusWriter) {
        let name = "mcp_tool_calls_total"
        report.header(
            name, "counter",
            "MCP tool calls that this node answered over HTTP, by tool and outcome: ok, error, or"
                + " partial if the data of some partitions was missing.")
        for (tool, counts) in metrics.calls.sorted(by: { $0.key < $1.key }) {
            for outcome in MCPMetrics.Outcome.allCases {
                let labels = [(name: "tool", value: tool), ("outcome", outcome.rawValue)]
                report.sample(name, labels, "\(counts[outcome, default: 0])")
            }
        }
    }
}
