import GrepvineDistCore
import GrepvineDocuments

@testable import GrepvineSearch

/// An oracle for JSON filters, which builds a tree with a parser of its own and selects lists of
/// values. It shares only the parser of paths and `ContainerShape` with the code under test.
enum JSONTree {
    case object([(name: [UInt8], value: JSONTree)])
    case array([JSONTree])
    case scalar(JSONScalar)

    init?(_ text: [UInt8]) {
        var parser = Parser(rest: text[...])
        guard let tree = parser.value(maxDepth: 256) else { return nil }
        parser.skipWhitespace()
        guard parser.rest.isEmpty else { return nil }
        self = tree
    }

    private struct Parser {
        var rest: ArraySlice<UInt8>

        mutating func skipWhitespace() { rest = rest.drop { [9, 10, 13, 32].contains($0) } }

        mutating func take(_ text: String) -> Bool {
            guard rest.starts(with: text.utf8) else { return false }
            rest.removeFirst(text.utf8.count)
            return true
        }

        mutating func token(_ text: String) -> Bool {
            skipWhitespace()
            return take(text)
        }

        mutating func value(maxDepth: Int) -> JSONTree? {
            if token("\"") { return string().map { .scalar(.text($0)) } }
            if take("null") { return .scalar(.null) }
            if take("true") { return .scalar(.bool(true)) }
            if take("false") { return .scalar(.bool(false)) }
            let isObject = take("{")
            guard isObject || take("[") else { return number() }
            guard maxDepth > 0 else { return nil }
            var items: [(name: [UInt8], value: JSONTree)] = []
            while !token(isObject ? "}" : "]") {
                guard items.isEmpty || token(","), !isObject || token("\""),
                    let name = isObject ? string() : [], !isObject || token(":"),
                    let value = value(maxDepth: maxDepth - 1)
                else { return nil }
                items.append((name, value))
            }
            return isObject ? .object(items) : .array(items.map(\.value))
        }

        mutating func number() -> JSONTree? {
            let start = rest
            _ = take("-")
            guard take("0") || digits(), !take(".") || digits() else { return nil }
            if take("e") || take("E") {
                _ = take("+") || take("-")
                guard digits() else { return nil }
            }
            return .scalar(.number(JSONNumber(start[..<rest.startIndex])))
        }

        mutating func digits() -> Bool {
            let count = rest.prefix { (48...57).contains($0) }.count
            rest.removeFirst(count)
            return count > 0
        }

        /// Reads the rest of a string. An unpaired surrogate becomes U+FFFD.
        mutating func string() -> [UInt8]? {
            var content: [UInt8] = []
            while let byte = rest.first, byte >= 32 {
                var units: [UInt16] = []
                while byte == 92, take("\\u") {
                    let digits = rest.prefix(4).compactMap(hexDigit)
                    guard digits.count == 4 else { return nil }
                    units.append(digits.reduce(0) { $0 << 4 | UInt16($1) })
                    rest.removeFirst(4)
                }
                guard units.isEmpty else {
                    content += String(decoding: units, as: UTF16.self).utf8
                    continue
                }
                rest.removeFirst()
                if byte == 34 { return content }
                guard let next = byte == 92 ? rest.popFirst().flatMap({ Self.escapes[$0] }) : byte
                else { return nil }
                content.append(next)
            }
            return nil
        }

        static let escapes = Dictionary(
            uniqueKeysWithValues: zip(#""\/bfnrt"#.utf8, "\"\\/\u{8}\u{c}\n\r\t".utf8))
    }

    /// Evaluates an expression that the fast path supports; nil if that depends on malformed JSON.
    func satisfies(_ expression: JSONExpression) -> Bool? {
        switch expression {
        case .not(let inner): satisfies(inner).map { !$0 }
        case .and(let left, let right): Self.any([satisfies(left), satisfies(right)], is: false)
        case .or(let left, let right): Self.any([satisfies(left), satisfies(right)], is: true)
        case .exists(let query): satisfies(path: query.onePassPath())
        case .comparison(.query(let query), let comparison, .literal(let value)):
            satisfies(path: query.onePassPath((comparison, value)))
        default: satisfies(path: nil)
        }
    }

    private static func any(_ results: [Bool?], is decisive: Bool) -> Bool? {
        if results.contains(decisive) { return decisive }
        return results.contains(nil) ? nil : !decisive
    }

    private func satisfies(path: JSONPath?) -> Bool? {
        guard let path else { preconditionFailure("the oracle lacks this kind of path") }
        var isPartial = false
        var selected = [self]
        for step in path.steps { selected = selected.flatMap { $0.select(step, &isPartial) } }
        let holds = selected.contains { value in path.condition.map(value.satisfies) ?? true }
        return !holds && isPartial ? nil : holds
    }

    private func select(_ step: JSONPath.Step, _ isPartial: inout Bool) -> [JSONTree] {
        switch (step, self) {
        case (.name(let name), .object(let members)):
            return members.filter { $0.name == name }.suffix(1).map(\.value)
        case (.child, .object(let members)): return members.map(\.value)
        case (.child, .array(let elements)): return elements
        case (.index(let index), .array(let elements)):
            return Array(elements.dropFirst(index).prefix(1))
        case (_, .scalar(.text(let text))):
            if text.first(where: { $0 > 32 }) != UInt8(ascii: "\""), let inner = JSONTree(text) {
                return inner.select(step, &isPartial)
            }
            let shape = text.withUnsafeBytes { ContainerShape($0) }
            var isMalformed = shape.isOpened
            if case .descendant = step { isMalformed = shape.hasName }
            if isMalformed || shape.isEnclosed && text.contains(0xff) { isPartial = true }
            return []
        case (.descendant(let name), _):
            var selected = select(.name(name), &isPartial)
            for child in select(.child, &isPartial) { selected += child.select(step, &isPartial) }
            return selected
        default: return []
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
