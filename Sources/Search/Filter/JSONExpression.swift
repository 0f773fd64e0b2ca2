import GrepvineDocuments

/// A logical expression (RFC 9535, section 2.3.5): a condition, or the body of a filter selector.
indirect enum JSONExpression: Sendable {
    case not(JSONExpression)
    case and(JSONExpression, JSONExpression)
    case or(JSONExpression, JSONExpression)
    case exists(JSONQuery)
    /// Holds if any pair of values satisfies the comparison. Between singular operands the parser
    /// turns `!=` into a negated `==`, so a comparison with a literal implies that a value exists.
    case comparison(Operand, JSONPath.Comparison, Operand)
    /// A call of `match` or `search` with a quoted pattern.
    case regex(Operand, IRegexp)
    /// A call of `match` or `search` whose pattern depends on the document.
    case computedRegex(Operand, pattern: Operand, isWhole: Bool)

    /// The paths outside the filter selectors.
    var queries: [JSONQuery] {
        switch self {
        case .not(let inner): inner.queries
        case .and(let left, let right), .or(let left, let right): left.queries + right.queries
        case .exists(let query): [query]
        case .comparison(let left, _, let right), .computedRegex(let left, let right, _):
            [left.query, right.query].compactMap { $0 }
        case .regex(let subject, _): subject.query.map { [$0] } ?? []
        }
    }

    /// For a comparison or a match that does not depend on `@`, the position of its first query.
    var absolutePosition: Int? {
        switch self {
        case .comparison(let left, _, let right), .computedRegex(let left, let right, _):
            guard left.query?.isRelative != true, right.query?.isRelative != true else {
                return nil
            }
            return (left.query ?? right.query)?.position
        case .regex(let subject, _):
            return subject.query.flatMap { $0.isRelative ? nil : $0.position }
        case .not, .and, .or, .exists: return nil
        }
    }

    indirect enum Operand: Sendable {
        case literal(JSONScalar)
        case query(JSONQuery)
        case length(Operand)
        case count(JSONQuery)
        case value(JSONQuery)

        /// Whether the operand has at most one value, as all must within a filter selector.
        var isSingular: Bool {
            if case .query(let query) = self { query.isSingular } else { true }
        }

        /// The path on which the value depends; nil if it is a constant.
        var query: JSONQuery? {
            switch self {
            case .literal: nil
            case .length(let inner): inner.query
            case .query(let query), .count(let query), .value(let query): query
            }
        }
    }
}
