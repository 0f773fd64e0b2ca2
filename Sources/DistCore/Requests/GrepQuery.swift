/// A line-oriented search of all values in the cluster. Each value is treated as a document, as
/// ripgrep treats a file. Flags in parentheses name the equivalent ripgrep option.
public struct GrepQuery: Hashable, Sendable {
    /// Options that control how the pattern is interpreted and matched. All are off by default.
    public struct Options: Hashable, Sendable {
        /// Treats the pattern as a literal string instead of a regular expression (`-F`).
        public var isLiteral = false
        /// Matches case-insensitively, using Unicode simple case folding (`-i`).
        public var ignoresCase = false
        /// Requires a match to begin and end at word boundaries (`-w`).
        public var wholeWords = false
        /// Selects the lines that do not match the pattern (`-v`).
        public var inverted = false
        /// Treats a carriage return before a line feed as part of the line terminator (`--crlf`).
        public var endsLinesWithCRLF = false
        /// Returns each line in the decoded spelling that has its matches, so that the ranges hold
        /// decoded text (`-o`). A line of JSON may then be invalid.
        public var decodesMatches = false
        /// Selects the documents that a deletion or expiry changes, and names those of a collection
        /// that holds many in its hit.
        package var isForChange = false
        /// Searches each partition on all reachable owners and merges their hits, so that a key is
        /// found even if one owner has not received it yet.
        package var searchesAllOwners = false

        /// Creates options with every option off.
        package init() {}
    }

    /// What the pattern is matched against.
    @nonexhaustive public enum Target: CaseIterable, NumberedCase, Sendable {
        /// Values as they are stored, and after removing compression, base64 and JSON escapes.
        case values
        /// Only the stored bytes of values, as ripgrep would search them (`--raw`).
        case rawValues
        /// Key names (`--keys`), or in a keyspace their IDs. The query must have no JSON path.
        /// Without a key prefix, a pattern also finds the names of tags and leases.
        case keys
        /// Nothing: the hits are the values that `GrepSummary.unreadableValues` would count
        /// (`--unreadable`). The pattern must be empty, and the output `keys`.
        case unreadableValues
        /// Nothing: the hits are the binary values of unknown format (`--unrecognized`). See
        /// `GrepSummary.unrecognizedValues`. The pattern must be empty, and the output `keys`.
        case unrecognizedValues

        /// Whether the query lists values that a search cannot read.
        package var isListing: Bool { self == .unreadableValues || self == .unrecognizedValues }
    }

    /// The information that each `GrepHit` contains.
    @nonexhaustive public enum Output: CaseIterable, NumberedCase, Sendable {
        /// The matching lines and their context.
        case lines
        /// Only the number of matching lines in each document (`-c`).
        case lineCounts
        /// Only the keys of documents that have a matching line (`-l`).
        case keys
        /// Only the number of matches in each document, counting every match on a line
        /// (`--count-matches`).
        case matchCounts
        /// Only the keys of documents that have no matching line (`--files-without-match`).
        case keysWithoutMatch
    }

    /// How to search binary documents, which are those that contain a NUL byte. The modes follow
    /// ripgrep. The matching elements of a Redis collection are returned in every mode.
    package enum BinaryMode: UInt8, Sendable {
        /// Searches binary documents as if they were text (`-a`).
        case text = 0
        /// Stops searching a document when a NUL byte is detected. This is ripgrep's default for
        /// files that it finds in a directory.
        case skip = 1
        /// Treats NUL as a line terminator, and reports only that a match exists after it, not the
        /// line (`--binary`). This is ripgrep's default for files named on the command line.
        case report = 2
        /// Treats NUL as an ordinary line terminator and returns all matching lines.
        case splitAtNUL = 3
    }

    /// How many replicas of each partition a search reflects.
    package enum Consistency: String, Sendable, CaseIterable {
        /// One replica, which may not have applied an acknowledged write yet.
        case one = "ONE"
        /// A majority of the replicas. A complete result contains every matching document whose
        /// `quorum` write was acknowledged before the search began, and no version that had been
        /// overwritten or deleted at that level, or had expired, by then.
        case quorum = "QUORUM"

        /// Parses `ONE` or `QUORUM`, ignoring case. Returns nil for any other text.
        package init?(_ text: some StringProtocol) { self.init(rawValue: text.uppercased()) }

        /// The level of a search for a client that reads at `level`.
        package init(reading level: GrepvineConsistency) { self = level == .one ? .one : .quorum }
    }

    /// The order of the hits. Documents with the same time are in key order.
    @nonexhaustive public enum Order: CaseIterable, NumberedCase, Sendable {
        /// Ascending keys.
        case key
        /// `GrepHit.time`, ascending (`--sort time`).
        case oldestFirst
        /// `GrepHit.time`, descending (`--sortr time`).
        case newestFirst
    }

    /// The regular expression to search for, or a literal string if `options.isLiteral` is set.
    public var pattern: String
    /// The matching options. All are off by default.
    public var options = Options()
    /// What the pattern is matched against. The default is `values`.
    public var target = Target.values
    /// The information to return for each document. The default is `lines`.
    public var output = Output.lines
    /// The order of the hits. The default is `key`. A document that is overwritten during a search
    /// by time changes its place, and so may be returned twice or not at all.
    public var order = Order.key
    /// The member that holds each record's own time, such as `ts` or `$.meta.time`
    /// (`--time-field`). It replaces the time of the write in `order`, in the filter's bounds, in
    /// `GrepGrouping.interval` and in `GrepHit.time`. The default is nil.
    ///
    /// The member is ISO 8601 with a zone or Unix time, from 1970 to 2262. A number counts seconds,
    /// milliseconds, microseconds or nanoseconds, depending on its size. Only strings and hashes
    /// have a time. Matches without one are not returned; see `GrepSummary.untimedValues`.
    public var timeField: String?
    /// The members to return instead of the matching lines, such as `status`, `user.id` or any JSON
    /// path (`--fields`). The default is none, and the limit is 64.
    ///
    /// Each matching string, hash or element becomes one line: a JSON object with these names.
    /// Missing members are omitted. A path that can select several values gives an array. Values
    /// that are not documents are counted in `GrepSummary.untestedValues`.
    public var fields: [String] = []
    /// Replaces the hits with `GrepSummary.counts`. `limit` then applies to the groups, and the
    /// query takes no cursor or order. The default, nil, returns hits.
    public var grouping: GrepGrouping?
    /// How to search documents that contain a NUL byte. The default is `text`.
    package var binary = BinaryMode.text
    /// The number of context lines before each matching line (`-B`). The default is 0.
    public var contextBefore = 0
    /// The number of context lines after each matching line (`-A`). The default is 0.
    public var contextAfter = 0
    /// Restricts the search to keys that begin with these bytes. The default, an empty prefix,
    /// selects all keys.
    public var keyPrefix: [UInt8] = []
    /// The length of a keyspace's prefix, with which `keyPrefix` begins. Globs, and patterns with
    /// the target `keys`, apply to the rest of each key.
    package var idOffset = 0
    /// The Redis database to search, whose prefix `keyPrefix` includes; nil if none was given.
    package var database: Int?
    /// Further conditions that a document must meet to be searched. The default has none.
    public var filter = GrepFilter()
    /// The maximum number of matching lines per page, or of documents if `output` is not `lines`.
    /// The default, nil, sets no limit.
    public var limit: Int?
    /// The maximum number of matching lines per document (`-m`). The default, nil, sets no limit.
    public var limitPerDocument: Int?
    /// The `GrepSummary.cursor` of the previous page, to resume after that page. The default, nil,
    /// requests the first page.
    public var cursor: String?
    /// The maximum number of bytes that each node may scan for this query. A node's own limit
    /// applies if it is lower or this is nil. If the limit is reached, the result is marked
    /// incomplete.
    public var maxBytes: Int?
    /// The approximate maximum size of a page's hits in bytes. The page ends, with a cursor, before
    /// the first document that would exceed it. The default, nil, sets no limit.
    public var maxReplyBytes: Int?
    /// Versions that the search must reflect, for read-your-writes consistency. Each partition is
    /// searched on a replica that has these versions or newer ones, or else is reported as `stale`.
    /// The list may change between pages. It is limited by `maxKeyVersions` and
    /// `maxKeyVersionBytes`.
    package var atLeast: [KeyVersion] = []
    /// The level of the search; nil for the cluster's read consistency. With `quorum`, a partition
    /// of which no majority can be reached makes the result incomplete.
    package var consistency: Consistency?
    /// What is searched of a value with tags; nil for its stored bytes. The trigram index is that of
    /// the stored bytes, so a search with a view does not use it.
    package var tagView: TagView?
    /// The partitions to search; nil for all.
    package var partitions: PartitionSet?
    /// The limits of the user who sent the query; nil if there are none.
    package var restriction: GrepRestriction?
    /// Whether the request's timeout bounds each wait for progress instead of the entire search.
    package var renewsTimeout = false

    /// Creates a query for `pattern` with default settings.
    package init(_ pattern: String) { self.pattern = pattern }

    /// Returns the equivalent of `grep --files-without-match -v ''`, which selects every key,
    /// including collections and keys with empty or binary values.
    package static func listingKeys(withPrefix prefix: [UInt8] = []) -> GrepQuery {
        var query = GrepQuery("")
        query.options.inverted = true
        query.output = .keysWithoutMatch
        query.keyPrefix = prefix
        return query
    }
}

extension GrepQuery: ExpressibleByStringLiteral {
    /// Creates a query for a regular expression, with default options.
    public init(stringLiteral pattern: String) { self.init(pattern) }
}

extension GrepQuery {
    /// Maximum length of a cursor in characters: the longest key plus the other fields, in Base64.
    package static let maxCursorLength = (GrepvineKey.maxLength + 80) * 4 / 3 + 3

    /// A key and a version of it that the client has read or written. See `GrepQuery.atLeast`.
    package struct KeyVersion: Hashable, Sendable {
        /// The key that was read or written.
        package var key: GrepvineKey
        /// The minimum version of the key that the search must reflect.
        package var version: GrepvineVersion

        package init(_ key: GrepvineKey, _ version: GrepvineVersion) {
            self.key = key
            self.version = version
        }

        /// Parses `KEY=VERSION`, splitting at the last `=` because only the key may contain one.
        package init?(_ text: [UInt8]) {
            guard let separatorIndex = text.lastIndex(of: UInt8(ascii: "=")),
                (1...GrepvineKey.maxLength).contains(separatorIndex),
                let version = GrepvineVersion(
                    String(decoding: text[(separatorIndex + 1)...], as: UTF8.self))
            else { return nil }
            self.init(GrepvineKey(Array(text[..<separatorIndex])), version)
        }
    }

    /// The maximum number of `fields`: 64.
    package static let maxFields = 64
    /// The maximum number of elements in `atLeast`: 10,000. Replicas look up every one of them.
    package static let maxKeyVersions = 10_000
    /// The maximum total length of the keys in `atLeast`: 1 MiB.
    package static let maxKeyVersionBytes = 1 << 20

    /// The reason why the query does not suit its target or its grouping; nil if it does.
    package var targetProblem: String? {
        if options.searchesAllOwners, order != .key || grouping != nil {
            return "a search of all owners returns only hits in key order"
        }
        guard (0...keyPrefix.count).contains(idOffset) else {
            return "IDs begin at byte \(idOffset), but the key prefix has \(keyPrefix.count) bytes"
        }
        if let problem = grouping?.problem(in: self) { return problem }
        if let fieldProblem { return fieldProblem }
        if target == .keys, filter.jsonPath != nil {
            return "a search of key names takes no JSON path"
        }
        guard target.isListing,
            !pattern.isEmpty || output != .keys || options.inverted || filter.examinesContent
        else { return nil }
        let kind = target == .unreadableValues ? "unreadable" : "unrecognized"
        return "a list of \(kind) values has only keys, and takes no pattern or JSON path"
    }

    /// Returns the offset of the part of a stored key to which globs and key patterns apply. It
    /// follows the prefixes of the database and of the keyspace.
    package func idStart(in key: RawSpan) -> Int {
        max(DatabaseKeyPrefix.split(key).nameStart, min(idOffset, key.byteCount))
    }

    /// Whether the hits are in the order of `timeField`.
    package var sortsByField: Bool { order != .key && timeField != nil }

    private var fieldProblem: String? {
        guard timeField != nil || !fields.isEmpty else { return nil }
        guard target == .values || target == .rawValues else {
            return "fields and a time field need a search of values"
        }
        let paths = fields + [timeField ?? ""]
        guard fields.count <= Self.maxFields,
            paths.allSatisfy({ $0.utf8.count <= GrepFilter.maxTextLength })
        else {
            return "the limit is \(Self.maxFields) fields of \(GrepFilter.maxTextLength) bytes each"
        }
        let returnsOnlyLines =
            output == .lines && grouping == nil && contextBefore == 0 && contextAfter == 0
            && !options.decodesMatches
        return fields.isEmpty || returnsOnlyLines
            ? nil : "fields cannot be combined with counts, keys, context or only the matches"
    }

    /// Throws `badRequest` if a count is negative or the target does not suit the query, and
    /// `tooLarge` if `filter` or `atLeast` exceeds a limit.
    package func checkLimits() throws(GrepvineError) {
        func refusal(_ code: GrepvineError.Code, _ problem: String) -> GrepvineError {
            .notApplied(code, "\(problem); nothing was searched")
        }
        if let targetProblem { throw refusal(.badRequest, targetProblem) }
        if let problem = filter.sizeProblem { throw refusal(.tooLarge, problem) }
        let counts: KeyValuePairs<String, Int?> = [
            "contextBefore": contextBefore, "contextAfter": contextAfter, "limit": limit,
            "limitPerDocument": limitPerDocument, "maxBytes": maxBytes,
            "maxReplyBytes": maxReplyBytes,
        ]
        for case (let name, let count?) in counts where count < 0 {
            throw refusal(.badRequest, "\(name) is \(count), the minimum is 0")
        }
        guard atLeast.count <= Self.maxKeyVersions else {
            throw refusal(
                .tooLarge,
                "the query requires \(atLeast.count) key versions, the limit is"
                    + " \(Self.maxKeyVersions)")
        }
        let bytes = atLeast.reduce(0) { $0 + $1.key.bytes.count }
        guard bytes <= Self.maxKeyVersionBytes else {
            throw refusal(
                .tooLarge,
                "the keys of the query's required versions total \(bytes) bytes, the"
                    + " limit is \(Self.maxKeyVersionBytes)")
        }
    }
}

/// Conditions that select the documents to search. A document is searched only if it meets all of
/// them. By default there are none.
public struct GrepFilter: Hashable, Sendable {
    /// Patterns for key names, as in Redis's `KEYS`. The last matching glob decides, and a glob
    /// that begins with `!` excludes the key. Any other glob limits the search to database 0, or to
    /// the database that a `GrepQuery.keyPrefix` such as `@db1/` names. At most 64 globs of
    /// 1,024 bytes each are allowed. In a keyspace, they apply to IDs.
    public var globs: [String] = []
    /// Selects documents with this content type.
    public var contentType: GrepvineContentType?
    /// Selects documents that were last written at or after this time. With `GrepQuery.timeField`,
    /// this and the other three bounds apply to that member instead.
    public var notBefore: GrepvineTime?
    /// Selects documents that were last written at most this long ago, by the clock of the node
    /// that receives the query. It overrides `notBefore`.
    public var newerThan: Duration?
    /// Selects documents that were last written before this time.
    public var before: GrepvineTime?
    /// Selects documents that were last written more than this long ago. It overrides `before`.
    public var olderThan: Duration?
    /// Patterns that must each match a line of the document (`--and`). They follow the query's
    /// options, except `inverted`. A hash is one document, and so is each element of
    /// another collection.
    public var required: [String] = []
    /// Patterns that must match no line of the document (`--not`). See `required`.
    public var excluded: [String] = []
    /// Selects JSON documents in which a path exists (`$.user.name`) or satisfies a comparison
    /// (`$.items[*].price > 10`). Join conditions with `&&` to require all of them. At most
    /// 1,024 bytes are allowed.
    public var jsonPath: String?

    /// The maximum number of `globs`: 64.
    package static let maxGlobs = 64
    /// The maximum number of `required` and `excluded` patterns together: 16.
    package static let maxPatterns = 16
    /// The maximum length of each glob, each pattern and `jsonPath`: 1,024 bytes of UTF-8.
    package static let maxTextLength = 1024

    /// Creates a filter that selects every document.
    package init() {}

    /// The required patterns, followed by the excluded ones.
    package var patterns: [String] { required + excluded }

    /// Whether a condition depends on the searched text.
    package var examinesContent: Bool { jsonPath != nil || !required.isEmpty || !excluded.isEmpty }

    /// The texts of all conditions.
    var texts: [String] { [jsonPath ?? ""] + globs + patterns }

    /// The limit that the filter exceeds; nil if there is none.
    package var sizeProblem: String? {
        let longest = texts.map(\.utf8.count).max() ?? 0
        let sizes: [(count: Int, unit: String, limit: Int)] = [
            (globs.count, "globs", Self.maxGlobs),
            (patterns.count, "AND and NOT patterns", Self.maxPatterns),
            (longest, "bytes in one glob, JSON path, AND or NOT pattern", Self.maxTextLength),
        ]
        guard let size = sizes.first(where: { $0.count > $0.limit }) else { return nil }
        return "the query has \(size.count) \(size.unit), the limit is \(size.limit)"
    }

    /// Replaces the relative ages with the times that they mean at `now`.
    package mutating func resolveAges(at now: GrepvineTime) {
        if let age = newerThan.take() { notBefore = now + (.zero - age) }
        if let age = olderThan.take() { before = now + (.zero - age) }
    }
}

/// The final status of a grep: its coverage, its statistics and the cursor for the next page. Check
/// `isComplete`: a grep that could not search every partition returns partial results and reports
/// that here.
public struct GrepSummary: Hashable, Sendable {
    /// A reason that a grep's results are incomplete.
    package enum IncompleteReason: UInt8, CaseIterable, Hashable, Sendable, Codable {
        /// A partition had no reachable replica that was in sync, or no quorum of them.
        case unreachable = 0
        /// The query timed out.
        case deadline = 1
        /// A node reached its limit on bytes scanned per query, or a document's matching lines were
        /// too large for a reply.
        case bytes = 2
        /// A partition's replicas had too many concurrent searches, or no memory for them.
        case overloaded = 3
        /// All live replicas of a partition may have missed writes, or lack a version listed in
        /// `GrepQuery.atLeast`.
        case stale = 4
        /// Some values were recognised as compressed but could not be searched. No partition is
        /// missing for this reason, and a retry gives the same result.
        case unreadable = 5
        /// A count exceeded `GrepGrouping.maxGroups` or `maxBytes`, or met a value longer than
        /// `maxValueLength`. Groups are missing, and the counts are lower bounds.
        case groups = 6

        /// A stable, machine-readable name, equal to the name of the case.
        package var name: String { "\(self)" }
    }

    /// Whether the results are complete: no partition was left out because of a failure or a
    /// resource limit, and no value was unreadable. Further pages may still exist; see `cursor`.
    public var isComplete: Bool { missing.isEmpty && reasons.isEmpty }
    /// Whether the results are complete apart from `unreadableValues`.
    package var coversAllPartitions: Bool { missing.isEmpty && reasons.isSubset(of: [.unreadable]) }
    /// The number of keys in this page's range whose values were recognised as compressed but could
    /// not be searched in full. `GrepQuery.Target.unreadableValues` lists them.
    public var unreadableValues = 0
    /// The number of keys in this page's range with a value or an element that the patterns select,
    /// but that `GrepFilter.jsonPath` or `GrepQuery.fields` could not read, such as plain text, or
    /// in which binary data may hold what a negation excludes.
    /// They match neither a condition nor its negation, and do not make the result incomplete.
    public var untestedValues = 0
    /// The number of keys in this page's range that have no match, but a binary value or element of
    /// unknown format, which may hide one. They do not make the result incomplete. Only a search
    /// for a pattern with the output `keys`, or one that names QUORUM, counts them all. A negation
    /// counts those that it spares. `GrepQuery.Target.unrecognizedValues` lists them.
    public var unrecognizedValues = 0
    /// The number of matching keys in this page's range that have no valid `GrepQuery.timeField`.
    /// In an order by time they come before all hits. They do not make the result incomplete.
    public var untimedValues = 0
    /// The number of matching keys in this page's range whose `GrepQuery.timeField` may have been
    /// misread: it is a number that gives a time before 2001-09-09, as `20260102` does. They are
    /// treated as Unix time, and counted even if the filter's bounds exclude them.
    public var doubtfulTimes = 0
    /// The result of a query with a `grouping`: the largest count first, or the earliest interval.
    /// Equal counts are in the order of their values. Only `total` can have a count of 0.
    public var counts: [GrepCount] = []
    /// The number of matching documents and elements in which the JSON path of a `grouping`
    /// selected no value.
    public var ungrouped = 0
    /// Partitions that were not searched completely.
    package var missing: [Partition] = []
    /// The number of partitions, out of 1,024, that were not searched completely.
    public var missingPartitions: Int { missing.count }
    /// The reasons that the results are incomplete; empty if they are complete.
    package var reasons: Set<IncompleteReason> = []
    /// The names of `reasons`, in the order of `IncompleteReason.allCases`.
    package var reasonNames: [String] {
        IncompleteReason.allCases.filter(reasons.contains).map(\.name)
    }
    /// Whether the query timed out before the search finished.
    package var deadlinePassed: Bool { reasons.contains(.deadline) }
    /// Whether the page was cut short by `GrepQuery.limit` or `GrepQuery.maxReplyBytes`, so that
    /// more hits exist.
    public var limitReached = false
    /// An opaque cursor for the next page, set if a limit was reached or the query timed out. Pass
    /// it as `GrepQuery.cursor` to any node. The query must be the same, but its size limits and
    /// timeout may differ.
    public var cursor: String?
    /// The number of documents examined individually, summed over all nodes. Documents that an
    /// index or a literal scan ruled out are not counted.
    public var documentsSearched: UInt64 = 0
    /// The number of bytes scanned, summed over all nodes. Bytes that an index ruled out are not
    /// counted.
    public var bytesSearched: UInt64 = 0
    /// Statistics from each node that completed its share of the search.
    package var nodeStats: [NodeSearchStats] = []

    /// Creates the summary of a complete search of no documents.
    package init() {}
}

/// An enumeration whose cases are encoded by their position, without making those numbers public.
/// Add new cases at the end.
package protocol NumberedCase: CaseIterable, Equatable where AllCases == [Self] {}

extension NumberedCase {
    package var number: UInt8 { UInt8(Self.allCases.prefix { $0 != self }.count) }

    package init?(number: UInt8) {
        guard number < Self.allCases.count else { return nil }
        self = Self.allCases[Int(number)]
    }
}
