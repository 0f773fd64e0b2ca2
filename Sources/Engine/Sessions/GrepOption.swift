package import GrepvineDistCore
import GrepvineQueries
import GrepvineSearch

/// The definition of one grep option, shared by the Redis and HTTP front ends. `IGNORECASE` in a
/// Redis command is `ignorecase` in a JSON object or a URL query.
package struct GrepOption: Sendable {
    package typealias SetNumber = @Sendable (inout GrepRequestBuilder, Int) -> Void
    package typealias SetBytes = @Sendable (inout GrepQuery, [UInt8]) -> Void

    package enum Kind: Sendable {
        case flag(@Sendable (inout GrepQuery) -> Void)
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

    package static let table: [GrepOption] = [
        GrepOption("prefix", .bytes { $0.keyPrefix = $1 }),
        GrepOption("glob", .text(addGlob), isRepeatable: true),
        GrepOption("db", .number(0...(DatabaseKeyPrefix.count - 1)) { $0.query.database = $1 }),
        GrepOption("type", .text(setType)),
        GrepOption("jsonpath", .text(addJSONPath), isRepeatable: true),
        GrepOption("fixed", .flag { $0.options.isLiteral = true }),
        GrepOption("ignorecase", .flag { $0.options.ignoresCase = true }),
        GrepOption("word", .flag { $0.options.wholeWords = true }),
        GrepOption("invert", .flag { $0.options.inverted = true }),
        GrepOption("count", .flag { $0.output = .lineCounts }),
        GrepOption("files", .flag { $0.output = .keys }),
        GrepOption("raw", .flag { $0.target = .rawValues }),
        GrepOption("keynames", .flag { $0.target = .keys }),
        GrepOption("unreadable", .flag { ($0.target, $0.output) = (.unreadableValues, .keys) }),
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
        GrepOption("consistency", .text(setConsistency)),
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

    @Sendable private static func setConsistency(
        _ query: inout GrepQuery, _ name: String
    ) throws(GrepOptionError) {
        guard let level = GrepQuery.Consistency(name) else {
            throw GrepOptionError("consistency is '\(name)', it must be one or quorum")
        }
        query.consistency = level
    }

    @Sendable private static func setType(
        _ query: inout GrepQuery, _ name: String
    ) throws(GrepOptionError) {
        switch name.lowercased() {
        case "bytes": query.filter.contentType = .bytes
        case "text": query.filter.contentType = .text
        case "json": query.filter.contentType = .json
        default: throw GrepOptionError("type is '\(name)', it must be bytes, text or json")
        }
    }
}
