import GrepvineDocuments

/// A JSONPath query of RFC 9535, such as `$.items[?@.price > 10].name`.
package struct JSONQuery: JSONLocator {
    struct Segment: Sendable {
        let selectors: [Selector]
        /// Whether the selectors also apply to all descendants of a node (`..`).
        let isDescendant: Bool

        var onlySelector: Selector? { selectors.count == 1 ? selectors[0] : nil }
    }

    enum Selector: Sendable {
        case name([UInt8])
        /// An array index. A negative one counts from the end.
        case index(Int)
        case wildcard
        case slice(Slice)
        case filter(JSONExpression)
    }

    struct Slice: Sendable {
        let start: Int?
        let end: Int?
        let step: Int

        /// Returns the selected indexes of an array of `count` elements (section 2.3.4.2.2).
        func indexes(count: Int) -> StrideTo<Int> {
            guard step != 0 else { return stride(from: 0, to: 0, by: 1) }
            let (first, limit) = step > 0 ? (0, count) : (count - 1, -1)
            func clamped(_ index: Int) -> Int {
                min(max(index < 0 ? index + count : index, min(first, limit)), max(first, limit))
            }
            return stride(
                from: start.map(clamped) ?? first, to: end.map(clamped) ?? limit, by: step)
        }
    }

    private(set) var segments: [Segment]
    /// Whether the query begins with `@`.
    let isRelative: Bool
    /// The offset in the parsed text, which identifies the query among those of that text.
    let position: Int

    /// Whether the query is `$`.
    package var isRoot: Bool { segments.isEmpty }

    /// Whether the query has only names and indexes, and so selects at most one node.
    package var isSingular: Bool {
        segments.allSatisfy { segment in
            switch segment.onlySelector {
            case .name, .index: !segment.isDescendant
            default: false
            }
        }
    }

    /// The query without its last segment, and that segment's name, if it selects one member.
    package var parentAndName: (JSONQuery, [UInt8])? {
        var parent = self
        guard let last = parent.segments.popLast(), !last.isDescendant,
            case .name(let name) = last.onlySelector
        else { return nil }
        return (parent, name)
    }

    /// Returns the positions of the selected values in the order of the RFC; they may repeat and
    /// nest. No selector steps into a string. Returns nil for invalid JSON or at the work limit.
    package func ranges(in document: UnsafeRawBufferPointer, sharingWorkAmong count: Int = 1)
        -> [Range<Int>]?
    {
        guard let evaluator = unsafe JSONEvaluator(document, .json, entering: .none) else {
            return nil
        }
        evaluator.shares = count
        var ranges: [Range<Int>] = []
        let isComplete = evaluator.forEachNode(of: self) { node in
            if let range = unsafe node.range(in: document) { ranges.append(range) }
        }
        return isComplete == true ? ranges : nil
    }

    var hasDescendantSegment: Bool { segments.contains(where: \.isDescendant) }

    /// The steps that lead to all that the query reads: its own, and those of each `$` in its
    /// filters. The steps end at a segment that needs the whole of its nodes.
    var prefixes: [[JSONPath.Step]] {
        var steps = [JSONPath.Step]()
        var inner = [[JSONPath.Step]]()
        var hasEnded = false
        for segment in segments {
            for case .filter(let expression) in segment.selectors {
                inner += expression.queries.flatMap(\.prefixes)
                hasEnded = true
            }
            if segment.isDescendant { hasEnded = true }
            guard !hasEnded else { continue }
            switch segment.onlySelector {
            case .name(let name): steps.append(.name(name))
            case .index(let index) where index >= 0: steps.append(.index(index))
            default: steps.append(.child)
            }
        }
        return isRelative ? inner : [steps] + inner
    }

    /// Returns the query as a predicate for `JSONPathMatcher`, or nil if that lacks a selector.
    func onePassPath(_ condition: JSONPath.Condition? = nil) -> JSONPath? {
        let steps = segments.compactMap { segment -> JSONPath.Step? in
            switch (segment.onlySelector, segment.isDescendant) {
            case (.name(let name), true): .descendant(name)
            case (.name(let name), false): .name(name)
            case (.index(let index), false) where index >= 0: .index(index)
            case (.wildcard, false): .child
            default: nil
            }
        }
        return steps.count == segments.count ? JSONPath(steps: steps, condition: condition) : nil
    }
}

extension JSONQuery {
    package init(_ text: String) throws(PatternError) {
        var parser = try JSONPathParser(text)
        self = try parser.parseQuery()
    }

    /// Parses a field: a JSON path, which may lack its `$.`, or any names between dots.
    init(field: String) throws(PatternError) {
        if field.hasPrefix("$") || field.contains("[") {
            let root = field.hasPrefix("$") ? "" : field.hasPrefix("[") ? "$" : "$."
            do { self = try JSONQuery(root + field) } catch {
                let position = max(0, error.position - root.count)
                throw PatternError("in the field '\(field)': \(error.message)", at: position)
            }
            return
        }
        let names = field.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        guard !names.contains(where: \.isEmpty) else {
            throw PatternError("the field '\(field)' has an empty name", at: 0)
        }
        self.init(
            segments: names.map { Segment(selectors: [.name(Array($0))], isDescendant: false) },
            isRelative: false, position: 0)
    }

    /// Returns the path of a member whose own name is a field with dots; nil for any other field.
    init?(dottedName field: String) {
        guard field.contains("."), !field.hasPrefix("$"), !field.contains("[") else { return nil }
        let segment = Segment(selectors: [.name(Array(field.utf8))], isDescendant: false)
        self.init(segments: [segment], isRelative: false, position: 0)
    }

    package init(commandPath text: String) throws(PatternError) {
        var parser = try JSONPathParser(text)
        parser.acceptsRedisNames = true
        self = try parser.parseQuery()
    }
}
