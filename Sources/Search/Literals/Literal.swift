/// A byte string to search for, optionally ASCII case-insensitive. A document byte matches
/// `bytes[i]` if the two are equal after ORing `masks[i]` into it: mask 0 compares exactly, and
/// 0x20 matches an ASCII letter in either case.
struct Literal: Hashable, Sendable {
    var bytes: [UInt8]
    var masks: [UInt8]

    static let empty = Literal(bytes: [], masks: [])

    static func + (left: Literal, right: Literal) -> Literal {
        Literal(bytes: left.bytes + right.bytes, masks: left.masks + right.masks)
    }

    /// The literal as one byte set per position.
    var byteSets: [ByteSet] {
        zip(bytes, masks).map { ByteSet([$0, $0 & ~$1]) }
    }

    /// The summed rarity of the literal's two rarest bytes. An increase of 12 halves the expected
    /// frequency.
    var rarity: Int {
        let ranks = zip(bytes, masks).map { byte, mask in
            ByteFrequency.rarity(of: byte) - (mask == 0 ? 0 : 6)
        }
        return ranks.sorted(by: >).prefix(2).reduce(0, +)
    }
}

extension Literal {
    /// Creates a literal that is compared exactly.
    init(_ bytes: [UInt8]) { self.init(bytes: bytes, masks: bytes.map { _ in 0 }) }
}

/// Extracts from a pattern's syntax tree the literals that every match must contain, for use as a
/// prefilter.
struct RequiredLiterals {
    /// All literals that the pattern matches, or nil if there are too many or they are unknown.
    private(set) var exact: [Literal]?
    /// The most selective lists of literals found so far, the best first. Every match contains at
    /// least one literal of each list.
    private var ranked: [(literals: [Literal], score: Int)] = []

    private static let maxChoices = 4
    private static let maxLiterals = 4
    private static let maxLiteralLength = 256

    init(_ syntax: RegexAST) {
        switch syntax {
        case .empty, .look: exact = [.empty]
        case .scalars(let set): exact = Self.literals(of: set)
        case .concatenation(let items): concatenate(items.map(RequiredLiterals.init))
        case .alternation(let branches): alternate(branches.map(RequiredLiterals.init))
        case .repetition(let item, let minCount, let maxCount, _):
            repeatItem(RequiredLiterals(item), minCount: minCount, maxCount: maxCount)
        }
        if let exact {
            let others = choices
            ranked = []
            consider([exact] + others)
        }
    }

    /// The lists of literals of which every match contains one, the best for typical text first.
    var choices: [[Literal]] { ranked.map(\.literals) }

    /// Converts a set of at most four scalars to literals. The two cases of an ASCII letter become
    /// one literal.
    private static func literals(of set: ScalarSet) -> [Literal]? {
        guard set.count <= 4 else { return nil }
        let scalars = set.ranges.flatMap { Array($0) }
        if scalars.count == 2, scalars[1] == scalars[0] | 0x20, (0x41...0x5a).contains(scalars[0]) {
            return [Literal(bytes: [UInt8(scalars[1])], masks: [0x20])]
        }
        return scalars.compactMap { value in
            Unicode.Scalar(value).map { Literal(Array(String($0).utf8)) }
        }
    }

    private mutating func concatenate(_ parts: [RequiredLiterals]) {
        var run: [Literal] = [.empty]
        var isExact = true
        for part in parts {
            if let exact = part.exact, let longer = Self.product(run, exact) {
                run = longer
            } else {
                consider([run] + part.choices)
                isExact = false
                // This subpattern cannot extend the literals concatenated so far, so start a new
                // concatenation.
                run = part.exact ?? [.empty]
            }
        }
        consider([run])
        if isExact { exact = run }
    }

    private mutating func alternate(_ parts: [RequiredLiterals]) {
        let exactParts = parts.compactMap(\.exact)
        if exactParts.count == parts.count,
            exactParts.reduce(0, { $0 + $1.count }) <= Self.maxLiterals
        {
            exact = exactParts.flatMap { $0 }
        }
        let needed = parts.compactMap(\.choices.first)
        if needed.count == parts.count, needed.reduce(0, { $0 + $1.count }) <= Self.maxLiterals {
            consider([needed.flatMap { $0 }])
        }
    }

    private mutating func repeatItem(_ item: RequiredLiterals, minCount: Int, maxCount: Int?) {
        if maxCount == 0 { exact = [.empty] }
        if minCount == 0, maxCount == 1, let itemExact = item.exact,
            itemExact.count < Self.maxLiterals
        {
            exact = itemExact + [.empty]
        }
        guard minCount > 0 else { return }
        ranked = item.ranked
        guard let itemExact = item.exact else { return }
        var run: [Literal] = [.empty]
        for copy in 1...minCount {
            guard let longer = Self.product(run, itemExact) else { break }
            run = longer
            if copy == minCount, maxCount == minCount { exact = run }
        }
        consider([run])
    }

    private static func product(_ left: [Literal], _ right: [Literal]) -> [Literal]? {
        guard left.count * right.count <= maxLiterals else { return nil }
        let joined = left.flatMap { head in right.map { head + $0 } }
        return joined.allSatisfy { $0.bytes.count <= maxLiteralLength } ? joined : nil
    }

    /// Keeps the lists with the fewest and rarest literals, and the earlier of two equal ones. A
    /// list that contains the empty literal is useless.
    private mutating func consider(_ lists: [[Literal]]) {
        for literals in lists where !ranked.contains(where: { $0.literals == literals }) {
            let score = Self.score(literals)
            guard score > 0 else { continue }
            ranked.insert((literals, score), at: ranked.count { $0.score >= score })
            if ranked.count > Self.maxChoices { ranked.removeLast() }
        }
    }

    private static func score(_ literals: [Literal]) -> Int {
        guard let worst = literals.map(\.rarity).min(),
            literals.allSatisfy({ !$0.bytes.isEmpty })
        else { return 0 }
        return worst - 8 * (literals.count - 1)
    }
}

extension RegexAST {
    /// Whether the pattern contains a look-around assertion such as `^`, `$` or `\b`.
    var hasAssertions: Bool {
        switch self {
        case .empty, .scalars: false
        case .look: true
        case .concatenation(let items), .alternation(let items):
            items.contains(where: \.hasAssertions)
        case .repetition(let item, _, _, _): item.hasAssertions
        }
    }
}
