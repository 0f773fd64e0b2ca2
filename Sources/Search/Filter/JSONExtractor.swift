import GrepvineDocuments

/// Reads the values that a JSON path selects, in the form of `GrepGrouping.jsonPath`.
package struct JSONExtractor: Sendable {
    private let query: JSONQuery
    private let scope: EmbeddedDocuments.Scope
    private var matcher = JSONPathMatcher(mayHoldDocument: EmbeddedDocuments.mayExist)
    package private(set) var hasFastPath = false
    private var buffer: [UInt8] = []

    /// - Parameter isRaw: Whether the path steps only into strings that hold plain JSON.
    package init(_ path: String, isRaw: Bool = false) throws(PatternError) {
        self.init(try JSONQuery(path), isRaw: isRaw)
    }

    /// Returns the extractors of `GrepQuery.timeField`, in order of preference.
    package static func all(timeField: String, isRaw: Bool = false) throws(PatternError) -> [Self] {
        let path = try JSONQuery(field: timeField)
        guard path.isSingular else {
            throw PatternError("the time field '\(timeField)' must select one member", at: 0)
        }
        return [path, JSONQuery(dottedName: timeField)].compactMap {
            $0.map { Self($0, isRaw: isRaw) }
        }
    }

    private init(_ query: JSONQuery, isRaw: Bool) {
        (self.query, scope) = (query, isRaw ? .json : .encoded)
        // Two descendant segments can select a node repeatedly, but the matcher reports it once.
        if query.segments.count(where: \.isDescendant) <= 1, let path = query.onePassPath() {
            hasFastPath = matcher.add(path, number: 0)
        }
    }

    /// Calls `body` for each value, in no particular order, and returns whether there is one.
    /// Returns nil, without any call, if the JSON is invalid or a limit is reached.
    package mutating func forEachValue(
        in document: UnsafeRawBufferPointer, isFields: Bool = false,
        _ body: (UnsafeRawBufferPointer) -> Void
    ) -> Bool? {
        guard hasFastPath, !isFields else { return unsafe evaluate(document, isFields, body) }
        var last: JSONNode?
        var count = 0
        let outcome = unsafe matcher.walk(document) { _, value in
            (last, count) = (value, count + 1)
            return false
        }
        guard outcome == .complete else {
            return outcome == .invalid ? nil : unsafe evaluate(document, isFields, body)
        }
        if count <= 1 {
            unsafe last?.withText(buffer: &buffer, body)
        } else {
            _ = unsafe matcher.walk(document) { _, value in
                unsafe value.withText(buffer: &buffer, body)
                return false
            }
        }
        return count > 0
    }

    /// Calls `body` for each value in the document of a stored string, which may be encoded.
    package mutating func forEachValue(
        inString value: UnsafeRawBufferPointer, _ body: (UnsafeRawBufferPointer) -> Void
    ) -> Bool {
        if let isFound = unsafe forEachValue(in: value, body) { return isFound }
        guard scope == .encoded, unsafe ValueForms(of: value) == .encoded else { return false }
        return unsafe DecodedValue(value).content?.withUnsafeBytes {
            unsafe forEachValue(in: $0, body)
        } ?? false
    }

    @inline(never)
    private mutating func evaluate(
        _ document: UnsafeRawBufferPointer, _ isFields: Bool,
        _ body: (UnsafeRawBufferPointer) -> Void
    ) -> Bool? {
        let evaluator = unsafe JSONEvaluator(document, entering: scope, isFields: isFields)
        return evaluator?.forEachNode(of: query) { unsafe $0.withText(buffer: &buffer, body) }
    }
}
