/// One automaton for several patterns that have no required literal. A document in which it finds
/// nothing matches none of them.
struct PatternUnion: Sendable {
    private(set) var members: [Int] = []
    private var patterns: [RegexAST] = []
    private var finder: LineFinder?
    /// The number of documents until the automaton is built, or negative afterwards. The delay
    /// limits the cost of members that come and go.
    private var countdown = Self.buildDelay
    /// The number of documents that the automaton has not ruled out since the last review.
    private var passes = 0
    /// Whether the union results from a split, which new members must not undo.
    private var wasSplit = false

    /// The maximum number of characters and classes in one member's expanded pattern.
    static let maxPositions = 64
    private static let maxMembers = 64
    private static let buildDelay = 256
    /// The limits on the size of a document and on the work spent on it, in polls of the finder.
    private static let maxBytes = 64 << 10
    private static let maxPolls = 3

    var acceptsMembers: Bool { !wasSplit && members.count < Self.maxMembers }

    mutating func insert(_ member: Int, _ pattern: RegexAST) {
        members.append(member)
        patterns.append(pattern)
        (finder, countdown) = (nil, Self.buildDelay)
    }

    /// Removes a member. The automaton stays, because an additional pattern only adds candidates.
    mutating func remove(_ member: Int) {
        guard let index = members.firstIndex(of: member) else { return }
        members.remove(at: index)
        patterns.remove(at: index)
    }

    /// Returns false if no member matches a line of the document.
    mutating func mayMatch(_ text: UnsafeRawBufferPointer) -> Bool {
        guard members.count > 1 else { return true }
        if countdown >= 0 {
            countdown -= 1
            guard countdown < 0 else { return true }
            finder = try? LineFinder(anyOf: patterns)
        }
        // In some binary modes a NUL byte ends a line, which the automaton does not know.
        guard text.count <= Self.maxBytes, unsafe BinaryDetectionCutoff.firstNUL(in: text) == nil
        else { return true }
        var polls = 0
        finder?.shouldStop = {
            polls += 1
            return polls >= Self.maxPolls
        }
        let isRuledOut = unsafe finder?.count(in: text, upTo: 1) == 0 && finder?.isStopped == false
        finder?.shouldStop = nil
        if finder?.hasGivenUp == true { finder = nil }
        if !isRuledOut { passes += 1 }
        return !isRuledOut
    }

    /// Moves half of the members to a new union if more than `maxPasses` documents have passed
    /// since the last call. Repeated splits isolate a pattern that matches often or has too many
    /// states.
    mutating func review(maxPasses: Int) -> PatternUnion? {
        defer { passes = 0 }
        guard passes > maxPasses, members.count > 1 else { return nil }
        var halves = [PatternUnion(), PatternUnion()]
        for index in members.indices {
            halves[index % 2].insert(members[index], patterns[index])
            halves[index % 2].wasSplit = true
        }
        self = halves[0]
        return halves[1]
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
