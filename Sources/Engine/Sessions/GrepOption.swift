package import GrepvineDistCore
import GrepvineQueries
import GrepvineSearch

/// The definition of one grep option, shared by the Redis and HTTP front ends. `IGNORECASE` in a
/// Redis command is `ignorecase` in a JSON object or a URL query.
package struct GrepOption: Sendable {
    package typealias SetNumber = @Sendable (inout GrepRequestBuilder, Int) -> Void
    package typealias SetBytes = @Sendable (inout GrepQuery, [UInt8]) -> Void

    package enum Kind: Sendable {
        case flag(@Sendable (inout GrepRequestBuilder) -> Void)
        case number(ClosedRange<Int>, SetNumber)
        case bytes(SetBytes)
        /// A key and one of its versions: two arguments in a Redis command, `KEY=VERSION` over
        /// HTTP.
        case keyVersion(@Sendable (inout GrepQuery, GrepQuery.KeyVersion) -> Void)
        case text(
            maxLength: Int = DocumentFilter.maxTextLength,
            @Sendable (inout GrepQuery, String) throws(GrepOptionError) -> Void)
    }

    package let name: String
    package let kind: Kind
    package let isRepeatable: Bool

    init(_ name: String, _ kind: Kind, isRepeatable: Bool = false) {
        self.name = name
        self.kind = kind
        self.isRepeatable = isRepeatable
    }

    /// Number of arguments that follow the option's name in a Redis command.
    package var argumentCount: Int {
        switch kind {
        case .flag: 0
        case .number, .bytes, .text: 1
        case .keyVersion: 2
        }
    }

    var jsonKind: String {
        switch kind {
        case .flag: "true or false"
        case .number: "a number"
        case .bytes, .text, .keyVersion:
            isRepeatable ? "a string or an array of strings" : "a string"
        }
    }

    static let maxContextLines = 10_000
    static let maxTimeoutMilliseconds = 600_000
    static let maxByteLimit = 1 << 50
    private static let times = "a duration such as 15m, or a time such as 2026-01-02T03:04:05Z"
    private static let groupings = "a JSON path, match, prefix or a duration"
    private static let types: [String: ContentType] = [
        "bytes": .bytes, "text": .text, "json": .json,
    ]

    package static let table: [GrepOption] = [
        GrepOption("prefix", .bytes { $0.keyPrefix = $1 }),
        GrepOption("glob", .text(addGlob), isRepeatable: true),
        GrepOption("db", .number(0...(DatabaseKeyPrefix.count - 1)) { $0.query.database = $1 }),
        parsed(
            "type", "bytes, text or json", { types[$0.lowercased()] },
            { $0.filter.contentType = $1 }),
        GrepOption("jsonpath", .text(addJSONPath), isRepeatable: true),
        GrepOption("and", .text { $0.filter.required.append($1) }, isRepeatable: true),
        GrepOption("not", .text { $0.filter.excluded.append($1) }, isRepeatable: true),
        parsed("newerthan", times, bound, { ($0.filter.newerThan, $0.filter.notBefore) = $1 }),
        parsed("olderthan", times, bound, { ($0.filter.olderThan, $0.filter.before) = $1 }),
        order("sort", ["modified": .oldestFirst, "path": .key]),
        order("sortr", ["modified": .newestFirst]),
        GrepOption("timestamps", .flag { $0.includesTimes = true }),
        GrepOption("total", .flag { $0.query.grouping = .total }),
        parsed("countby", groupings, { GrepGrouping($0) }, { $0.grouping = $1 }),
        GrepOption("fixed", .flag { $0.query.options.isLiteral = true }),
        GrepOption("ignorecase", .flag { $0.query.options.ignoresCase = true }),
        GrepOption("word", .flag { $0.query.options.wholeWords = true }),
        GrepOption("invert", .flag { $0.query.options.inverted = true }),
        GrepOption("count", .flag { $0.query.output = .lineCounts }),
        GrepOption("files", .flag { $0.query.output = .keys }),
        GrepOption("raw", .flag { $0.query.target = .rawValues }),
        GrepOption("keynames", .flag { $0.query.target = .keys }),
        GrepOption(
            "unreadable",
            .flag { ($0.query.target, $0.query.output) = (.unreadableValues, .keys) }),
        GrepOption("before", .number(0...maxContextLines) { $0.query.contextBefore = $1 }),
        GrepOption("after", .number(0...maxContextLines) { $0.query.contextAfter = $1 }),
        GrepOption(
            "context",
            .number(0...maxContextLines) {
                ($0.query.contextBefore, $0.query.contextAfter) = ($1, $1)
            }),
        GrepOption("max", .number(1...Int(Int32.max)) { $0.query.limitPerDocument = $1 }),
        GrepOption("limit", .number(1...Int(Int32.max)) { $0.query.limit = $1 }),
        GrepOption("maxbytes", .number(1...maxByteLimit) { $0.query.maxBytes = $1 }),
        GrepOption("maxreplybytes", .number(1...maxByteLimit) { $0.query.maxReplyBytes = $1 }),
        GrepOption("cursor", .text(maxLength: GrepCursor.maxLength) { $0.cursor = $1 }),
        parsed(
            "consistency", "one or quorum", { GrepQuery.Consistency($0) }, { $0.consistency = $1 }),
        GrepOption("atleast", .keyVersion { $0.atLeast.append($1) }, isRepeatable: true),
        GrepOption(
            "timeout", .number(1...maxTimeoutMilliseconds) { $0.timeout = .milliseconds($1) }),
    ]

    /// Returns the option with the given lower-case name.
    package static func named(_ name: String) -> GrepOption? { table.first { $0.name == name } }

    package static func unknown(_ name: String) -> GrepOptionError {
        let names = table.map(\.name).joined(separator: ", ")
        return GrepOptionError("unknown option '\(name)'; valid options are \(names)")
    }

    @Sendable private static func addGlob(
        _ query: inout GrepQuery, _ glob: String
    ) throws(GrepOptionError) {
        guard query.filter.globs.count < DocumentFilter.maxGlobs else {
            throw GrepOptionError("too many globs, the limit is \(DocumentFilter.maxGlobs)")
        }
        query.filter.globs.append(glob)
    }

    /// Adds a JSON path to the query's filter, combining it with any earlier paths. A query's only
    /// path is not validated here; like the pattern, it is parsed when the search starts.
    @Sendable private static func addJSONPath(
        _ query: inout GrepQuery, _ path: String
    ) throws(GrepOptionError) {
        guard let first = query.filter.jsonPath else {
            query.filter.jsonPath = path
            return
        }
        do throws(PatternError) {
            query.filter.jsonPath = try JSONFilter.joined(first, path)
        } catch {
            throw GrepOptionError(error.description)
        }
    }

    /// Returns an option whose text is parsed. `expected` describes the valid values.
    private static func parsed<Value: Sendable>(
        _ name: String, _ expected: String, _ parse: @escaping @Sendable (String) -> Value?,
        _ apply: @escaping @Sendable (inout GrepQuery, Value) -> Void
    ) -> GrepOption {
        let kind = Kind.text { (query, text) throws(GrepOptionError) in
            guard let value = parse(text) else {
                throw GrepOptionError("\(name) is '\(text)', it must be \(expected)")
            }
            apply(&query, value)
        }
        return GrepOption(name, kind)
    }

    private static func order(_ name: String, _ orders: [String: GrepQuery.Order]) -> GrepOption {
        let expected = orders.keys.sorted().joined(separator: " or ")
        return parsed(name, expected, { orders[$0.lowercased()] }, { $0.order = $1 })
    }

    @Sendable private static func bound(_ text: String) -> (Duration?, WallTime?)? {
        let (age, time) = (DurationFormat.parse(text), WallTime(rfc3339: text))
        return age == nil && time == nil ? nil : (age, time)
    }
}
