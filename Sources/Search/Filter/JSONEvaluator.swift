import GrepvineDistCore
import GrepvineDocuments

/// Evaluates one query or condition on one document, within a limit on its work. This type defines
/// the meaning of paths (docs/design/documents.md). The document must outlive the evaluator.
///
/// A test has three results, as in SQL. It is nil if it depends on a string that could not be read.
final class JSONEvaluator {
    /// A limit was reached.
    private struct Untestable: Error {}

    /// The result of a query.
    private struct Selection {
        var nodes: [JSONNode] = []
        /// Whether a string that could not be read may hold further nodes.
        var isPartial = false
    }

    /// The value of an operand.
    private enum Value {
        case nothing
        case unknown
        case scalar(JSONScalar)
        case node(JSONNode)

        init(_ count: Int) { self = .scalar(.number(JSONNumber(Array(String(count).utf8)))) }
    }

    private typealias Entries = [(key: [UInt8], value: JSONNode)]

    /// The limits on work, whose unit is about the cost of reading one byte.
    private static let minWork = 256 << 10
    private static let workPerByte = 1024
    private static let maxWork = 512 << 20
    private static let workPerStep = 32
    private static let maxNodes = 1 << 20
    private static let maxComputedRegexes = 64
    /// The size in bytes above which decoding a scalar costs more than looking it up.
    private static let maxSmallScalarSize: Int = 64

    let root: JSONNode
    private let isFields: Bool
    private let embedded: EmbeddedDocuments
    private var work = 0
    /// The number of queries of one command that divide the limit on work between them.
    var shares = 1
    /// The number of nodes in `absoluteResults` and in the lists of the segments in progress.
    private var heldNodes = 0
    /// The nodes of each query that begins with `$`, which a filter would select for every child.
    private var absoluteResults: [Int: Selection] = [:]
    /// The operands and tests of filters that do not depend on `@`, by the position of their first
    /// query, and the large scalars among those operands.
    private var absoluteValues: [Int: Value] = [:]
    private var absoluteTests: [Int: Bool?] = [:]
    private var absoluteScalars: [JSONNode: JSONScalar?] = [:]
    /// The containers among those operands and within them, with their entries once compared.
    private var absoluteEntries: [JSONNode: Entries?] = [:]
    private var outline: JSONOutline
    /// The patterns that were taken from the document; nil for an invalid one.
    private var regexes: [IRegexp.Source: IRegexp?] = [:]

    /// Returns nil if the document is not valid JSON. The JSON commands, which enter no string,
    /// accept only standard numbers.
    init?(
        _ document: UnsafeRawBufferPointer, _ kind: DocumentKind,
        entering scope: EmbeddedDocuments.Scope
    ) {
        var outline: JSONOutline = JSONOutline()
        guard let root = unsafe outline.root(of: document, allowsNonFinite: scope != .none) else {
            return nil
        }
        self.outline = outline
        self.root = root
        isFields = kind.isFields
        embedded = EmbeddedDocuments(in: root, kind, scope: scope)
    }

    /// Returns whether a condition holds, or nil if it cannot be tested.
    func test(_ expression: JSONExpression) -> Bool? { try? holds(expression, at: root) }

    /// Forgets the results of earlier queries, before one that was parsed from another text.
    func reset() {
        absoluteResults = [:]
        absoluteValues = [:]
        absoluteTests = [:]
        absoluteEntries = [:]
        heldNodes = 0
    }

    /// Calls `body` with each selected node, and returns whether these are all. Returns nil,
    /// without any call, at a limit.
    func forEachNode(of query: JSONQuery, _ body: (JSONNode) -> Void) -> Bool? {
        guard let selection = try? select(query, at: root),
            (try? charge(selection.nodes.reduce(0) { $0 + $1.size })) != nil
        else { return nil }
        withExtendedLifetime(self) { selection.nodes.forEach(body) }
        return !selection.isPartial
    }

    private func charge(_ bytes: Int = 0) throws(Untestable) {
        work += bytes + Self.workPerStep
        let allowance = Self.minWork + Self.workPerByte * (root.size + embedded.size)
        guard work * shares <= min(allowance, Self.maxWork) else { throw Untestable() }
    }

    private func hold(_ count: Int) throws(Untestable) {
        heldNodes += count
        guard heldNodes <= Self.maxNodes else { throw Untestable() }
        try charge(count * Self.workPerStep)
    }

    private func select(_ query: JSONQuery, at current: JSONNode) throws(Untestable) -> Selection {
        if !query.isRelative, let known = absoluteResults[query.position] { return known }
        var selection = Selection(nodes: [query.isRelative ? current : root])
        try hold(1)
        for segment in query.segments where !selection.nodes.isEmpty {
            let nodes = exchange(&selection.nodes, with: [])
            for node in nodes { try apply(segment, to: node, into: &selection) }
            heldNodes -= nodes.count
        }
        if isFields {
            try charge(selection.nodes.reduce(0) { $0 + $1.size })
            selection.nodes = selection.nodes.map(embedded.deserialized)
        }
        if query.isRelative {
            heldNodes -= selection.nodes.count
        } else {
            absoluteResults[query.position] = selection
        }
        return selection
    }

    private func apply(
        _ segment: JSONQuery.Segment, to node: JSONNode, into result: inout Selection
    )
        throws(Untestable)
    {
        // Recursion would need the document's depth of stack for each filter within another.
        var next = Optional(node)
        var pending = [JSONNode]()
        var start: JSONNode?
        while let node = next {
            if let container = try enter(node, below: start, segment, &result) {
                start = start ?? container
                for selector in segment.selectors {
                    let found = try select(selector, in: container, &result.isPartial)
                    try hold(found.count)
                    result.nodes += found
                }
                guard segment.isDescendant else { return }
                let inner = try withChildren(of: container) {
                    $0.filter { $0.isContainer || $0.isString }
                }
                try hold(inner.count)
                pending += inner.reversed()
            }
            next = pending.popLast()
            if next != nil { heldNodes -= 1 }
        }
    }

    /// Returns the object or array that a node is or stands for, or nil if there is none to visit.
    ///
    /// - Parameter start: The container from which a descendant segment has come to the node.
    private func enter(
        _ node: JSONNode, below start: JSONNode?, _ segment: JSONQuery.Segment,
        _ result: inout Selection
    ) throws(Untestable) -> JSONNode? {
        var node = node
        while node.isString {
            try charge(node.size)
            switch embedded.content(of: node, isPassing: segment.isDescendant) {
            case .text: return nil
            case .malformed(let hasName):
                // A descendant segment passes every string, and seeks only names.
                if hasName || !segment.isDescendant { result.isPartial = true }
                return nil
            case .document(let document): node = document
            case .reference(let target?):
                guard let start else { return target }
                // The segment visits each value once, at its own place, unless that lies outside.
                let isVisited =
                    unsafe target.stringDepth > start.stringDepth
                    || target.range(in: start.bytes) != nil
                if !isVisited { result.isPartial = true }
                return nil
            case .reference(nil), .unread:
                result.isPartial = true
                return nil
            }
        }
        return node.isContainer ? node : nil
    }

    private func select(
        _ selector: JSONQuery.Selector, in container: JSONNode, _ isPartial: inout Bool
    ) throws(Untestable) -> [JSONNode] {
        switch selector {
        case .name(let name) where !container.isArray:
            // As in jq, a duplicate name replaces the earlier member.
            var last: JSONNode?
            try charge(
                outline.forEachChild(of: container) { if $0?.spells(name) == true { last = $1 } })
            return last.map { [$0] } ?? []
        case .wildcard: return try withChildren(of: container) { $0 }
        case .index(let index) where container.isArray:
            return try withChildren(of: container) { elements in
                let index = index < 0 ? index + elements.count : index
                return elements.indices.contains(index) ? [elements[index]] : []
            }
        case .slice(let slice) where container.isArray:
            return try withChildren(of: container) { elements in
                slice.indexes(count: elements.count).map { elements[$0] }
            }
        case .name, .index, .slice:
            try charge()
            return []
        case .filter(let expression):
            return try withChildren(of: container) { children throws(Untestable) in
                var passing: [JSONNode] = []
                for child in children {
                    let passes = try holds(expression, at: child)
                    if passes == true { passing.append(child) }
                    if passes == nil { isPartial = true }
                }
                return passing
            }
        }
    }

    /// Calls `body` with the children of a node, which count towards `maxNodes` meanwhile.
    private func withChildren<Result>(
        of node: JSONNode, _ body: ([JSONNode]) throws(Untestable) -> Result
    ) throws(Untestable) -> Result {
        var children: [JSONNode] = []
        let room: Int = Self.maxNodes - heldNodes
        try charge(
            outline.forEachChild(of: node) { if children.count <= room { children.append($1) } })
        try hold(children.count)
        defer { heldNodes -= children.count }
        return try body(children)
    }

    private func holds(_ expression: JSONExpression, at node: JSONNode) throws(Untestable) -> Bool?
    {
        try charge()
        guard node != root, let position = expression.absolutePosition else {
            return try evaluate(expression, at: node)
        }
        if let known = absoluteTests[position] { return known }
        let result: Bool? = try evaluate(expression, at: node)
        absoluteTests[position] = .some(result)
        return result
    }

    private func evaluate(_ expression: JSONExpression, at node: JSONNode) throws(Untestable)
        -> Bool?
    {
        switch expression {
        case .not(let inner): return try holds(inner, at: node).map(!)
        case .and(let left, let right): return try either(left, right, is: false, at: node)
        case .or(let left, let right): return try either(left, right, is: true, at: node)
        case .exists(let query):
            let selection = try select(query, at: node)
            return selection.nodes.isEmpty && selection.isPartial ? nil : !selection.nodes.isEmpty
        case .comparison(let left, let comparison, let right):
            return try anyValue(of: left, at: node) { first throws(Untestable) in
                try anyValue(of: right, at: node) { second throws(Untestable) in
                    try compare(first, comparison, second)
                }
            }
        case .regex(let subject, let regex): return try matches(subject, regex, at: node)
        case .computedRegex(let subject, let pattern, let isWhole):
            let pattern = try value(of: pattern, at: node)
            guard isKnown(pattern) else { return nil }
            guard case .text(let text) = try scalar(of: pattern),
                let regex = try compile(IRegexp.Source(pattern: text, isWhole: isWhole))
            else { return false }
            return try matches(subject, regex, at: node)
        }
    }

    /// Returns `decisive` if either side is, and else its opposite if both sides are known.
    private func either(
        _ left: JSONExpression, _ right: JSONExpression, is decisive: Bool, at node: JSONNode
    ) throws(Untestable) -> Bool? {
        let first = try holds(left, at: node)
        if first == decisive { return decisive }
        let second = try holds(right, at: node)
        return first == nil && second != decisive ? nil : second
    }

    private func matches(_ subject: JSONExpression.Operand, _ regex: IRegexp, at node: JSONNode)
        throws(Untestable) -> Bool?
    {
        try anyValue(of: subject, at: node) { value throws(Untestable) in
            guard isKnown(value) else { return nil }
            guard case .text(let text) = try scalar(of: value) else { return false }
            try charge(text.count * (4 + regex.positionCount / 8))
            return unsafe text.withUnsafeBytes(regex.matches)
        }
    }

    private func compile(_ source: IRegexp.Source) throws(Untestable) -> IRegexp? {
        if let known = regexes[source] { return known }
        guard regexes.count < Self.maxComputedRegexes,
            source.pattern.count <= GrepFilter.maxTextLength
        else { throw Untestable() }
        var regex: IRegexp?
        do throws(PatternError) { regex = try IRegexp(source) } catch {
            if error.isOverLimit { throw Untestable() }
        }
        regexes[source] = .some(regex)
        return regex
    }

    private func anyValue(
        of operand: JSONExpression.Operand, at current: JSONNode,
        satisfies test: (Value) throws(Untestable) -> Bool?
    ) throws(Untestable) -> Bool? {
        guard case .query(let query) = operand, !query.isSingular else {
            return try test(value(of: operand, at: current))
        }
        let selection = try select(query, at: current)
        var isKnown = !selection.isPartial
        for node in selection.nodes {
            let passes = try test(.node(node))
            if passes == true { return true }
            if passes == nil { isKnown = false }
        }
        return isKnown ? false : nil
    }

    private func value(of operand: JSONExpression.Operand, at current: JSONNode) throws(Untestable)
        -> Value
    {
        guard current != root, let query = operand.query, !query.isRelative else {
            return try evaluate(operand, at: current)
        }
        if let known = absoluteValues[query.position] { return known }
        let value: Value = try evaluate(operand, at: current)
        absoluteValues[query.position] = value
        if case .node(let node) = value { try remember(node) }
        return value
    }

    /// Saves reading a large node again for each child that is compared with it.
    private func remember(_ node: JSONNode) throws(Untestable) {
        guard node.size > Self.maxSmallScalarSize else { return }
        if !node.isContainer {
            absoluteScalars[node] = .some(try scalar(of: .node(node)))
        } else if absoluteEntries[node] == nil {
            absoluteEntries[node] = .some(nil)
        }
    }

    private func evaluate(_ operand: JSONExpression.Operand, at current: JSONNode)
        throws(Untestable) -> Value
    {
        switch operand {
        case .literal(let scalar): return .scalar(scalar)
        case .query(let query), .value(let query):
            let selection = try select(query, at: current)
            guard !selection.isPartial else { return .unknown }
            return selection.nodes.count == 1 ? .node(selection.nodes[0]) : .nothing
        case .count(let query):
            let selection = try select(query, at: current)
            return selection.isPartial ? .unknown : Value(selection.nodes.count)
        case .length(let argument):
            var value = try evaluate(argument, at: current)
            if case .node(let node) = value, embedded.isReference(node),
                case .reference(let target) = embedded.content(of: node)
            {
                value = target.map(Value.node) ?? .unknown
            }
            guard isKnown(value) else { return .unknown }
            if case .node(let node) = value, node.isContainer {
                return try withChildren(of: node) { Value($0.count) }
            }
            guard case .text(let text) = try scalar(of: value) else { return .nothing }
            return Value(text.count { !UTF8.isContinuation($0) })
        }
    }

    /// Returns false for a value that was not reached, and for bytes whose meaning is unknown.
    private func isKnown(_ value: Value) -> Bool {
        switch value {
        case .unknown: false
        case .node(let node): !embedded.isUnreadBinary(node)
        case .nothing, .scalar: true
        }
    }

    private func scalar(of value: Value) throws(Untestable) -> JSONScalar? {
        switch value {
        case .scalar(let scalar):
            if case .text(let text) = scalar { try charge(text.count) }
            return scalar
        case .node(let node) where !node.isContainer && !embedded.isReference(node):
            if node.size > Self.maxSmallScalarSize, let known = absoluteScalars[node] {
                return known
            }
            try charge(4 * node.size)
            return node.scalar
        case .node, .nothing, .unknown: return nil
        }
    }

    /// Returns the number that a value is, or that a field of a hash or stream entry spells.
    private func number(_ value: Value, _ scalar: JSONScalar?) -> JSONNumber? {
        if case .number(let number) = scalar { return number }
        guard isFields, case .text(let text) = scalar, case .node(let node) = value,
            node.stringDepth == 0
        else { return nil }
        return JSONNumber(validating: text)
    }

    /// Compares two values. Only two numbers or two strings are ordered (section 2.3.5.2.2).
    private func compare(_ left: Value, _ comparison: JSONPath.Comparison, _ right: Value)
        throws(Untestable) -> Bool?
    {
        try charge()
        let first = try scalar(of: left)
        let second = try scalar(of: right)
        // Unknown bytes can only be found equal to the same bytes.
        guard isKnown(left) && isKnown(right) || first != nil && first == second else { return nil }
        if let one = number(left, first), let other = number(right, second) {
            return comparison.holds(one, other)
        }
        if case .text(let one) = first, case .text(let other) = second, one != other {
            return comparison.holds(one.lexicographicallyPrecedes(other) ? -1 : 1, 0)
        }
        let isEqual: Bool? =
            switch (left, right) {
            case (.nothing, .nothing): true
            case (.node(let one), .node(let other)) where first == nil && second == nil:
                try haveEqualChildren(one, other)
            default: first != nil && first == second
            }
        return isEqual.map { $0 ? comparison.holds(0, 0) : comparison == .notEqual }
    }

    private func haveEqualChildren(_ left: JSONNode, _ right: JSONNode) throws(Untestable) -> Bool?
    {
        // Following references could go round a cycle.
        guard left.isContainer, right.isContainer else { return nil }
        guard left.isArray == right.isArray else { return false }
        let first = try entries(of: left)
        let second = try entries(of: right)
        defer { heldNodes -= first.count + second.count }
        guard first.count == second.count else { return false }
        var isKnown = true
        for (one, other) in zip(first, second) {
            guard one.key == other.key else { return false }
            let isEqual = try compare(.node(one.value), .equal, .node(other.value))
            if isEqual == false { return false }
            if isEqual == nil { isKnown = false }
        }
        return isKnown ? true : nil
    }

    /// Returns and holds an array's elements in order, or an object's members sorted by name.
    private func entries(of node: JSONNode) throws(Untestable) -> Entries {
        let remembered: Entries?? = absoluteEntries.isEmpty ? nil : absoluteEntries[node]
        if let known = remembered ?? nil {
            heldNodes += known.count
            return known
        }
        var entries = try withChildren(of: node) { $0.map { (key: [UInt8](), value: $0) } }
        if !node.isArray {
            // Sorting takes several steps for each member.
            try charge(16 * Self.workPerStep * entries.count)
            var members: [[UInt8]: JSONNode] = [:]
            _ = outline.forEachChild(of: node) { if let name = $0 { members[name.text] = $1 } }
            entries = members.sorted { $0.key.lexicographicallyPrecedes($1.key) }
        }
        try hold(entries.count)
        if remembered != nil {
            try hold(entries.count)
            absoluteEntries[node] = entries
            for entry in entries { try remember(entry.value) }
        }
        return entries
    }
}
