import GrepvineDistCore
import GrepvineDocuments

/// A logical expression of JSON path predicates on one document. Each predicate is evaluated
/// independently, so two predicates on an array may be satisfied by different elements.
package struct JSONFilter: Sendable {
    indirect enum Expression: Sendable {
        case path(Int)
        case not(Expression)
        case and(Expression, Expression)
        case or(Expression, Expression)
    }

    /// The regular expression of a call of `search`.
    struct Search: Sendable {
        let syntax: RegexAST
        let nfa: BitParallelNFA
    }

    let expression: Expression?
    let paths: [JSONPath]
    let searches: [Search?]
    /// The set of the paths that have a search.
    private var searched = 0
    /// The expression without references: for each path, the path to consult next or a verdict.
    private var branches: [(ifTrue: Int, ifFalse: Int)] = []
    private static let accept = -1
    private static let reject = -2
    private var matcher = JSONPathMatcher()
    /// The matchers for the other paths, if not all fit into one.
    private var others: [JSONPathMatcher] = []
    /// A scanner for one of `requiredStrings`, which rejects most documents without parsing them.
    private var prefilter: Prefilter?

    /// The maximum number of predicates.
    package static let maxPaths = 16

    /// Creates the filter without predicates, which any document passes, JSON or not.
    init() { (expression, paths, searches) = (nil, [], []) }

    var isEmpty: Bool { paths.isEmpty }

    package init(_ text: String) throws(PatternError) {
        var parser = JSONPathParser(text)
        let root = try parser.parseFilter()
        expression = root
        (paths, searches) = (parser.paths, parser.searches)
        branches = Array(repeating: (0, 0), count: paths.count)
        _ = link(root, Self.accept, Self.reject)
        for (number, path) in paths.enumerated() {
            if searches[number] != nil { searched |= 1 << number }
            while !matcher.add(path, number: number) {
                others.append(matcher)
                matcher = JSONPathMatcher()
            }
        }
        prefilter = scannableStrings.first.map { Prefilter($0) }
    }

    /// Sets the `branches` of an expression's paths, and returns its first path.
    private mutating func link(_ expression: Expression, _ ifTrue: Int, _ ifFalse: Int) -> Int {
        switch expression {
        case .path(let number):
            branches[number] = (ifTrue, ifFalse)
            return number
        case .not(let inner): return link(inner, ifFalse, ifTrue)
        case .and(let left, let right): return link(left, link(right, ifTrue, ifFalse), ifFalse)
        case .or(let left, let right): return link(left, ifTrue, link(right, ifTrue, ifFalse))
        }
    }

    private var scannableStrings: [ByteSequences] {
        requiredStrings.prefix(8).map { ByteSequences(literals: $0.map(Literal.init)) }
    }

    /// Scans for the required string that is rarest in `sample`.
    mutating func adapt(to sample: ByteSample) {
        prefilter = sample.bestPrefilter(among: scannableStrings)
    }

    /// Returns whether the expression holds. Returns false if the document is not a single valid
    /// JSON text.
    package func matches(_ document: RawSpan) -> Bool {
        unsafe document.withUnsafeBytes { unsafe mayMatch($0) && evaluate($0) }
    }

    /// Returns false if a document lacks a required string in every spelling.
    @inline(__always)
    func mayMatch(_ document: UnsafeRawBufferPointer) -> Bool {
        guard let prefilter else { return true }
        return unsafe prefilter.first(in: document, from: 0, to: document.count) != nil
            || Self.hasOptionalEscape(document)
    }

    /// Parses a document and returns whether the expression holds.
    @inline(__always)
    func evaluate(_ document: UnsafeRawBufferPointer) -> Bool {
        if isEmpty { return true }
        guard var holding = unsafe holdingPaths(of: matcher, in: document) else { return false }
        for other in others { holding |= unsafe holdingPaths(of: other, in: document) ?? 0 }
        var next = 0
        while next >= 0 {
            next = holding & (1 &<< next) != 0 ? branches[next].ifTrue : branches[next].ifFalse
        }
        return next == Self.accept
    }

    /// Returns a set of paths, or nil if the document is not valid JSON.
    private func holdingPaths(of matcher: JSONPathMatcher, in text: UnsafeRawBufferPointer) -> Int?
    {
        var holding = 0
        let end = unsafe matcher.walk(text) { value in
            let bit: Int = 1 &<< value.path
            if searched & bit != 0, unsafe !search(value, in: text) { return false }
            holding |= bit
            return true
        }
        return end == nil ? nil : holding
    }

    @inline(never)
    private func search(_ value: JSONSelection, in document: UnsafeRawBufferPointer) -> Bool {
        guard value.isString, var nfa = searches[value.path]?.nfa else { return false }
        var (buffer, poller, isMatch) = ([UInt8](), CancellationPoller(), false)
        unsafe value.withText(in: document, buffer: &buffer) { text in
            isMatch = unsafe nfa.matches(text, from: 0, to: text.count, &poller)
        }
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
    package static func joined(
        _ first: String?, _ second: String
    ) throws(PatternError) -> String {
        func operand(_ text: String) throws(PatternError) -> String {
            guard case .or? = try JSONFilter(text).expression else { return text }
            return "(\(text))"
        }
        let right = try operand(second)
        guard let first else { return second }
        let text = try operand(first) + " && " + right
        _ = try JSONFilter(text)
        guard text.utf8.count <= DocumentFilter.maxTextLength else {
            throw PatternError(
                "JSON paths exceed the limit of \(DocumentFilter.maxTextLength) bytes in total",
                at: 0)
        }
        return text
    }
}
