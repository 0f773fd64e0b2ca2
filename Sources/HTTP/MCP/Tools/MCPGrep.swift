import GrepvineDistCore
import GrepvineEngine
import GrepvineJSON
import GrepvineQueries

extension MCPTool {
    static let grep = MCPTool(
        name: "grep", title: "Search documents",
        description: "Searches all documents for lines that match a regular expression, in the"
            + " syntax of ripgrep, and returns them in key order. A complete result reflects every"
            + " write that was acknowledged before the call. Lines are cut to"
            + " \(MCPExcerpt.maxBytes) bytes around the first match; use read for the rest."
            + " Compression, base64 and JSON escapes are removed first.",
        isReadOnly: true,
        parameters: [
            MCPParameter("pattern", isRequired: true, "The pattern; it cannot span lines."),
            .prefix,
            MCPParameter("glob", "A Redis KEYS pattern for the whole key: *.md. ! excludes."),
            MCPParameter("json_path", "Only JSON documents that satisfy this, such as $.n > 5."),
            MCPParameter("literal", .flag, "Take the pattern as plain text."),
            MCPParameter("ignore_case", .flag, "Match regardless of case."),
            MCPParameter("raw", .flag, "Search only the stored bytes, without decoding."),
            MCPParameter("key_names", .flag, "Search the keys instead of the documents."),
            MCPParameter(
                "unreadable", .flag, "With an empty pattern, list what cannot be decoded."),
            MCPParameter("context", .integer(0...10), "Lines to show before and after a match."),
            MCPParameter(
                "output", .choice(["lines", "keys", "counts"]),
                "Return the matching lines (the default), only the keys, or the number of"
                    + " matching lines in each document."),
            MCPParameter(
                "limit", .integer(1...1000),
                "The maximum number of matching lines, or else of documents. Default: 100."),
            .cursor,
        ],
        output: .covered(["documents": .array(of: grepDocument), "unreadable_values": .integer]),
        makeRun: { arguments throws(Failure) in try MCPGrep(arguments) })

    /// The schema of a hit. It names the members only in its description, because the official
    /// Python client takes longer to validate them than the cluster takes to search.
    private static let grepDocument = OpenAPISchema.any.with("type", .text("object")).described(
        "A document: key and version. The output counts adds count. The output lines adds lines,"
            + " a list of objects with line (the number), text, match (false for context) and"
            + " truncated. A decoded document has encodings.")
}

/// One page of a grep at QUORUM. If the hits exceed the size of a result, the grep is cancelled and
/// the cursor is made here, for which the cluster's ID is needed.
struct MCPGrep: MCPToolRun {
    private struct Document {
        let key: String
        let version: Version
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

    /// The arguments that are options of every grep, with their names in `GrepOption.table`.
    private static let options = [
        "glob": "glob", "jsonpath": "json_path", "fixed": "literal", "ignorecase": "ignore_case",
        "context": "context", "limit": "limit", "raw": "raw", "keynames": "key_names",
        "unreadable": "unreadable",
    ]

    init(_ arguments: MCPArguments) throws(Failure) {
        do throws(GrepOptionError) {
            var builder = try GrepRequestBuilder(pattern: arguments.bytes("pattern"))
            for option in GrepOption.table {
                guard let value = Self.options[option.name].flatMap({ arguments.values[$0] })
                else { continue }
                try builder.set(option, value)
            }
            query = builder.query
        } catch {
            throw .badArgument(error.message)
        }
        // Agents send an empty string for an argument that they do not need.
        query.filter.globs.removeAll { $0.isEmpty }
        query.keyPrefix = try arguments.keyBytes("prefix")
        if arguments.text("output") == "keys" { query.output = .keys }
        if arguments.text("output") == "counts" { query.output = .lineCounts }
        (query.limit, query.cursor) = (query.limit ?? 100, arguments.cursor)
        (query.consistency, query.maxReplyBytes) = (.quorum, 4 << 20)
        if let problem = query.targetProblem { throw .badArgument(problem) }
    }

    func start() -> MCPToolStep { .send(.grep(query)) }

    mutating func receive(_ response: Response, elapsed: Duration) throws(Failure) -> MCPToolStep {
        if case .topology(let topology) = response, let position {
            return finish(GrepCursor.text(at: position, of: query, cluster: topology.clusterID))
        }
        guard case .hits(let batch) = response else { throw Failure(unexpected: response) }
        for index in batch.hits.indices where !isFull { add(index, of: batch.hits) }
        guard let last = batch.summary else {
            let stream = batch.stream
            return .send(isFull ? .grepCancel(stream: stream) : .grepNext(stream: stream))
        }
        summary = last
        return isFull ? .send(.topology) : finish(last.cursor)
    }

    /// Adds a hit if it fits. Of the first hit, at least one matching line is always added.
    private mutating func add(_ index: Int, of hits: HitList) {
        let (key, hit) = (hits.key(at: index), hits.entries[index])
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
                key: MCPKeyText.encoded(key.bytes), version: hit.version,
                count: hit.totals.matchingLines, encodings: hit.totals.encodings, lines: lines))
        position = GrepPosition(key: key, line: isFull ? lastMatch : 0)
    }

    private func finish(_ cursor: String?) -> MCPToolStep {
        let coverage = MCPCoverage(summary, hasMore: cursor != nil, cursor: cursor)
        var lines = documents.isEmpty ? ["No matches."] : documents.flatMap(text)
        if summary.unreadableValues > 0 {
            let warning =
                "Values that could not be decoded, and may hide a match:"
                + " \(summary.unreadableValues). The argument unreadable lists their keys."
            lines.insert(warning, at: 0)
        }
        return .finish(
            MCPResult(coverage, lines: lines) { json in
                json.member("unreadable_values", summary.unreadableValues)
                json.objects("documents", of: documents, write)
            })
    }

    /// Returns the lines of a document in the form of ripgrep with headings.
    private func text(of document: Document) -> [String] {
        let note = document.encodings.isEmpty ? "" : " [\(document.encodings)]"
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
