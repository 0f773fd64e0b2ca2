/// One automaton for several patterns that have no required literal. A document in which it finds
/// nothing matches none of them.
struct PatternUnion: Sendable {
    private(set) var members: [Int] = []
    private var patterns: [RegexAST] = []
    private var finder: LineFinder?
    /// The number of documents until the automaton is built. The delay limits the cost of members
    /// that come and go. It is negative if the automaton has proved too expensive.
    private var countdown = Self.buildDelay

    static let maxMembers = 64
    /// The maximum number of characters and classes in one member's expanded pattern.
    static let maxPositions = 64
    private static let buildDelay = 256
    /// The size of the longest document that is searched, because the search is not interrupted.
    private static let maxBytes = 64 << 10

    mutating func insert(_ member: Int, _ pattern: RegexAST) {
        members.append(member)
        patterns.append(pattern)
        (finder, countdown) = (nil, Self.buildDelay)
    }

    mutating func remove(_ member: Int) {
        guard let index = members.firstIndex(of: member) else { return }
        members.remove(at: index)
        patterns.remove(at: index)
        (finder, countdown) = (nil, Self.buildDelay)
    }

    /// Returns false if no member matches a line of the document.
    mutating func mayMatch(_ text: UnsafeRawBufferPointer) -> Bool {
        if countdown >= 0 {
            countdown -= 1
            if countdown < 0, members.count > 1 { finder = try? LineFinder(anyOf: patterns) }
        }
        // In some binary modes a NUL byte ends a line, which the automaton does not know.
        guard text.count <= Self.maxBytes, unsafe BinaryDetectionCutoff.firstNUL(in: text) == nil,
            let count = unsafe finder?.count(in: text, upTo: 1)
        else { return true }
        if finder?.hasGivenUp == true { finder = nil }
        return count > 0
    }
}

extension RegexAST {
    /// The number of characters and classes after repetitions are expanded, up to about `limit`.
    func positions(upTo limit: Int) -> Int {
        switch self {
        case .empty, .look: 0
        case .scalars: 1
        case .concatenation(let items), .alternation(let items):
            min(limit, items.reduce(0) { $0 + $1.positions(upTo: limit) })
        case .repetition(let item, let minCount, let maxCount, _):
            min(limit, item.positions(upTo: limit) * (maxCount ?? minCount + 1))
        }
    }
}
