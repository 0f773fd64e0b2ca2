import GrepvineDistCore
import GrepvineDocuments

/// A conjunction (`&&`) of JSON path predicates on one document. Each predicate is evaluated
/// independently, so two predicates on an array may be satisfied by different elements.
package struct JSONFilter: Sendable {
    let paths: [JSONPath]
    private var matcher = JSONPathMatcher()
    /// The matchers for the other paths, if not all fit into one.
    private var others: [JSONPathMatcher] = []
    /// A scanner for one of `requiredStrings`, which rejects most documents without parsing them.
    private var prefilter: Prefilter?

    /// The maximum number of predicates.
    package static let maxPaths = 16
    /// The length to which a string is cut for the prefilter, which bounds the work per offset.
    private static let maxPrefilterLength = 32

    /// Creates the filter without predicates, which any document passes, JSON or not.
    init() { paths = [] }

    var isEmpty: Bool { paths.isEmpty }

    package init(_ text: String) throws(PatternError) {
        var parser = JSONPathParser(text)
        paths = try parser.parseAll()
        for path in paths {
            while !matcher.add(path) {
                others.append(matcher)
                matcher = JSONPathMatcher()
            }
        }
        prefilter = requiredStrings.first.map(Self.prefilter)
    }

    private static func prefilter(for clause: [[UInt8]]) -> Prefilter {
        .literals(LiteralScanner(clause.map { Literal(Array($0.prefix(maxPrefilterLength))) }))
    }

    /// Scans for the required string that is rarest in `sample`.
    mutating func adapt(to sample: ByteSample) {
        prefilter = sample.cheapest(of: requiredStrings.prefix(8).map(Self.prefilter))?
            .adapted(to: sample)
    }

    /// Returns whether all predicates hold. Returns false if the document is not a single valid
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

    /// Parses a document and returns whether all predicates hold.
    @inline(__always)
    func evaluate(_ document: UnsafeRawBufferPointer) -> Bool {
        unsafe isEmpty
            || matcher.matches(document) && others.allSatisfy { unsafe $0.matches(document) }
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
        _ = try JSONFilter(second)
        guard let first else { return second }
        _ = try JSONFilter(first)
        let text = "\(first) && \(second)"
        _ = try JSONFilter(text)
        guard text.utf8.count <= DocumentFilter.maxTextLength else {
            throw PatternError(
                "JSON paths exceed the limit of \(DocumentFilter.maxTextLength) bytes in total",
                at: 0)
        }
        return text
    }
}
