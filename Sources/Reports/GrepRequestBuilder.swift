package import GrepvineDistCore
package import GrepvineJSON

/// A grep request under construction from a pattern and a sequence of options. All
/// front ends share it.
package struct GrepRequestBuilder {
    package var query = GrepQuery("")
    package var timeout: Duration?
    package var includesTimes = false
    private let hasPattern: Bool
    /// Whether the order was given as `modified`, which a time field would contradict.
    private var sortsByWrite = false
    private var seenOptions: [GrepOption] = []

    package init() { hasPattern = false }

    package init(pattern: [UInt8]?) throws(GrepOptionError) {
        hasPattern = pattern != nil
        query.pattern = try Self.text(pattern ?? [], "pattern", maxLength: 1 << 20)
    }

    /// Applies an option given as raw bytes. `value` is nil for a flag without a value.
    ///
    /// - Parameter max: The `GrepOption.Spelling.max` of the front end.
    package mutating func set(_ option: GrepOption, _ value: [UInt8]?, max: Int? = nil)
        throws(GrepOptionError)
    {
        try markSeen(option)
        switch option.kind {
        case .flag(let set):
            guard try Self.parseFlag(option.name, value) else { return }
            let target = query.target
            set(&self)
            guard target == .values || target == query.target else {
                throw GrepOptionError(
                    "raw values, key names, and lists of values are mutually exclusive")
            }
        case .number(let range, let set):
            guard let number = Int(String(decoding: value ?? [], as: UTF8.self)) else {
                throw GrepOptionError("\(option.name) must be an integer")
            }
            let lowest = range.lowerBound
            let highest = max ?? range.upperBound
            guard (lowest...highest).contains(number) else {
                throw GrepOptionError(
                    "\(option.name) is \(number), it must be between \(lowest) and \(highest)")
            }
            set(&self, number)
        case .bytes(let set):
            set(&query, try Self.bytes(value ?? [], option.name, maxLength: GrepvineKey.maxLength))
        case .keyVersion(let set):
            guard let seen = GrepQuery.KeyVersion(value ?? []) else {
                throw GrepOptionError(
                    "\(option.name) must be a key and a version as returned by Grepvine",
                    expected: "KEY=VERSION, with the version exactly as grepvine printed it")
            }
            set(&query, seen)
        case .text(_, let maxLength, let set):
            let text = try Self.text(value ?? [], option.name, maxLength: max ?? maxLength)
            do { try set(&query, text) } catch {
                guard let expected = error.expected else { throw error }
                throw GrepOptionError("\(option.name) \(error.message)", expected: expected)
            }
            if option === GrepOption.sort || option === GrepOption.sortReverse {
                sortsByWrite = text.lowercased() == "modified"
            }
            if sortsByWrite, query.timeField != nil {
                throw GrepOptionError("a time field needs the order 'time' instead of 'modified'")
            }
        }
    }

    package mutating func set(_ option: GrepOption, _ value: JSONValue) throws(GrepOptionError) {
        switch (option.kind, value) {
        case (_, .array(let values)) where option.isRepeatable:
            for value in values { try set(option, value) }
        case (.flag, .bool(let isOn)): try set(option, Array((isOn ? "true" : "false").utf8))
        case (.number, .number(let number)):
            guard let integer = Int(exactly: number) else {
                throw GrepOptionError("\(option.name) must be an integer")
            }
            try set(option, Array(String(integer).utf8))
        case (.bytes, .text(let text)), (.text, .text(let text)), (.keyVersion, .text(let text)):
            try set(option, Array(text.utf8))
        default:
            throw GrepOptionError("\(option.name) must be \(option.jsonKind), got \(value.kind)")
        }
    }

    /// Returns the request after checking that it has no mutually exclusive options. The prefix
    /// of a request with `db` becomes a prefix of stored keys.
    package func validated() throws(GrepOptionError) -> GrepRequestBuilder {
        let exclusive: [(GrepOption, GrepOption)] = [
            (.count, .files), (.count, .unreadable), (.count, .unrecognized), (.context, .before),
            (.context, .after),
            (.sort, .sortReverse), (.total, .countBy),
        ]
        for (one, other) in exclusive where has(one) && has(other) {
            throw GrepOptionError("\(one.name) and \(other.name) are mutually exclusive")
        }
        if let problem = query.targetProblem { throw GrepOptionError(problem) }
        guard hasPattern || testsContent || query.grouping != nil || !query.fields.isEmpty else {
            throw GrepOptionError("pattern is required")
        }
        if let problem = query.filter.sizeProblem { throw GrepOptionError(problem) }
        if query.filter.patterns.contains("") { throw GrepOptionError("'and' or 'not' is empty") }
        if query.grouping == .match, query.output == .keys {
            throw GrepOptionError("a count by match cannot count documents")
        }
        var request = self
        if query.grouping != nil, query.pattern.isEmpty, query.filter.jsonPath != nil {
            request.query.output = .keys
        }
        request.query.keyPrefix = try stored(query.keyPrefix)
        return request
    }

    /// Returns the stored form of a name or prefix in the query's database.
    package func stored(_ name: [UInt8]) throws(GrepOptionError) -> [UInt8] {
        let prefix = DatabaseKeyPrefix.prefix(query.database ?? 0)
        let limit = GrepvineKey.maxLength - prefix.count
        return prefix + (try Self.bytes(name, "key or prefix", maxLength: limit))
    }

    /// Whether the request selects documents by a pattern or a JSON path.
    package var testsContent: Bool { !query.pattern.isEmpty || query.filter.examinesContent }

    /// Returns whether the request has the option.
    package func has(_ option: GrepOption) -> Bool { seenOptions.contains { $0 === option } }

    private mutating func markSeen(_ option: GrepOption) throws(GrepOptionError) {
        guard option.isRepeatable || !has(option) else {
            throw GrepOptionError("\(option.name) is specified more than once")
        }
        seenOptions.append(option)
    }

    package static func parseFlag(_ name: String, _ value: [UInt8]?) throws(GrepOptionError) -> Bool
    {
        switch value.map({ String(decoding: $0, as: UTF8.self) }) {
        case nil, "", "true", "1": true
        case "false", "0": false
        default: throw GrepOptionError("\(name) must be true or false")
        }
    }

    private static func bytes(
        _ bytes: [UInt8], _ subject: String, maxLength: Int
    ) throws(GrepOptionError) -> [UInt8] {
        guard bytes.count <= maxLength else {
            throw GrepOptionError("\(subject) is \(bytes.count) bytes, the limit is \(maxLength)")
        }
        return bytes
    }

    private static func text(
        _ bytes: [UInt8], _ subject: String, maxLength: Int
    ) throws(GrepOptionError) -> String {
        let bytes = try Self.bytes(bytes, subject, maxLength: maxLength)
        guard let text = String(validating: bytes, as: UTF8.self) else {
            throw GrepOptionError("\(subject) is not valid UTF-8")
        }
        return text
    }
}

/// An invalid pattern argument or option in a grep request.
package struct GrepOptionError: Error, Equatable {
    package let message: String
    /// The valid values, if a value could not be parsed.
    package let expected: String?

    package init(_ message: String, expected: String? = nil) {
        self.message = message
        self.expected = expected
    }
}
