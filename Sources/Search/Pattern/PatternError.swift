/// A syntax error or exceeded limit in a regular expression, glob or JSON path. Nothing was
/// searched.
package struct PatternError: Error, Hashable, Sendable, CustomStringConvertible {
    package let message: String
    /// The 0-based offset of the error in the pattern, in Unicode scalars.
    package let position: Int
    /// Whether a regular expression may be valid but is too large.
    let isOverLimit: Bool

    package init(_ message: String, at position: Int, isOverLimit: Bool = false) {
        self.isOverLimit = isOverLimit
        self.message = message
        self.position = position
    }

    package var description: String { "\(message) (at character \(position + 1) of the pattern)" }
}

/// Size limits for one pattern. Within them, matching takes time linear in the text.
enum PatternLimits {
    /// The maximum length of a pattern, in bytes.
    static let maxLength = 4096
    /// The maximum length of a `LiteralList` in bytes, with which it fits into a system record.
    static let maxListLength = 1_000_000
    /// The maximum count in a repetition such as `x{n,m}`.
    static let maxRepetition = 1000
    /// The maximum nesting depth of groups, character classes and repetitions.
    static let maxNesting = 200
    /// The maximum number of characters and classes in a pattern after its repetitions are
    /// expanded.
    static let maxPositions = 16_384
    /// The maximum number of transitions in the Glushkov NFA.
    static let maxTransitions = 100_000
    /// The maximum total number of scalar ranges used to build bracketed character classes.
    static let maxClassRanges = 200_000
    /// The maximum total number of UTF-8 automaton states built for all character classes.
    static let maxUTF8States = 30_000
}
