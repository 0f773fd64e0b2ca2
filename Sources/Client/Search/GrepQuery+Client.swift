public import GrepvineDistCore

extension GrepQuery {
    /// Creates a query with default options.
    ///
    /// - Parameters:
    ///   - pattern: The regular expression.
    ///   - keyPrefix: The first bytes of the keys to search. The default selects all.
    public init(_ pattern: String, keyPrefix: some GrepvineBytesConvertible = "") {
        self.init(pattern)
        self.keyPrefix = keyPrefix.grepvineBytes
    }

    /// Whether the search of a value stops at its first NUL byte, as ripgrep's search of a file in
    /// a directory does. By default such a value is searched like text.
    public var skipsBinary: Bool {
        get { binary == .skip }
        set { binary = newValue ? .skip : .text }
    }
}

extension GrepHit.Line {
    /// The line decoded as UTF-8, with U+FFFD in place of invalid sequences.
    public var text: String { String(decoding: bytes, as: UTF8.self) }

    /// The parts of the line that `matches` refers to, decoded like `text`.
    public var matchedTexts: [String] {
        matches.map { String(decoding: bytes[$0.clamped(to: bytes.indices)], as: UTF8.self) }
    }
}

extension GrepHit {
    /// The encodings that were removed to find this hit, such as `base64` and `zlib`, or the reasons
    /// why its value could not be read. With any, the lines are those of the decoded value.
    public var encodingNames: [String] { encodings.names }
}

extension GrepSummary {
    /// Throws unless the results are complete.
    ///
    /// - Throws: The error for the first reason: `unavailable`, `timedOut`, `tooLarge`,
    ///   `overloaded`, `stale`, or `badValue` if only unreadable values are missing.
    public func throwIfIncomplete() throws(GrepvineError) {
        guard !isComplete else { return }
        let code: GrepvineError.Code =
            switch IncompleteReason.allCases.first(where: reasons.contains) {
            case .unreachable?, nil: .unavailable
            case .deadline?: .timedOut
            case .bytes?, .groups?: .tooLarge
            case .overloaded?: .overloaded
            case .stale?: .stale
            case .unreadable?: .badValue
            }
        throw GrepvineError.notApplied(code, "the results are incomplete: \(gapDescription)")
    }

    var gapDescription: String {
        if missing.isEmpty, reasons.contains(.groups) { return "too many or too long groups" }
        let values = unreadableValues.counted("unreadable value")
        guard !coversAllPartitions else { return values }
        let suffix = unreadableValues > 0 ? "; \(values)" : ""
        return "\(missingPartitions) of \(Partition.count) partitions were not searched completely"
            + " (\(reasonNames.joined(separator: ", ")))\(suffix)"
    }
}
