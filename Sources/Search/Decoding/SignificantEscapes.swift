/// The scalars whose JSON escapes can keep a pattern from matching. Lines without such an escape
/// need not be unescaped.
struct SignificantEscapes: Sendable {
    /// One bit for each ASCII scalar. The last also stands for all other scalars.
    private var bits: UInt128
    private let hasWordAssertions: Bool

    init(_ syntax: RegexAST) {
        // A backslash may begin another escape, and NUL may end a line.
        bits = 1 << 0x5c | 1
        hasWordAssertions = syntax.hasWordAssertions
        add(syntax)
    }

    private mutating func add(_ syntax: RegexAST) {
        switch syntax {
        case .empty, .look: break
        case .scalars(let set):
            for range in set.ranges.prefix(128) {
                for scalar in min(range.lowerBound, 127)...min(range.upperBound, 127) {
                    bits |= 1 << scalar
                }
            }
        case .concatenation(let items), .alternation(let items): for item in items { add(item) }
        case .repetition(let item, _, _, _): add(item)
        }
    }

    /// Returns whether an escape matters, given its scalar and its last byte. Word boundaries are
    /// wrong after an escape that ends in a letter or digit.
    @inline(__always)
    func contains(_ scalar: UInt32, _ last: UInt8) -> Bool {
        // A line feed becomes a symbol outside ASCII.
        bits &>> UInt128(scalar == 10 ? 127 : min(scalar, 127)) & 1 == 1
            || hasWordAssertions && last != UInt8(ascii: "\"") && last != UInt8(ascii: "/")
    }
}
