/// A regular expression (RFC 9485) of the JSONPath functions `match` and `search`.
final class IRegexp: Sendable {
    struct Source: Hashable {
        let pattern: [UInt8]
        /// Whether the pattern must match the whole string.
        let isWhole: Bool
    }

    let syntax: RegexAST
    let positionCount: Int
    /// The approximate memory in bytes, which grows with the ranges of the character classes.
    let footprint: Int
    private let nfa: BitParallelNFA

    /// The limit on NFA positions, which bounds the work for each byte of a string.
    private static let maxPositions = 256

    /// - Parameter otherPositions: The positions of other expressions that share the limit.
    init(_ source: Source, otherPositions: Int = 0) throws(PatternError) {
        let pattern = String(decoding: source.pattern, as: UTF8.self)
        var parser = PatternParser(pattern, ignoringCase: false)
        parser.flags.isIRegexp = true
        syntax = try parser.pattern()
        let automaton = try GlushkovNFA(
            source.isWhole ? .concatenation([.look(.lineStart), syntax, .look(.lineEnd)]) : syntax)
        positionCount = automaton.positionCount
        let total = otherPositions + positionCount
        guard total <= Self.maxPositions else {
            throw PatternError(
                "match() and search() need \(total) states, the limit is \(Self.maxPositions)",
                at: 0, isOverLimit: true)
        }
        nfa = BitParallelNFA(automaton)
        footprint = automaton.sets.reduce(2048) { $0 + 20 * $1.ranges.count }
    }

    func matches(_ text: UnsafeRawBufferPointer) -> Bool {
        var nfa = nfa
        var poller = CancellationPoller()
        return unsafe nfa.matches(text, from: 0, to: text.count, &poller)
    }
}
