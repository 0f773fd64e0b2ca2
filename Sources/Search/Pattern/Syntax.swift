/// The syntax tree of a regular expression. Groups have no node; they only determine the tree's
/// structure.
indirect enum Syntax: Hashable, Sendable {
    /// Matches the empty string at any offset.
    case empty
    /// Matches one scalar from a set, which never contains a line feed. An empty set never matches.
    case scalars(ScalarSet)
    case look(Looks)
    case concatenation([Syntax])
    case alternation([Syntax])
    case repetition(Syntax, least: Int, most: Int?, isLazy: Bool)

    /// Whether the pattern can match the empty string.
    var isNullable: Bool {
        switch self {
        case .empty, .look: true
        case .scalars: false
        case .concatenation(let items): items.allSatisfy(\.isNullable)
        case .alternation(let items): items.contains(where: \.isNullable)
        case .repetition(let item, let least, _, _): least == 0 || item.isNullable
        }
    }

    /// An upper bound on the length of a match in bytes, or nil if it is unbounded or too large to
    /// be useful.
    var longestMatch: Int? {
        switch self {
        case .empty, .look: 0
        case .scalars(let set):
            set.ranges.last.map { $0.upperBound < 0x80 ? 1 : $0.upperBound < 0x800 ? 2 : 4 } ?? 0
        case .concatenation(let items): Self.longest(items) { $0 + $1 }
        case .alternation(let branches): Self.longest(branches) { max($0, $1) }
        case .repetition(let item, _, let most, _):
            if let most, let length = item.longestMatch, most * length <= 1 << 16 {
                most * length
            } else {
                nil
            }
        }
    }

    private static func longest(_ parts: [Syntax], _ join: (Int, Int) -> Int) -> Int? {
        var length = 0
        for part in parts {
            guard let next = part.longestMatch, length <= 1 << 16 else { return nil }
            length = join(length, next)
        }
        return length
    }

    /// Whether the pattern has an assertion that depends on whether adjacent characters are word
    /// characters.
    var looksAtWords: Bool {
        switch self {
        case .empty, .scalars: false
        case .look(let looks): !looks.isDisjoint(with: .aboutWords)
        case .concatenation(let items), .alternation(let items):
            items.contains(where: \.looksAtWords)
        case .repetition(let item, _, _, _): item.looksAtWords
        }
    }
}

/// A set of zero-width look-around assertions, such as `^`, `$` and `\b`, that must all hold at one
/// offset.
struct Looks: OptionSet, Hashable, Sendable {
    let rawValue: UInt8

    static let lineStart = Looks(rawValue: 1)
    static let lineEnd = Looks(rawValue: 2)
    static let wordBoundary = Looks(rawValue: 4)
    static let notWordBoundary = Looks(rawValue: 8)
    /// The preceding character is not a word character: the left half of `-w`.
    static let wordStart = Looks(rawValue: 16)
    /// The following character is not a word character: the right half of `-w`.
    static let wordEnd = Looks(rawValue: 32)

    static let aboutWords: Looks = [.wordBoundary, .notWordBoundary, .wordStart, .wordEnd]

    func hold(before: Side, after: Side) -> Bool {
        if contains(.lineStart), before != .edge { return false }
        if contains(.lineEnd), after != .edge { return false }
        let isBoundary = (before == .word) != (after == .word)
        if contains(.wordBoundary), !isBoundary { return false }
        if contains(.notWordBoundary), isBoundary { return false }
        if contains(.wordStart), before == .word || before == .broken { return false }
        if contains(.wordEnd), after == .word || after == .broken { return false }
        return true
    }
}

/// The kind of character before or after an offset in a line, which determines whether assertions
/// hold there.
enum Side: Int, CaseIterable, Sendable {
    /// No character: the start or end of the line.
    case edge = 0
    case word = 1
    /// A valid scalar that is not a word character.
    case other = 2
    /// Invalid UTF-8, which counts neither as a word character nor as a definite non-word
    /// character.
    case broken = 3
}

/// A bit set of `CharacterKind` values.
struct Sides: OptionSet, Hashable, Sendable {
    let rawValue: UInt8

    static let none: Sides = []
    static let all = Sides(rawValue: 15)

    init(rawValue: UInt8) { self.rawValue = rawValue }

    init(_ side: Side) { rawValue = 1 << UInt8(side.rawValue) }

    /// Creates the set of kinds that can follow a character of kind `before` such that `looks` hold
    /// between them.
    init(after before: Side, where looks: Looks) {
        var sides: Sides = []
        for side in Side.allCases where looks.hold(before: before, after: side) {
            sides.insert(Sides(side))
        }
        self = sides
    }

    func contains(_ side: Side) -> Bool { rawValue >> UInt8(side.rawValue) & 1 == 1 }
}
