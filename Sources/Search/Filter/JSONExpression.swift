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

    /// Whether a path outside the filter selectors is `$` itself.
    var testsRoot: Bool {
        switch self {
        case .not(let inner): inner.testsRoot
        case .and(let left, let right), .or(let left, let right): left.testsRoot || right.testsRoot
        case .exists(let query): query.isRoot
        case .comparison(let left, _, let right), .computedRegex(let left, let right, _):
            left.testsRoot || right.testsRoot
        case .regex(let subject, _): subject.testsRoot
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

        fileprivate var testsRoot: Bool {
            switch self {
            case .literal: false
            case .length(let inner): inner.testsRoot
            case .query(let query), .count(let query), .value(let query): query.isRoot
            }
        }
    }
}
