package import GrepvineDistCore
import GrepvineDocuments

/// The strings that a document must contain to pass a filter, for the index and for a prefilter.
///
/// JSON has one spelling of a string unless it uses the escapes `\u` or `\/`, which can stand for
/// characters that need no escape. A document that contains either pair of bytes may therefore pass
/// the filter without containing the strings. Numbers have many spellings and contribute nothing.
extension JSONFilter {
    /// An AND of ORs of byte strings, not case-folded. A document that passes the filter and has no
    /// `\u` and no `\/` contains a string of each clause, though not necessarily in the same line.
    /// Compared values come before member names, because they are usually rarer.
    package var requiredStrings: [[[UInt8]]] {
        guard let expression else { return [] }
        let values = expression.clauses(requiredValues)
        let all = expression.clauses { number in
            let names: [[[UInt8]]] = paths[number].requiredNames.map { [$0] }
            return requiredValues(ofPath: number) + names
        }
        var found: [[[UInt8]]] = []
        for clause in values + all where !found.contains(clause) { found.append(clause) }
        return found
    }

    private func requiredValues(ofPath number: Int) -> [[[UInt8]]] {
        if let value = paths[number].requiredValue { return [[value]] }
        guard let search = searches[number] else { return [] }
        return RequiredLiterals(search.syntax).choices.filter { literals in
            literals.allSatisfy { $0 == Literal($0.bytes) && JSONPath.quoted($0.bytes) != nil }
        }.map { $0.map(\.bytes) }
    }
}

extension JSONFilter.Expression {
    /// Returns the clauses that the expression, or its negation, requires.
    fileprivate func clauses(isNegated: Bool = false, _ ofPath: (Int) -> [[[UInt8]]]) -> [[[UInt8]]]
    {
        switch self {
        case .path(let number): return isNegated ? [] : ofPath(number)
        case .not(let inner): return inner.clauses(isNegated: !isNegated, ofPath)
        case .and(let first, let second), .or(let first, let second):
            let left = first.clauses(isNegated: isNegated, ofPath)
            let right = second.clauses(isNegated: isNegated, ofPath)
            if case .and = self, !isNegated { return left + right }
            if case .or = self, isNegated { return left + right }
            guard let one = left.first, let other = right.first else { return [] }
            let either: [[UInt8]] = one + other.filter { !one.contains($0) }
            return [either] + left.filter { right.contains($0) }
        }
    }
}

extension GrepQuery {
    /// The `JSONFilter.requiredStrings` of the query's filter; empty if it has no valid one.
    ///
    /// They are a necessary condition for a hit in every mode, including inverted searches and
    /// `keysWithoutMatch`, because neither inverts the filter. In a collection they hold for each
    /// decoded element that passes the filter. A hit needs such an element, and a chunk without one
    /// contributes nothing to the result.
    package var requiredJSONStrings: [[[UInt8]]] {
        filter.jsonPath.flatMap { try? JSONFilter($0) }?.requiredStrings ?? []
    }
}

extension JSONPath {
    fileprivate var requiredValue: [UInt8]? {
        guard let condition, condition.comparison == .equal else { return nil }
        switch condition.value {
        case .null: return Array("null".utf8)
        case .bool(let value): return Array(String(value).utf8)
        case .text(let text): return Self.quoted(text)
        case .number: return nil
        }
    }

    /// The member names of the path, the innermost first.
    fileprivate var requiredNames: [[UInt8]] {
        steps.reversed().compactMap { step in
            switch step {
            case .name(let name), .descendant(let name): Self.quoted(name)
            case .index, .child, .element: nil
            }
        }
    }

    /// Returns a string in quotes, or nil if JSON must escape one of its characters.
    fileprivate static func quoted(_ text: [UInt8]) -> [UInt8]? {
        let quote = UInt8(ascii: "\"")
        let isPlain = text.allSatisfy { $0 >= 0x20 && $0 != quote && $0 != UInt8(ascii: "\\") }
        return isPlain ? [quote] + text + [quote] : nil
    }
}
