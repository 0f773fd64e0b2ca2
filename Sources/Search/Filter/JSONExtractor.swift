import GrepvineDocuments

/// Reads the values that a JSON path selects, in the form of `GrepGrouping.jsonPath`.
package struct JSONExtractor: Sendable {
    /// The result of a path in one document.
    package enum Outcome {
        case found
        /// The path selects nothing, or the text is not JSON.
        case missing
        /// A limit was reached, or a string that could not be read may hold further values.
        case untested
    }

    private let query: JSONQuery
    private let prefixes: PathPrefixes?
    private let hasDescendantSegment: Bool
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
        self.query = query
        scope = isRaw ? .json : .encoded
        prefixes = PathPrefixes(query.prefixes)
        hasDescendantSegment = query.hasDescendantSegment
        // Two descendant segments can select a node repeatedly, but the matcher reports it once.
        if query.segments.count(where: \.isDescendant) <= 1, let path = query.onePassPath() {
            hasFastPath = matcher.add(path, number: 0)
        }
    }

    /// Calls `body` for each value, in no particular order.
    package mutating func forEachValue(
        in document: UnsafeRawBufferPointer, _ kind: DocumentKind,
        _ body: (UnsafeRawBufferPointer) -> Void
    ) -> Outcome {
        guard hasFastPath, kind.hasOnlyText else { return unsafe evaluate(document, kind, body) }
        let isEncoded = unsafe hasDescendantSegment && kind.hasEncodedStrings(in: document)
        var last: JSONNode?
        var count = 0
        let outcome = unsafe matcher.walk(document, mayBeEncoded: isEncoded) { _, value in
            last = value
            count += 1
            return false
        }
        guard outcome == .complete else {
            return outcome == .invalid ? .missing : unsafe evaluate(document, kind, body)
        }
        if count <= 1 {
            unsafe last?.withText(buffer: &buffer, body)
        } else {
            _ = unsafe matcher.walk(document, mayBeEncoded: isEncoded) { _, value in
                unsafe value.withText(buffer: &buffer, body)
                return false
            }
        }
        return count > 0 ? .found : .missing
    }

    /// Calls `body` for each value in the document of a stored string, which may be encoded.
    ///
    /// - Parameter isPlain: Whether the string is known to have no encoding.
    package mutating func forEachValue(
        inString value: UnsafeRawBufferPointer, isPlain: Bool = false,
        _ body: (UnsafeRawBufferPointer) -> Void
    ) -> Outcome {
        let outcome = unsafe forEachValue(in: value, isPlain ? .plain : .json, body)
        guard outcome == .missing, !isPlain, scope == .encoded, unsafe JSONNode(value) == nil,
            unsafe ValueForms(of: value) == .encoded,
            let text = unsafe DecodedValue(value).documentText
        else { return outcome }
        return unsafe text.json.withUnsafeBytes { unsafe forEachValue(in: $0, text.kind, body) }
    }

    /// Calls `body` for each value in the document of a serialized value that has been read.
    package mutating func forEachValue(
        in value: SerializedValue, _ body: (UnsafeRawBufferPointer) -> Void
    ) -> Outcome {
        guard let json = unsafe value.json(reachedBy: prefixes) else { return .untested }
        return unsafe forEachValue(in: json, value.kind, body)
    }

    @inline(never)
    private mutating func evaluate(
        _ document: UnsafeRawBufferPointer, _ kind: DocumentKind,
        _ body: (UnsafeRawBufferPointer) -> Void
    ) -> Outcome {
        guard let evaluator = unsafe JSONEvaluator(document, kind, entering: scope) else {
            return .missing
        }
        var outcome = Outcome.missing
        let isComplete = evaluator.forEachNode(of: query) {
            unsafe $0.withText(buffer: &buffer, body)
            outcome = .found
        }
        return isComplete == true ? outcome : .untested
    }
}
