package import GrepvineDistCore
import GrepvineDocuments

/// The strings that a document must contain to pass a filter, for the index and for a prefilter.
///
/// JSON has one spelling of a string unless it uses the escapes `\u` or `\/`, which can stand for
/// characters that need no escape. A document that contains either pair of bytes may therefore pass
/// the filter without containing the strings. Numbers have many spellings and contribute nothing.
extension JSONExpression {
    /// The clauses of `JSONFilter.requiredStrings`.
    var requiredStrings: [[[UInt8]]] {
        let all = clauses(withNames: false) + clauses(withNames: true)
        var found: [[[UInt8]]] = []
        for clause in all where !found.contains(clause) { found.append(clause) }
        return found
    }

    /// Returns the clauses that the expression, or its negation, requires.
    fileprivate func clauses(isNegated: Bool = false, withNames: Bool) -> [[[UInt8]]] {
        switch self {
        case .not(let inner): return inner.clauses(isNegated: !isNegated, withNames: withNames)
        case .and(let first, let second), .or(let first, let second):
            let left = first.clauses(isNegated: isNegated, withNames: withNames)
            let right = second.clauses(isNegated: isNegated, withNames: withNames)
            if case .and = self, !isNegated { return left + right }
            if case .or = self, isNegated { return left + right }
            guard let one = left.first, let other = right.first else { return [] }
            let either: [[UInt8]] = one + other.filter { !one.contains($0) }
            return [either] + left.filter { $0 != either && right.contains($0) }
        case _ where isNegated: return []
        case .exists(let query): return query.clauses(withNames: withNames)
        case .comparison(.query(let query), let comparison, .literal(let value)),
            .comparison(.literal(let value), let comparison, .query(let query)):
            return (comparison == .equal ? value.clauses : []) + query.clauses(withNames: withNames)
        case .regex(.query(let query), let regex):
            let choices = RequiredLiterals(regex.syntax).choices.filter { literals in
                literals.allSatisfy { $0 == Literal($0.bytes) && $0.bytes.needsNoEscape }
            }
            return choices.map { $0.map(\.bytes) } + query.clauses(withNames: withNames)
        case .comparison, .regex, .computedRegex: return []
        }
    }
}

extension GrepQuery {
    /// The `JSONFilter.requiredStrings` of the query's filter; empty if it has no valid one.
    ///
    /// They are a necessary condition for a hit in every mode, including inverted searches and
    /// `keysWithoutMatch`, because neither inverts the filter. They hold for documents, and not
    /// for the stored lines of a collection; see `SegmentIndexParts.opaque`.
    package var requiredJSONStrings: [[[UInt8]]] {
        filter.jsonPath.flatMap { try? JSONFilter($0) }?.requiredStrings ?? []
    }
}

extension JSONQuery {
    /// Returns the clauses that hold if the query selects a node, the innermost first.
    fileprivate func clauses(withNames: Bool) -> [[[UInt8]]] {
        segments.reversed().flatMap { segment -> [[[UInt8]]] in
            switch segment.onlySelector {
            case .name(let name) where withNames: JSONScalar.text(name).clauses
            case .filter(let expression): expression.clauses(withNames: withNames)
            default: []
            }
        }
    }
}

extension JSONScalar {
    /// The clause for the scalar's text, if it has one usual spelling.
    fileprivate var clauses: [[[UInt8]]] {
        let quote = [UInt8(ascii: "\"")]
        switch self {
        case .null: return [[Array("null".utf8)]]
        case .bool(let value): return [[Array(String(value).utf8)]]
        case .text(let text) where text.needsNoEscape: return [[quote + text + quote]]
        case .text, .number: return []
        }
    }
}

extension [UInt8] {
    fileprivate var needsNoEscape: Bool {
        allSatisfy { $0 >= 0x20 && $0 != UInt8(ascii: "\"") && $0 != UInt8(ascii: "\\") }
    }
}
