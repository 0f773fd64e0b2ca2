import GrepvineDistCore
import GrepvineJSON
import GrepvineQueries
import GrepvineReports

extension MCPTool {
    static let grep = MCPTool(
        name: "grep", title: "Search documents",
        description: "Searches all documents for lines that match a regular expression, in the"
            + " syntax of ripgrep, and returns or counts them. A complete result reflects every"
            + " write that was acknowledged before the call. Lines are cut to"
            + " \(MCPExcerpt.maxBytes) bytes around the first match; use read for the rest."
            + " Compression, base64 and JSON escapes are removed first.",
        isReadOnly: true,
        parameters: MCPParameter.grep(GrepOption.Role.allCases) + [
            .prefix,
            MCPParameter(
                "order", .choice(["key", "newest", "oldest"]), "Default: key. See time_field."),
            MCPParameter(
                "output", .choice(["lines", "keys", "counts"]),
                "Return the matching lines (the default), only the keys, or the number of"
                    + " matching lines in each document."),
            .cursor,
        ],
        output: .covered([
            "documents": .array(of: grepDocument), "unreadable_values": .integer,
            "untested_values": .integer, "unrecognized_values": .integer,
            "untimed_values": .integer, "doubtful_times": .integer,
            "counts": .array(of: .object(["value": .string, "count": .integer])),
            "ungrouped": .integer.described("Hits without a value at the path of count_by."),
        ]),
        makeRun: { arguments throws(GrepvineError) in try MCPGrep(arguments) })

    /// The schema of a hit. It names the members only in its description, because the official
    /// Python client takes longer to validate them than the cluster takes to search.
    private static let grepDocument = OpenAPISchema.any.with("type", .text("object")).described(
        "A document: key and version. The output counts adds count. The output lines adds lines,"
            + " a list of objects with line (the number), text, match (false for context) and"
            + " truncated. A decoded document has encodings, and timestamps adds time.")
}

/// One page of a grep at QUORUM. If the hits exceed the size of a result, the grep is cancelled and
/// the cursor is made here, for which the cluster's ID is needed.
struct MCPGrep: MCPToolRun {
    private struct Document {
        let key: String
        let version: GrepvineVersion
        let time: GrepvineTime
        let count: Int
        let encodings: GrepEncodings
        let lines: [(number: Int, isMatch: Bool, excerpt: MCPExcerpt)]
    }

    private var query: GrepQuery
    private var documents: [Document] = []
    private var room = MCPResult.maxBytes
    /// The position after the last line or document of the page.
    private var position: GrepPosition?
    private var isFull = false
    private var summary = GrepSummary()
    private let includesTimes: Bool

    init(_ arguments: MCPArguments) throws(GrepvineError) {
        let grep = try arguments.grep(GrepOption.Role.allCases, defaultPattern: nil)
        query = grep.query
        includesTimes = grep.includesTimes
        if arguments.text("order") == "newest" { query.order = .newestFirst }
        if arguments.text("order") == "oldest" { query.order = .oldestFirst }
        query.keyPrefix = try arguments.keyBytes("prefix")
        if arguments.text("output") == "keys" { query.output = .keys }
        if arguments.text("output") == "counts", query.grouping == nil {
            query.output = .lineCounts
        }
        query.limit = query.limit ?? 100
        query.cursor = arguments.cursor
        query.consistency = .quorum
        query.maxReplyBytes = 4 << 20
        if let problem = query.targetProblem { throw .badArgument(problem) }
    }

    func start() -> MCPToolStep { .send(.grep(query)) }

    mutating func receive(_ response: Response, elapsed: Duration) throws(GrepvineError)
        -> MCPToolStep
    {
        if case .topology(let topology) = response, let position {
            return finish(GrepCursor.text(at: position, of: query, cluster: topology.clusterID))
        }
        guard case .hits(let batch) = response else { throw GrepvineError(unexpected: response) }
        for index in batch.hits.indices where !isFull { add(index, of: batch.hits) }
        let hasAge = query.filter.newerThan != nil || query.filter.olderThan != nil
        guard let last = batch.summary else {
            let stream = batch.stream
            return .send(
                isFull && !hasAge ? .grepCancel(stream: stream) : .grepNext(stream: stream))
        }
        summary = last
        guard isFull, hasAge else { return isFull ? .send(.topology) : finish(last.cursor) }
        // Only the node knows the time that an age stands for, so it must end the page itself.
        let kept = documents.reduce(0) { $0 + max(1, $1.lines.count(where: \.isMatch)) }
        guard kept < query.limit ?? 0 else { return finish(last.cursor) }
        query.limit = kept
        documents = []
        room = MCPResult.maxBytes
        isFull = false
        return start()
    }

    /// Adds a hit if it fits. Of the first hit, at least one matching line is always added.
    private mutating func add(_ index: Int, of hits: HitList) {
        let key = hits.key(at: index)
        let hit = hits.entries[index]
        var lines: [(number: Int, isMatch: Bool, excerpt: MCPExcerpt)] = []
        var lastMatch = 0
        room -= key.bytes.count + 2 * MCPResult.itemOverhead
        hits.bytes.withUnsafeBytes { bytes in
            var reader = HitLineReader(hit.lines(in: bytes))
            while let line = reader.next() {
                var matches = line.matches
                let excerpt = MCPExcerpt(Array(line.text), around: matches.next()?.lowerBound ?? 0)
                room -= excerpt.text.utf8.count + MCPResult.itemOverhead
                let isTrailing = !line.isMatch && line.number - lastMatch <= query.contextAfter
                guard room >= 0 || lastMatch == 0 || isTrailing else { break }
                if line.isMatch { lastMatch = line.number }
                lines.append((line.number, line.isMatch, excerpt))
            }
        }
        isFull = room < 0 && !(documents.isEmpty && lines.isEmpty)
        if isFull {
            guard documents.isEmpty else { return }
            lines.removeAll { $0.number - lastMatch > query.contextAfter }
        }
        documents.append(
            Document(
                key: MCPKeyText.encoded(key.bytes), version: hit.version, time: hit.time,
                count: hit.totals.matchingLines, encodings: hit.totals.encodings, lines: lines))
        position = hits.position(at: index, in: query.order)
        position?.line = isFull ? lastMatch : 0
    }

    private func finish(_ cursor: String?) -> MCPToolStep {
        var groups = [(value: String, count: Int)]()
        var room = MCPResult.maxBytes
        for group in summary.counts where room > 0 {
            let value = MCPExcerpt(group.value).text
            groups.append((value, group.count))
            room -= value.utf8.count + MCPResult.itemOverhead
        }
        let isCut = !groups.isEmpty && (summary.limitReached || groups.count < summary.counts.count)
        let coverage = MCPCoverage(summary, hasMore: cursor != nil || isCut, cursor: cursor)
        var lines = documents.flatMap(text)
        if isCut { lines.append("Groups are left out: raise limit, or narrow the search.") }
        if summary.reasons.contains(.groups) {
            lines.append("Too many or too long values: counts are lower bounds.")
        }
        for (value, count) in groups {
            lines.append(
                "\(count) " + (query.grouping == .total ? "in total" : JSONWriter.quoted(value)))
        }
        if summary.ungrouped > 0 { lines.append("\(summary.ungrouped) without a value") }
        if lines.isEmpty { lines = ["No matches."] }
        if summary.untestedValues > 0 {
            lines.append("Values that the JSON path could not test: \(summary.untestedValues).")
        }
        if summary.unrecognizedValues > 0 {
            lines.append(
                "Binary values of unknown format, which may hide a match:"
                    + " \(summary.unrecognizedValues). The argument unrecognized lists their keys.")
        }
        if summary.untimedValues > 0 {
            lines.append("Matches left out for lack of a valid time: \(summary.untimedValues).")
        }
        if summary.doubtfulTimes > 0 {
            lines.append(
                "Matches whose time may have been misread, because it is a number that gives a Unix"
                    + " time before 2001-09-09: \(summary.doubtfulTimes).")
        }
        if summary.unreadableValues > 0 {
            let warning =
                "Values that could not be decoded, and may hide a match:"
                + " \(summary.unreadableValues). The argument unreadable lists their keys."
            lines.insert(warning, at: 0)
        }
        return .finish(
            MCPResult(coverage, lines: lines) { json in
                json.member("unreadable_values", summary.unreadableValues)
                json.member("untested_values", summary.untestedValues)
                json.member("unrecognized_values", summary.unrecognizedValues)
                json.member("untimed_values", summary.untimedValues)
                json.member("doubtful_times", summary.doubtfulTimes)
                json.objects("documents", of: documents, write)
                json.member("ungrouped", summary.ungrouped)
                json.objects("counts", of: groups) { json, group in
                    json.member("value", group.value)
                    json.member("count", group.count)
                }
            })
    }

    /// Returns the lines of a document in the form of ripgrep with headings.
    private func text(of document: Document) -> [String] {
        var note = document.encodings.isEmpty ? "" : " [\(document.encodings)]"
        if includesTimes {
            note += (query.timeField == nil ? " written " : " at ") + document.time.rfc3339
        }
        return switch query.output {
        case .lines:
            ["", "\(document.key) (version \(document.version))\(note)"]
                + document.lines.map { "\($0.number)\($0.isMatch ? ":" : "-")\($0.excerpt.text)" }
        case .lineCounts: ["\(document.key):\(document.count)\(note)"]
        default: [document.key + note]
        }
    }

    private func write(_ json: inout JSONWriter, _ document: Document) {
        json.member("key", document.key)
        json.member("version", document.version.description)
        if includesTimes { json.member("time", document.time.rfc3339) }
        if !document.encodings.isEmpty { json.member("encodings", document.encodings.names) }
        if query.output == .lineCounts { json.member("count", document.count) }
        guard query.output == .lines else { return }
        json.objects("lines", of: document.lines) { json, line in
            json.member("line", line.number)
            json.member("text", line.excerpt.text)
            json.member("match", line.isMatch)
            json.member("truncated", line.excerpt.isTruncated)
        }
    }
}
