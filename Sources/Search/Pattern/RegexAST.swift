/// The syntax tree of a regular expression. Groups have no node; they only determine the tree's
/// structure.
indirect enum RegexAST: Hashable, Sendable {
    /// Matches the empty string at any offset.
    case empty
    /// Matches one scalar from a set, which may be empty. Only I-Regexp allows a line feed in it.
    case scalars(ScalarSet)
    case look(LookAroundSet)
    case concatenation([RegexAST])
    case alternation([RegexAST])
    case repetition(RegexAST, minCount: Int, maxCount: Int?, isLazy: Bool)

    /// Whether the pattern can match the empty string.
    var isNullable: Bool {
        switch self {
        case .empty, .look: true
        case .scalars: false
        case .concatenation(let items): items.allSatisfy(\.isNullable)
        case .alternation(let items): items.contains(where: \.isNullable)
        case .repetition(let item, let minCount, _, _): minCount == 0 || item.isNullable
        }
    }

    /// An upper bound on the length of a match in bytes, or nil if it is unbounded or too large to
    /// be useful.
    var maxMatchLength: Int? {
        switch self {
        case .empty, .look: 0
        case .scalars(let set):
            set.ranges.last.map { $0.upperBound < 0x80 ? 1 : $0.upperBound < 0x800 ? 2 : 4 } ?? 0
        case .concatenation(let items): Self.combinedMaxLength(items) { $0 + $1 }
        case .alternation(let branches): Self.combinedMaxLength(branches) { max($0, $1) }
        case .repetition(let item, _, let maxCount, _):
            if let maxCount, let length = item.maxMatchLength, maxCount * length <= 1 << 16 {
                maxCount * length
            } else {
                nil
            }
        }
    }

    /// The number of scalars in the shortest match, up to 65,536.
    var minMatchLength: Int {
        let length =
            switch self {
            case .empty, .look: 0
            case .scalars: 1
            case .concatenation(let items): items.reduce(0) { $0 + $1.minMatchLength }
            case .alternation(let branches): branches.map(\.minMatchLength).min() ?? 0
            case .repetition(let item, let minCount, _, _): minCount * item.minMatchLength
            }
        return min(length, 1 << 16)
    }

    /// The number of scalars in every match; nil if it varies or exceeds 65,535.
    var fixedMatchLength: Int? {
        switch self {
        case .empty, .look: return 0
        case .scalars: return 1
        case .concatenation(let items):
            let lengths = items.compactMap(\.fixedMatchLength)
            let sum = lengths.reduce(0, +)
            return lengths.count == items.count && sum < 1 << 16 ? sum : nil
        case .alternation(let branches):
            let lengths = Set(branches.map(\.fixedMatchLength))
            return lengths.count == 1 ? lengths.first ?? nil : nil
        case .repetition(let item, let minCount, let maxCount, _):
            guard minCount == maxCount, let length = item.fixedMatchLength else { return nil }
            return length * minCount < 1 << 16 ? length * minCount : nil
        }
    }

    /// Whether the pattern contains a look-around assertion such as `^`, `$` or `\b`.
    var hasAssertions: Bool { hasAssertion { _ in true } }
    var hasWordAssertions: Bool { hasAssertion { !$0.isDisjoint(with: .wordAssertions) } }

    private func hasAssertion(where test: (LookAroundSet) -> Bool) -> Bool {
        switch self {
        case .empty, .scalars: false
        case .look(let looks): test(looks)
        case .concatenation(let items), .alternation(let items):
            items.contains { $0.hasAssertion(where: test) }
        case .repetition(let item, _, _, _): item.hasAssertion(where: test)
        }
    }

    /// Maps the items of a concatenation, with up to 16 consecutive ASCII characters as one. An
    /// analysis that joined them one by one would spend most of its time copying.
    static func map<Part>(_ items: [RegexAST], text: ([UInt8]) -> Part, other: (RegexAST) -> Part)
        -> [Part]
    {
        var parts = [Part]()
        var run = [UInt8]()
        for item in items {
            if case .scalars(let set) = item, set.count == 1, set.ranges[0].lowerBound < 0x80 {
                run.append(UInt8(set.ranges[0].lowerBound))
                if run.count == 16 { parts.append(text(exchange(&run, with: []))) }
            } else {
                if !run.isEmpty { parts.append(text(exchange(&run, with: []))) }
                parts.append(other(item))
            }
        }
        return run.isEmpty ? parts : parts + [text(run)]
    }

    func forEachSet(_ body: (ScalarSet) -> Void) {
        switch self {
        case .empty, .look: break
        case .scalars(let set): body(set)
        case .concatenation(let items), .alternation(let items):
            for item in items { item.forEachSet(body) }
        case .repetition(let item, _, _, _): item.forEachSet(body)
        }
    }

    private static func combinedMaxLength(_ parts: [RegexAST], _ join: (Int, Int) -> Int) -> Int? {
        var length = 0
        for part in parts {
            guard let next = part.maxMatchLength, length <= 1 << 16 else { return nil }
            length = join(length, next)
        }
        return length
    }
}

/// A set of zero-width look-around assertions, such as `^`, `$` and `\b`, that must all hold at one
/// offset.
struct LookAroundSet: OptionSet, Hashable, Sendable {
    let rawValue: UInt8

    static let lineStart = LookAroundSet(rawValue: 1)
    static let lineEnd = LookAroundSet(rawValue: 2)
    static let wordBoundary = LookAroundSet(rawValue: 4)
    static let notWordBoundary = LookAroundSet(rawValue: 8)
    /// The preceding character is not a word character: the left half of `-w`.
    static let wordStart = LookAroundSet(rawValue: 16)
    /// The following character is not a word character: the right half of `-w`.
    static let wordEnd = LookAroundSet(rawValue: 32)
    /// Lets invalid UTF-8 satisfy `wordStart` and `wordEnd`, which it does not in ripgrep.
    static let invalidEndsWords = LookAroundSet(rawValue: 64)

    static let wordAssertions: LookAroundSet = [
        .wordBoundary, .notWordBoundary, .wordStart, .wordEnd,
    ]

    func hold(before: CharacterKind, after: CharacterKind) -> Bool {
        if contains(.lineStart), before != .lineEdge { return false }
        if contains(.lineEnd), after != .lineEdge { return false }
        let isBoundary = (before == .word) != (after == .word)
        if contains(.wordBoundary), !isBoundary { return false }
        if contains(.notWordBoundary), isBoundary { return false }
        let inWord: (CharacterKind) -> Bool = {
            $0 == .word || $0 == .invalid && !contains(.invalidEndsWords)
        }
        if contains(.wordStart), inWord(before) { return false }
        if contains(.wordEnd), inWord(after) { return false }
        return true
    }
}

/// The kind of character before or after an offset in a line, which determines whether assertions
/// hold there.
enum CharacterKind: Int, CaseIterable, Sendable {
    /// No character: the start or end of the line.
    case lineEdge = 0
    case word = 1
    /// A valid scalar that is not a word character.
    case nonWord = 2
    /// Invalid UTF-8, which counts neither as a word character nor as a definite non-word
    /// character.
    case invalid = 3
}

/// A bit set of `CharacterKind` values.
struct AdjacentCharacterKinds: OptionSet, Hashable, Sendable {
    let rawValue: UInt8

    static let all = AdjacentCharacterKinds(rawValue: 15)

    init(rawValue: UInt8) { self.rawValue = rawValue }

    /// Creates the set of kinds that can follow a character of kind `before` such that `looks` hold
    /// between them.
    init(after before: CharacterKind, where looks: LookAroundSet) {
        let kinds = CharacterKind.allCases.lazy.filter { looks.hold(before: before, after: $0) }
        rawValue = kinds.reduce(0) { $0 | 1 << $1.rawValue }
    }

    func contains(_ kind: CharacterKind) -> Bool { rawValue >> UInt8(kind.rawValue) & 1 == 1 }
}
