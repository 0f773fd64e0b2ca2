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
        zip(bytes, masks).map { byte, mask in
            mask == 0 ? ByteSet(byte) : ByteSet(byte).union(ByteSet(byte & ~mask))
        }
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

/// Extracts from a pattern's syntax tree the literals that every match must contain, for use as a
/// prefilter.
struct RequiredLiterals {
    /// All literals that the pattern matches, or nil if there are too many or they are unknown.
    private(set) var exact: [Literal]?
    /// The most selective list of literals found so far such that every match contains at least one
    /// of them.
    private(set) var best: [Literal]?

    private static let maxLiterals = LiteralScanner.maxLiterals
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
    }

    /// The better of `exact` and `best`, or nil if no useful literal is required.
    var required: [Literal]? { Self.better(exact, best) }

    /// Converts a set of at most four scalars to literals. The two cases of an ASCII letter become
    /// one literal.
    private static func literals(of set: ScalarSet) -> [Literal]? {
        guard set.count <= 4 else { return nil }
        let scalars = set.ranges.flatMap { Array($0) }
        if scalars.count == 2, scalars[1] == scalars[0] | 0x20, (0x41...0x5a).contains(scalars[0]) {
            return [Literal(bytes: [UInt8(scalars[1])], masks: [0x20])]
        }
        return scalars.compactMap { value in
            guard let scalar = Unicode.Scalar(value) else { return nil }
            let bytes = Array(String(scalar).utf8)
            return Literal(bytes: bytes, masks: Array(repeating: 0, count: bytes.count))
        }
    }

    private mutating func concatenate(_ parts: [RequiredLiterals]) {
        var run: [Literal] = [.empty]
        var isExact = true
        for part in parts {
            if let exact = part.exact, let longer = Self.product(run, exact) {
                run = longer
            } else {
                best = Self.better(Self.better(best, run), part.required)
                isExact = false
                // This subpattern cannot extend the literals concatenated so far, so start a new
                // concatenation.
                run = part.exact ?? [.empty]
            }
        }
        best = Self.better(best, run)
        if isExact { exact = run }
    }

    private mutating func alternate(_ parts: [RequiredLiterals]) {
        let exactParts = parts.compactMap(\.exact)
        if exactParts.count == parts.count,
            exactParts.reduce(0, { $0 + $1.count }) <= Self.maxLiterals
        {
            exact = exactParts.flatMap { $0 }
        }
        let needed = parts.compactMap(\.required)
        if needed.count == parts.count, needed.reduce(0, { $0 + $1.count }) <= Self.maxLiterals {
            best = needed.flatMap { $0 }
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
        best = item.required
        guard let itemExact = item.exact else { return }
        var run: [Literal] = [.empty]
        for copy in 1...minCount {
            guard let longer = Self.product(run, itemExact) else { break }
            run = longer
            if copy == minCount, maxCount == minCount { exact = run }
        }
        best = Self.better(best, run)
    }

    private static func product(_ left: [Literal], _ right: [Literal]) -> [Literal]? {
        guard left.count * right.count <= maxLiterals else { return nil }
        let joined = left.flatMap { head in right.map { head + $0 } }
        return joined.allSatisfy { $0.bytes.count <= maxLiteralLength } ? joined : nil
    }

    /// Returns the list with fewer and rarer literals. A list that contains the empty literal is
    /// useless.
    private static func better(_ left: [Literal]?, _ right: [Literal]?) -> [Literal]? {
        guard let right, score(right) > 0 else { return left.flatMap { score($0) > 0 ? $0 : nil } }
        guard let left, score(left) >= score(right) else { return right }
        return left
    }

    private static func score(_ literals: [Literal]) -> Int {
        guard let worst = literals.map(\.rarity).min(),
            literals.allSatisfy({ !$0.bytes.isEmpty })
        else { return 0 }
        return worst - 8 * (literals.count - 1)
    }
}

extension RegexAST {
    /// The literal that the pattern is equivalent to, if it matches exactly one literal and has no
    /// assertions.
    var exactLiteral: Literal? {
        guard !hasAssertions, let exact = RequiredLiterals(self).exact, exact.count == 1,
            !exact[0].bytes.isEmpty
        else { return nil }
        return exact[0]
    }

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
