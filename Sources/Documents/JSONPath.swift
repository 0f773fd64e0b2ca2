/// A predicate that `JSONPathMatcher` can evaluate in one pass: whether a path selects a value, or
/// one that satisfies a comparison. Examples: `$.user.name`, `$.items[*].price > 10`, `$..level`.
package struct JSONPath: Sendable {
    /// One selector of a path.
    package enum Step: Sendable {
        case name([UInt8])
        case index(Int)
        /// `.*`: every object member or array element.
        case child
        /// `..name`: the members with this name at any depth.
        case descendant([UInt8])
    }

    package enum Comparison: String, Sendable {
        case equal = "=="
        case notEqual = "!="
        case less = "<"
        case lessOrEqual = "<="
        case greater = ">"
        case greaterOrEqual = ">="

        package func holds<Value: Comparable>(_ left: Value, _ right: Value) -> Bool {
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

    package let steps: [Step]
    /// The comparison to apply, or nil to test only that the path exists.
    package let condition: Condition?

    package typealias Condition = (comparison: Comparison, value: JSONScalar)

    /// The maximum number of steps (selectors) in a path. The matcher tracks them in a 64-bit set,
    /// one bit per step.
    package static let maxSteps = 60

    package init(steps: [Step], condition: Condition?) {
        precondition(steps.count <= Self.maxSteps, "a JSON path has \(steps.count) steps")
        self.steps = steps
        self.condition = condition
    }
}

/// A JSON value that is neither an object nor an array.
package enum JSONScalar: Equatable, Sendable {
    case null
    case bool(Bool)
    case number(JSONNumber)
    /// A string, unescaped, as UTF-8.
    case text([UInt8])
}
