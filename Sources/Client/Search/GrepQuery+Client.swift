public import GrepvineDistCore

extension GrepQuery {
    /// Creates a query that searches only the keys with a prefix.
    ///
    /// - Parameters:
    ///   - pattern: The regular expression.
    ///   - keyPrefix: The first bytes of the keys, as a string or a `GrepvineKey`.
    public init(_ pattern: String, keyPrefix: some GrepvineKeyConvertible) {
        self.init(pattern)
        self.keyPrefix = keyPrefix.grepvineKey.bytes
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

extension GrepvineKey {
    /// The key decoded as UTF-8, or nil if it is not valid UTF-8.
    public var text: String? { String(validating: bytes, as: UTF8.self) }
}

extension GrepSummary {
    /// Throws the failure that corresponds to the first reason for incomplete results, if any.
    func checkComplete() throws(GrepvineFailure) {
        guard !isComplete else { return }
        let code: GrepvineFailure.Code =
            switch IncompleteReason.allCases.first(where: reasons.contains) {
            case .unreachable?, nil: .unavailable
            case .deadline?: .timedOut
            case .bytes?, .groups?: .tooLarge
            case .overloaded?: .overloaded
            case .stale?: .stale
            case .unreadable?: .badValue
            }
        throw GrepvineFailure(code, "the results are incomplete: \(gapDescription)")
    }

    var gapDescription: String {
        if missing.isEmpty, reasons.contains(.groups) { return "too many or too long groups" }
        let values = "\(unreadableValues) unreadable \(unreadableValues == 1 ? "value" : "values")"
        guard !coversAllPartitions else { return values }
        let suffix = unreadableValues > 0 ? "; \(values)" : ""
        return "\(missingPartitions) of \(Partition.count) partitions were not searched completely"
            + " (\(reasonNames.joined(separator: ", ")))\(suffix)"
    }
}
