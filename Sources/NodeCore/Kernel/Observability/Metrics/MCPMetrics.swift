/// Counts of the tool calls that `/mcp` has answered. The HTTP front end updates them.
package struct MCPMetrics: Hashable, Sendable {
    /// The way in which a call ended.
    package enum Outcome: String, CaseIterable, Sendable {
        case ok
        /// The result lacks the data of some partitions.
        case partial
        case error
    }

    package private(set) var calls: [String: [Outcome: UInt64]] = [:]

    /// Counts a call. `tool` must be a name from the tool table, which bounds the labels.
    package mutating func count(_ tool: String, _ outcome: Outcome) {
        calls[tool, default: [:]][outcome, default: 0] += 1
    }
}
