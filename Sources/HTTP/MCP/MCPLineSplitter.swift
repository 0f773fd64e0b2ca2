/// The framing of MCP over standard input: one message on each line.
package struct MCPLineSplitter {
    package enum Line: Equatable {
        case message([UInt8])
        /// A line that exceeded the limit, and was discarded.
        case tooLong
    }

    private let limit: Int
    /// The beginning of the current line; nil if that is too long.
    private var partial: [UInt8]? = []

    /// - Parameter limit: The maximum length of a line in bytes.
    package init(limit: Int) { self.limit = limit }

    /// Returns the lines that end in `bytes`, except for blank ones.
    package mutating func add(_ bytes: ArraySlice<UInt8>) -> [Line] {
        var lines: [Line] = []
        for (index, part) in bytes.split(separator: 10, omittingEmptySubsequences: false)
            .enumerated()
        {
            if index > 0 { lines += finish() }
            if (partial?.count ?? 0) + part.count > limit { partial = nil }
            partial?.append(contentsOf: part)
        }
        return lines
    }

    /// Ends the current line, as at the end of the input.
    package mutating func finish() -> [Line] {
        defer { partial = [] }
        guard let partial else { return [.tooLong] }
        return partial.allSatisfy { $0 == 32 || $0 == 13 } ? [] : [.message(partial)]
    }
}
