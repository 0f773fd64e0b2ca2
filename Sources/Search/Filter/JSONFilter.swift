import GrepvineDistCore

/// A conjunction (`&&`) of JSON path predicates on one document. Each predicate is evaluated
/// independently, so two predicates on an array may be satisfied by different elements.
package struct JSONFilter: Hashable, Sendable {
    let paths: [JSONPath]

    /// The maximum number of predicates. Each one takes a pass over the document.
    package static let maxPaths = 16

    package init(_ text: String) throws(PatternError) {
        var parser = JSONPathParser(text)
        paths = try parser.parseAll()
    }

    /// Returns whether all predicates hold. Returns false if the document is not a single valid
    /// JSON text.
    package func matches(_ document: RawSpan) -> Bool {
        paths.allSatisfy { $0.matches(document) }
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
