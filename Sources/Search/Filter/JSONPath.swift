/// A JSONPath predicate on one document: tests whether a path exists, or whether its value
/// satisfies a comparison. Examples: `$.user.name`, `$.items[0]`, `$.items[*].price > 10`,
/// `$..level == "error"`.
///
/// Names are bare words or quoted in brackets. `[*]` selects every element, `.*` every child, and
/// `..name` that name at any depth. The predicate is true if it holds for any selected value.
/// Evaluation is one pass over the document with the active steps in a bit set, so it is linear for
/// any path.
package struct JSONPath: Hashable, Sendable {
    /// One selector of a path.
    enum Step: Hashable, Sendable {
        case name([UInt8])
        case index(Int)
        /// `.*`: every object member or array element.
        case child
        /// `[*]`: every array element.
        case element
        /// `..name`: the members with this name at any depth.
        case descendant([UInt8])
    }

    enum Comparison: String, Sendable {
        case equal = "=="
        case notEqual = "!="
        case less = "<"
        case lessOrEqual = "<="
        case greater = ">"
        case greaterOrEqual = ">="

        func holds<Value: Comparable>(_ left: Value, _ right: Value) -> Bool {
            switch self {
            case .equal: left == right
            case .notEqual: left != right
            case .less: left < right
            case .lessOrEqual: left <= right
            case .greater: left > right
            case .greaterOrEqual: left >= right
            }
        }
    }

    let steps: [Step]
    /// The comparison to apply, or nil to test only that the path exists.
    let condition: Condition?

    struct Condition: Hashable, Sendable {
        var comparison: Comparison
        var value: JSONScalar
    }

    /// The maximum number of steps (selectors) in a path. The matcher tracks them in a 64-bit set,
    /// one bit per step.
    static let maxSteps = 60

    init(steps: [Step], condition: Condition?) {
        self.steps = steps
        self.condition = condition
    }

    package init(_ text: String) throws(PatternError) {
        var parser = JSONPathParser(text)
        self = try parser.parse()
    }

    /// Returns whether the predicate holds. Returns false if the document is not a single valid
    /// JSON text.
    package func matches(_ document: RawSpan) -> Bool {
        var matcher = JSONPathMatcher(unsafe document.withUnsafeBytes { unsafe Array($0) }, self)
        return matcher.matches()
    }

    /// Returns the match state for a member or element of a JSON value, given the state `open` of
    /// the value itself. Bit `n` of a state is set if the first `n` steps of the path lead there.
    func following(_ open: UInt64, name: [UInt8]?, index: Int) -> UInt64 {
        var next: UInt64 = 0
        var rest = open
        while rest != 0 {
            let step = rest.trailingZeroBitCount
            rest &= rest - 1
            guard step < steps.count else { continue }
            let isTaken: Bool
            switch steps[step] {
            case .name(let wanted): isTaken = wanted == name
            case .index(let wanted): isTaken = name == nil && wanted == index
            case .child: isTaken = true
            case .element: isTaken = name == nil
            case .descendant(let wanted):
                isTaken = wanted == name
                next |= 1 << UInt64(step)
            }
            if isTaken { next |= 1 << UInt64(step + 1) }
        }
        return next
    }

    /// Returns whether a selected value satisfies the condition. `value` is nil for an object or
    /// array.
    func accepts(_ value: JSONScalar?) -> Bool {
        guard let condition else { return true }
        guard let value else { return condition.comparison == .notEqual }
        return value.compares(condition.comparison, to: condition.value)
    }
}

/// A JSON value that is neither an object nor an array.
enum JSONScalar: Hashable, Sendable {
    case null
    case bool(Bool)
    case number(Double)
    /// A string, unescaped, as UTF-8.
    case text([UInt8])

    /// Applies a comparison. Values of different types are unequal and unordered.
    func compares(_ comparison: JSONPath.Comparison, to other: JSONScalar) -> Bool {
        switch (self, other) {
        case (.number(let left), .number(let right)): comparison.holds(left, right)
        case (.text(let left), .text(let right)):
            comparison.holds(ByteText(bytes: left), ByteText(bytes: right))
        default: comparison == (self == other ? .equal : .notEqual)
        }
    }

    private struct ByteText: Comparable {
        var bytes: [UInt8]

        static func < (left: ByteText, right: ByteText) -> Bool {
            left.bytes.lexicographicallyPrecedes(right.bytes)
        }
    }
}
