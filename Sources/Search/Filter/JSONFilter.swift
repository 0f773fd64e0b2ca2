package import GrepvineDistCore
import GrepvineDocuments

/// A logical expression of JSON path predicates on one document. Each predicate is evaluated
/// independently, so two predicates on an array may be satisfied by different elements.
package struct JSONFilter: Sendable {
    let expression: JSONExpression?
    /// The memory of the expression's regular expressions in bytes.
    private(set) var regexBytes = 0
    private var scope = EmbeddedDocuments.Scope.encoded
    /// Whether `matcher` can evaluate all predicates. Otherwise only `JSONEvaluator` is used.
    private(set) var hasFastPath = false
    /// Whether a path may step into a string other than the root.
    private var hasNestedSteps = false
    private var hasDescendantSegment = false
    /// Whether a path is `$` itself.
    private var testsRoot = true
    /// The parts of a document that the paths can reach; nil for all of it.
    private(set) var prefixes: PathPrefixes?
    /// For each path, its regular expression if it is the argument of `match` or `search`.
    private var searches: [IRegexp?] = []
    /// The set of the paths that have a search.
    private var searched = 0
    /// The expression without references: for each path, the path to consult next or a verdict.
    private var branches: [(ifTrue: Int, ifFalse: Int)] = []
    private var firstBranch = 0
    private static let accept = -1
    private static let reject = -2
    private var matcher = JSONPathMatcher(mayHoldDocument: EmbeddedDocuments.mayExist)
    /// The matchers for the other paths, if not all fit into one.
    private var others: [JSONPathMatcher] = []
    /// An AND of ORs of byte strings, not case-folded. A document that passes the filter and has no
    /// `\u` and no `\/` contains a string of each clause, in its own text or in one of its
    /// `EmbeddedDocuments`. Compared values come before member names, being usually rarer.
    package private(set) var requiredStrings: [[[UInt8]]] = []
    /// A scanner for one of `requiredStrings`, which rejects most documents without parsing them.
    private var prefilter: Prefilter?

    /// The maximum number of paths outside filter selectors.
    package static let maxPaths = 16

    /// Creates the filter without predicates, which any document passes, JSON or not.
    init() { expression = nil }

    var isEmpty: Bool { expression == nil }

    /// - Parameter isRaw: Whether paths step only into strings that hold plain JSON.
    package init(_ text: String, isRaw: Bool = false) throws(PatternError) {
        var parser = try JSONPathParser(text)
        let root = try parser.parseCondition()
        expression = root
        regexBytes = parser.regexBytes
        requiredStrings = root.requiredStrings
        let queries = root.queries
        testsRoot = queries.contains(where: \.isRoot)
        hasDescendantSegment = queries.contains(where: \.hasDescendantSegment)
        prefixes = PathPrefixes(queries.flatMap(\.prefixes))
        if isRaw { scope = .json }
        if let first = link(root, Self.accept, Self.reject) {
            firstBranch = first
            hasFastPath = true
        } else {
            hasNestedSteps = true
        }
        prefilter = scannableStrings.first.map { Prefilter($0) }
    }

    /// Adds an expression to the fast path. Returns its first path, or nil if it is too complex.
    private mutating func link(_ expression: JSONExpression, _ ifTrue: Int, _ ifFalse: Int) -> Int?
    {
        let path: JSONPath?
        var search: IRegexp?
        switch expression {
        case .not(let inner): return link(inner, ifFalse, ifTrue)
        case .and(let left, let right):
            return link(right, ifTrue, ifFalse).flatMap { link(left, $0, ifFalse) }
        case .or(let left, let right):
            return link(right, ifTrue, ifFalse).flatMap { link(left, ifTrue, $0) }
        case .exists(let query): path = query.onePassPath()
        case .comparison(.query(let query), let comparison, .literal(let value)):
            path = query.onePassPath((comparison: comparison, value: value))
        case .regex(.query(let query), let regex):
            path = query.onePassPath()
            search = regex
        case .comparison, .regex, .computedRegex: path = nil
        }
        guard let path else { return nil }
        let number = branches.count
        branches.append((ifTrue, ifFalse))
        searches.append(search)
        if search != nil { searched |= 1 << number }
        if path.steps.count > 1 || hasDescendantSegment { hasNestedSteps = true }
        while !matcher.add(path, number: number) {
            others.append(matcher)
            matcher = JSONPathMatcher(mayHoldDocument: EmbeddedDocuments.mayExist)
        }
        return number
    }

    /// The required strings. Within another string, a backslash precedes the closing quote.
    private var scannableStrings: [ByteSequences] {
        requiredStrings.prefix(8).map { clause in
            ByteSequences(
                clause.map { string in
                    var sets = string.map { ByteSet([$0]) }
                    if string.last == UInt8(ascii: "\"") {
                        sets[sets.count - 1].insert(UInt8(ascii: "\\"))
                    }
                    return Array(sets.prefix(Prefilter.maxLength))
                })
        }
    }

    /// Scans for the required string that is rarest in `sample`.
    mutating func adapt(to sample: ByteSample) {
        let choices = scannableStrings
        prefilter = sample.rarest(of: choices).map { Prefilter(choices[$0], for: sample) }
    }

    /// Returns whether the document is standard JSON that can be tested, and the expression holds.
    package func matches(_ document: RawSpan) -> Bool {
        unsafe document.withUnsafeBytes {
            unsafe test($0) == true && (isEmpty || JSONNode($0, allowsNonFinite: false) != nil)
        }
    }

    /// Returns whether the expression holds, or nil if the document is not valid JSON, exceeds a
    /// limit, or has a string that could not be read and would decide. A text that lacks a required
    /// string and resembles JSON gives false without a check.
    @inline(__always)
    package func test(_ document: UnsafeRawBufferPointer, _ kind: DocumentKind = .json) -> Bool? {
        guard kind.hasOnlyText else { return unsafe evaluateInFull(document, kind) }
        if case .serialized = kind { return unsafe evaluate(document, kind) }
        if unsafe mayMatch(document) { return unsafe evaluate(document, kind) }
        return unsafe Self.resemblesJSON(document) ? false : evaluate(document, kind)
    }

    /// Returns false for a text that could not be tested, if the index or the prefilter could have
    /// ruled it out, so that the count of untested values does not depend on them. Otherwise nil.
    @inline(never)
    func verdict(onUntested text: UnsafeRawBufferPointer, _ kind: DocumentKind) -> Bool? {
        guard !requiredStrings.isEmpty, unsafe Self.resemblesJSON(text) else { return nil }
        var lines = unsafe Array(text)
        guard unsafe EmbeddedDocuments.appendAll(in: text, kind, to: &lines) else { return nil }
        let hasAll = unsafe lines.withUnsafeBytes { lines in
            requiredStrings.allSatisfy { $0.contains { unsafe lines.contains($0) } }
        }
        return hasAll ? nil : false
    }

    /// Returns false for a scalar if the condition asks only about members. By the RFC alone,
    /// `$.status != "active"` would select every counter and every cached page.
    @inline(__always)
    func applies(to document: UnsafeRawBufferPointer, _ kind: DocumentKind) -> Bool {
        unsafe document.first == UInt8(ascii: "{") || document.first == UInt8(ascii: "[")
            || applies(toPossibleScalar: document, kind)
    }

    @inline(never)
    private func applies(toPossibleScalar text: UnsafeRawBufferPointer, _ kind: DocumentKind)
        -> Bool
    {
        guard let root = unsafe JSONNode(text) else { return testsRoot }
        guard root.isString, !testsRoot else { return testsRoot || root.isContainer }
        let embedded = EmbeddedDocuments(in: root, kind, scope: scope)
        if case .document = embedded.content(of: root) { return true }
        return false
    }

    /// Returns false if a document lacks a required string in every spelling.
    @inline(__always)
    func mayMatch(_ document: UnsafeRawBufferPointer, mayBeEncoded: Bool = true) -> Bool {
        guard let prefilter else { return true }
        return unsafe prefilter.first(in: document, from: 0, to: document.count) != nil
            || Self.hasOptionalEscape(document) || mayBeEncoded && mayReachEncoded(document)
    }

    private func mayReachEncoded(_ document: UnsafeRawBufferPointer) -> Bool {
        unsafe (hasNestedSteps || document.first != UInt8(ascii: "{")) && scope == .encoded
            && ValueForms(of: document) == .encoded
    }

    /// Returns whether a text is an object or array, or begins and ends like one.
    @inline(__always)
    package static func resemblesJSON(_ text: UnsafeRawBufferPointer) -> Bool {
        var end = text.count
        while end > 0, unsafe text[end - 1] == 10 || text[end - 1] == 13 { end -= 1 }
        guard end >= 2 else { return false }
        let second = unsafe Unicode.Scalar(text[1])
        switch unsafe (Unicode.Scalar(text[0]), second, Unicode.Scalar(text[end - 1])) {
        case ("{", "\"", "}"), ("[", "\"", "]"), ("[", "{", "]"), ("[", "[", "]"): return true
        case ("{", _, "}") where second <= " ", ("[", _, "]") where second <= " ": return true
        case ("[", "-", "]"), ("[", "0"..."9", "]"):
            return unsafe text[end - 2] &- 0x30 < 10 || JSONNode(text) != nil
        case ("\"", _, _): return false
        default: return unsafe JSONNode(text)?.isContainer == true
        }
    }

    /// Parses a document and returns whether the expression holds, or nil as `test` does.
    @inline(__always)
    func evaluate(_ document: UnsafeRawBufferPointer, _ kind: DocumentKind = .json) -> Bool? {
        guard hasFastPath else { return isEmpty ? true : unsafe evaluateInFull(document, kind) }
        let isEncoded = unsafe hasDescendantSegment && kind.hasEncodedStrings(in: document)
        var holding = 0
        var outcome = unsafe addPaths(of: matcher, in: document, isEncoded, to: &holding)
        for other in others where outcome == .complete {
            outcome = unsafe addPaths(of: other, in: document, isEncoded, to: &holding)
        }
        guard outcome == .complete else {
            return outcome == .invalid ? nil : unsafe evaluateInFull(document, kind)
        }
        var next = firstBranch
        while next >= 0 {
            next = holding & (1 &<< next) != 0 ? branches[next].ifTrue : branches[next].ifFalse
        }
        return next == Self.accept
    }

    /// Tests a document without the prefilter and the fast path.
    @inline(never)
    package func evaluateInFull(_ document: UnsafeRawBufferPointer, _ kind: DocumentKind = .json)
        -> Bool?
    {
        guard let expression else { return true }
        return unsafe JSONEvaluator(document, kind, entering: scope)?.test(expression)
    }

    /// Adds the paths that hold to a set.
    private func addPaths(
        of matcher: JSONPathMatcher, in text: UnsafeRawBufferPointer, _ isEncoded: Bool,
        to holding: inout Int
    ) -> JSONPathMatcher.Outcome {
        unsafe matcher.walk(text, mayBeEncoded: isEncoded) { path, value in
            let bit: Int = 1 &<< path
            if searched & bit != 0, !search(value, path: path) { return false }
            holding |= bit
            return true
        }
    }

    @inline(never)
    private func search(_ value: JSONNode, path: Int) -> Bool {
        guard value.isString, let regex = searches[path] else { return false }
        var buffer = [UInt8]()
        var isMatch = false
        unsafe value.withText(buffer: &buffer) { isMatch = unsafe regex.matches($0) }
        return isMatch
    }

    /// Returns whether a document contains `\u` or `\/`.
    private static func hasOptionalEscape(_ document: UnsafeRawBufferPointer) -> Bool {
        var index = 0
        while true {
            index =
                unsafe document.first(of: UInt8(ascii: "\\"), from: index, to: document.count) + 1
            guard index < document.count else { return false }
            let next = unsafe document[index]
            if next == UInt8(ascii: "u") || next == UInt8(ascii: "/") { return true }
        }
    }

    /// Joins two filters with `&&`. Each is parsed separately first, so that an unclosed quote in
    /// one cannot be closed by the other.
    package static func joined(_ first: String?, _ second: String) throws(PatternError) -> String {
        func operand(_ text: String) throws(PatternError) -> String {
            guard case .or? = try JSONFilter(text).expression else { return text }
            return "(\(text))"
        }
        let right = try operand(second)
        guard let first else { return second }
        let text = try operand(first) + " && " + right
        _ = try JSONFilter(text)
        guard text.utf8.count <= GrepFilter.maxTextLength else {
            throw PatternError(
                "JSON paths exceed the limit of \(GrepFilter.maxTextLength) bytes in total", at: 0)
        }
        return text
    }
}

/// The strings that a document must contain to pass a filter, for the index and for a prefilter.
///
/// JSON has one spelling of a string unless it uses the escapes `\u` or `\/`, which can stand for
/// characters that need no escape. A document that contains either pair of bytes may therefore pass
/// the filter without containing the strings. Numbers have many spellings and contribute nothing.
extension JSONExpression {
    /// The clauses of `JSONFilter.requiredStrings`.
    var requiredStrings: [[[UInt8]]] {
        (clauses(withNames: false) + clauses(withNames: true)).distinct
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
            let choices = RequiredByteSequences.literals(of: regex.syntax, foldsCase: false)
            return choices.filter { $0.allSatisfy(\.needsNoEscape) }
                + query.clauses(withNames: withNames)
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
