import GrepvineDistCore
import GrepvineDocuments
import GrepvineJSON

@testable import GrepvineSearch

/// An oracle for JSON filters, which builds a tree with `JSONTokenizer` and selects lists of
/// values. It shares only the parser of paths with the code under test.
enum JSONTree {
    case object([(name: [UInt8], value: JSONTree)])
    case array([JSONTree])
    case scalar(JSONScalar)

    init?(_ text: [UInt8]) {
        var tokenizer = JSONTokenizer(text, maxDepth: 256, options: .loneSurrogates)
        do {
            self = try Self.read(&tokenizer, text)
            try tokenizer.finish()
        } catch {
            return nil
        }
    }

    private static func read(_ tokenizer: inout JSONTokenizer, _ text: [UInt8]) throws(JSONError)
        -> JSONTree
    {
        switch try tokenizer.nextValue() {
        case .object:
            var members: [(name: [UInt8], value: JSONTree)] = []
            while try tokenizer.nextMember() {
                let name = tokenizer.string
                members.append((name, try read(&tokenizer, text)))
            }
            return .object(members)
        case .array:
            var elements: [JSONTree] = []
            while try tokenizer.nextElement() { elements.append(try read(&tokenizer, text)) }
            return .array(elements)
        case .string: return .scalar(.text(tokenizer.string))
        case .number: return .scalar(.number(JSONNumber(text[tokenizer.range])))
        case .bool(let value): return .scalar(.bool(value))
        case .null: return .scalar(.null)
        }
    }

    /// Evaluates an expression that the fast path supports.
    func satisfies(_ expression: JSONExpression) -> Bool {
        switch expression {
        case .not(let inner): !satisfies(inner)
        case .and(let left, let right): satisfies(left) && satisfies(right)
        case .or(let left, let right): satisfies(left) || satisfies(right)
        case .exists(let query): satisfies(path: query.onePassPath())
        case .comparison(.query(let query), let comparison, .literal(let value)):
            satisfies(path: query.onePassPath(.init(comparison: comparison, value: value)))
        default: satisfies(path: nil)
        }
    }

    private func satisfies(path: JSONPath?) -> Bool {
        guard let path else { preconditionFailure("the oracle lacks this kind of path") }
        let selected = path.steps.reduce([self]) { values, step in values.flatMap { $0[step] } }
        return selected.contains { value in path.condition.map(value.satisfies) ?? true }
    }

    private subscript(step: JSONPath.Step) -> [JSONTree] {
        switch (step, self) {
        case (.name(let name), .object(let members)):
            members.filter { $0.name == name }.suffix(1).map(\.value)
        case (.child, .object(let members)): members.map(\.value)
        case (.child, .array(let elements)): elements
        case (.index(let index), .array(let elements)): Array(elements.dropFirst(index).prefix(1))
        case (.descendant, .scalar): []
        case (_, .scalar(.text(let text))) where text.first { $0 > 32 } != UInt8(ascii: "\""):
            JSONTree(text)?[step] ?? []
        case (.descendant(let name), _): self[.name(name)] + self[.child].flatMap { $0[step] }
        default: []
        }
    }

    private func satisfies(_ condition: JSONPath.Condition) -> Bool {
        let comparison = condition.comparison
        switch (self, condition.value) {
        case (.scalar(.number(let left)), .number(let right)): return comparison.holds(left, right)
        case (.scalar(.text(let left)), .text(let right)):
            let order = left == right ? 0 : left.lexicographicallyPrecedes(right) ? -1 : 1
            return comparison.holds(order, 0)
        case (.scalar(.null), .null): return comparison.holds(0, 0)
        case (.scalar(.bool(let left)), .bool(let right)) where left == right:
            return comparison.holds(0, 0)
        default: return comparison == .notEqual
        }
    }
}
