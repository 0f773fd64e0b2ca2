/// The case-folded strings that every match of a pattern must contain, derived from its syntax tree
/// for querying the trigram index. The analysis follows Russ Cox, "Regular Expression Matching with
/// a Trigram Index".
///
/// The start and end of a line are represented as line feeds, as in the index. This is correct only
/// as long as `$` matches before a line feed and nowhere else.
struct RequiredStrings {
    typealias StringSet = [[UInt8]]

    /// The set of all strings that the pattern matches, or nil if it is too large or unknown.
    private(set) var exact: StringSet?
    /// Every match starts with one of `prefixes` and ends with one of `suffixes`.
    private var prefixes: StringSet = [[]]
    private var suffixes: StringSet = [[]]
    /// An AND of ORs: every match contains at least one string of each clause.
    private(set) var clauses: [StringSet] = []

    /// The maximum number of strings in one clause.
    private static let maxStrings = 256
    private static let maxStringLength = 256
    /// The maximum size of a character class, after folding, that is expanded into strings.
    private static let maxScalars = 16

    init(_ syntax: RegexAST) {
        switch syntax {
        case .empty: exact = [[]]
        case .look(let looks):
            exact = looks.isDisjoint(with: [.lineStart, .lineEnd]) ? [[]] : [[10]]
        case .scalars(let set): exact = Self.strings(of: set)
        case .concatenation(let items):
            concatenate(
                RegexAST.map(Self.flattened(items), text: Self.init(text:), other: Self.init(_:)))
        case .alternation(let branches): alternate(branches.map(RequiredStrings.init))
        case .repetition(let item, let minCount, let maxCount, _):
            repeatItem(RequiredStrings(item), minCount: minCount, maxCount: maxCount)
        }
    }

    private init(text: [UInt8]) {
        exact = [text.map { UInt8(CaseFoldTable.shared.folded(UInt32($0))) }]
    }

    /// The distinct clauses that the index can evaluate: each of their strings contains a trigram.
    var usableClauses: [StringSet] {
        (exact.map { [$0] } ?? clauses).filter(Self.isUsable).distinct
    }

    private static func isUsable(_ strings: StringSet) -> Bool {
        !strings.isEmpty
            && strings.allSatisfy { text in text.indices.contains { Gram.hasTrigram(text, at: $0) }
            }
    }

    private static func flattened(_ items: [RegexAST]) -> [RegexAST] {
        items.flatMap { item in
            if case .concatenation(let inner) = item { return flattened(inner) }
            return [item]
        }
    }

    private static func strings(of set: ScalarSet) -> StringSet? {
        guard set.count <= 4 * maxScalars else { return nil }
        let folded = Set(set.ranges.flatMap { Array($0) }.map(CaseFoldTable.shared.folded))
        guard folded.count <= maxScalars else { return nil }
        return folded.sorted().map(UTF8Decoding.bytes)
    }

    private mutating func concatenate(_ parts: [RequiredStrings]) {
        var run: StringSet = [[]]
        var isExact = true
        for part in parts {
            if let exact = part.exact, let longer = Self.product(run, exact) {
                run = longer
                continue
            }
            run = Self.product(run, part.exact == nil ? part.prefixes : [[]]) ?? run
            clauses += [run] + part.clauses
            if isExact { prefixes = run }
            isExact = false
            // Start a new run of concatenated strings. If this subpattern's strings are known
            // exactly, prepend the last two bytes of the old run, to keep the trigrams that span
            // both.
            let next = part.exact ?? part.suffixes
            run = part.exact == nil ? next : Self.product(Self.tails(of: run), next) ?? next
        }
        suffixes = run
        if isExact { exact = run } else { clauses.append(run) }
    }

    private mutating func alternate(_ parts: [RequiredStrings]) {
        exact = Self.union(parts.map(\.exact))
        prefixes = Self.union(parts.map { $0.exact ?? $0.prefixes }) ?? [[]]
        suffixes = Self.union(parts.map { $0.exact ?? $0.suffixes }) ?? [[]]
        if let clause = Self.union(parts.map(\.bestClause)) { clauses = [clause] }
    }

    private mutating func repeatItem(_ item: RequiredStrings, minCount: Int, maxCount: Int?) {
        if maxCount == 0 { exact = [[]] }
        if minCount == 0, maxCount == 1, let itemExact = item.exact {
            exact = Self.union([itemExact, [[]]])
        }
        guard minCount > 0 else { return }
        clauses = item.clauses
        guard let itemExact = item.exact else {
            prefixes = item.prefixes
            suffixes = item.suffixes
            return
        }
        var run: StringSet = [[]]
        var copies = 0
        while copies < minCount, let longer = Self.product(run, itemExact) {
            run = longer
            copies += 1
        }
        if copies == minCount, maxCount == minCount {
            exact = run
        } else {
            prefixes = run
            suffixes = copies > 0 ? run : itemExact
            clauses.append(run)
        }
    }

    /// The most selective of `usableClauses`: the one whose shortest string is longest.
    private var bestClause: StringSet? {
        usableClauses.max { Self.minLength($0) < Self.minLength($1) }
    }

    private static func minLength(_ strings: StringSet) -> Int { strings.map(\.count).min() ?? 0 }

    private static func union(_ lists: [StringSet?]) -> StringSet? {
        var all: StringSet = []
        for list in lists {
            guard let list, all.count + list.count <= maxStrings else { return nil }
            all += list.filter { !all.contains($0) }
        }
        return all
    }

    private static func product(_ left: StringSet, _ right: StringSet) -> StringSet? {
        guard left.count * right.count <= maxStrings else { return nil }
        let joined = left.flatMap { head in right.map { head + $0 } }
        return joined.allSatisfy { $0.count <= maxStringLength } ? joined : nil
    }

    /// Returns the distinct two-byte suffixes of `strings`, which suffice to form trigrams with the
    /// text that follows.
    private static func tails(of strings: StringSet) -> StringSet {
        strings.map { Array($0.suffix(2)) }.distinct
    }
}

extension Array where Element: Hashable {
    /// The first occurrence of each element, in order.
    var distinct: [Element] {
        var seen: Set<Element> = []
        return filter { seen.insert($0).inserted }
    }
}
