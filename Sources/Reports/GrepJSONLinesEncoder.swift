package import GrepvineDistCore
package import GrepvineJSON
package import GrepvineTransport

/// Encodes grep hits as JSON Lines. Keys and lines that are not valid UTF-8 are written in Base64,
/// as in ripgrep.
package struct GrepJSONLinesEncoder {
    /// The maximum number of match ranges in a record. A record is written in one step, and the
    /// ranges of `.` take 18 times the size of their line, which can exceed the limit on output.
    static let maxMatches = 10_000

    private let output: GrepQuery.Output
    /// Whether each record has the version of its document, as in a followed grep.
    private let includesVersions: Bool
    private let includesTimes: Bool
    /// The grouping of the query, whose counts precede the summary.
    package var grouping: GrepGrouping?
    /// The counts that have not been written, and the memory of all counts.
    private var counts: ArraySlice<GrepCount> = []
    private var countBytes = 0
    private var hits = HitList()
    private var nextHit = 0
    /// The offset of the next line in the lines of that hit.
    private var nextLine = 0
    /// The encoded version of that hit; empty without `includesVersions`.
    private var versionMember: [UInt8] = []
    private var timeMember: [UInt8] = []
    /// The encodings of that hit, and their member in its records.
    private var encodings: GrepEncodings = []
    private var encodingsMember: [UInt8] = []
    private var summary: GrepSummary?
    private var elapsed = Duration.zero
    private var documents = 0
    private var matchingLines = 0
    /// True once the summary has been written.
    package private(set) var isFinished = false

    package init(
        _ output: GrepQuery.Output, includesVersions: Bool = false, includesTimes: Bool = false
    ) {
        self.output = output
        self.includesVersions = includesVersions
        self.includesTimes = includesTimes
    }

    /// Starts the next batch. The previous batch must have been written completely.
    package mutating func startBatch(_ batch: GrepBatch, elapsed: Duration) {
        hits = batch.hits
        nextHit = 0
        nextLine = 0
        summary = batch.summary
        self.elapsed = elapsed
        counts = ArraySlice(summary?.counts ?? [])
        countBytes = counts.reduce(0) { $0 + $1.value.count + 48 }
        documents += hits.count
        matchingLines &+= hits.entries.reduce(0) { $0 &+ $1.totals.matchingLines }
    }

    package var hasMore: Bool { nextHit < hits.count || (summary != nil && !isFinished) }

    /// The approximate size of the current batch, in bytes.
    package var batchSize: Int { hits.size + countBytes }

    /// The memory of the current batch, which is freed once it has been written.
    package var heldBytes: Int { hits.memory + countBytes }

    /// Appends records until `buffer` holds `limit` bytes or the current batch is exhausted.
    package mutating func append(to buffer: inout IOBuffer, upTo limit: Int) {
        let hits = hits
        hits.bytes.withUnsafeBytes { bytes in
            while nextHit < hits.count, buffer.count < limit {
                let hit = hits.entries[nextHit]
                let key = hit.key(in: bytes)
                if includesVersions { versionMember = Array(#","version":"\#(hit.version)""#.utf8) }
                if includesTimes {
                    timeMember = Array(#","time":"\#(hit.time.rfc3339)""#.utf8)
                }
                if hit.totals.encodings != encodings { setEncodings(hit.totals.encodings) }
                switch output {
                case .lines:
                    let lines = hit.lines(in: bytes)
                    guard append(lines, of: key, to: &buffer, upTo: limit) else { return }
                case .lineCounts, .matchCounts:
                    buffer.append(#"{"type":"count""#)
                    append(key: key, to: &buffer)
                    buffer.append(#","lines":"#)
                    buffer.append(decimal: Int64(hit.totals.matchingLines))
                    buffer.append("}\n")
                case .keys, .keysWithoutMatch:
                    buffer.append(#"{"type":"document""#)
                    append(key: key, to: &buffer)
                    buffer.append("}\n")
                }
                nextHit += 1
            }
        }
        guard nextHit == hits.count else { return }
        self.hits = HitList()
        nextHit = 0
        while buffer.count < limit, let group = counts.popFirst() {
            let record = JSONWriter.record(grouping == .total ? "total" : "group") { json in
                if grouping != .total { json.member("value", orBase64: "value_bytes", group.value) }
                json.member("count", group.count)
            }
            buffer.append(record)
        }
        if counts.isEmpty { appendSummary(to: &buffer) }
    }

    private mutating func setEncodings(_ new: GrepEncodings) {
        let names = new.names.joined(separator: "\",\"")
        encodings = new
        encodingsMember = Array(#","encodings":["\#(names)"]"#.utf8)
    }

    /// Appends the remaining lines of a hit. Returns false if the limit was reached first.
    private mutating func append(
        _ lines: UnsafeRawBufferPointer, of key: UnsafeRawBufferPointer, to buffer: inout IOBuffer,
        upTo limit: Int
    ) -> Bool {
        var reader = HitLineReader(UnsafeRawBufferPointer(rebasing: lines[nextLine...]))
        while buffer.count < limit, !reader.isAtEnd, let line = reader.next() {
            append(line, of: key, to: &buffer)
        }
        nextLine = reader.isAtEnd ? 0 : lines.count - reader.remaining
        return reader.isAtEnd
    }

    private func append(
        _ line: HitLineReader.Line, of key: UnsafeRawBufferPointer, to buffer: inout IOBuffer
    ) {
        if line.isMatch {
            buffer.append(#"{"type":"match""#)
        } else {
            buffer.append(#"{"type":"context""#)
        }
        append(key: key, to: &buffer)
        buffer.append(#","line":"#)
        buffer.append(decimal: Int64(line.number))
        buffer.append(#","offset":"#)
        buffer.append(decimal: Int64(line.offset))
        Self.append(line.text, as: #","text":""#, orBase64: #","bytes":""#, to: &buffer)
        buffer.append(#","matches":"#)
        if line.text.count >= Self.maxMatches, Self.exceedsLimit(line.matches) {
            let pairs = line.matches.prefix(Self.maxMatches).map {
                "[\($0.lowerBound),\($0.upperBound)]"
            }
            buffer.append(Array("[\(pairs.joined(separator: ","))]".utf8))
            buffer.append(#","matches_truncated":true"#)
        } else {
            buffer.append(json: line.matches)
        }
        buffer.append("}\n")
    }

    private static func exceedsLimit(_ matches: HitLineReader.Matches) -> Bool {
        matches.dropFirst(maxMatches).contains { _ in true }
    }

    private func append(key: UnsafeRawBufferPointer, to buffer: inout IOBuffer) {
        Self.append(key, as: #","key":""#, orBase64: #","key_bytes":""#, to: &buffer)
        if includesVersions { buffer.append(versionMember) }
        if includesTimes { buffer.append(timeMember) }
        if !encodings.isEmpty { buffer.append(encodingsMember) }
    }

    /// Appends a string member. `name` and `binaryName` run from the comma to the opening quote.
    @inline(__always)
    private static func append(
        _ data: UnsafeRawBufferPointer, as name: StaticString, orBase64 binaryName: StaticString,
        to buffer: inout IOBuffer
    ) {
        let start = buffer.count
        buffer.append(name)
        if !buffer.append(escapingJSON: data) {
            var encoded: [UInt8] = []
            Base64.append(Array(data), to: &encoded)
            buffer.truncate(to: start)
            buffer.append(binaryName)
            buffer.append(encoded)
        }
        buffer.append(UInt8(ascii: "\""))
    }

    private mutating func appendSummary(to buffer: inout IOBuffer) {
        guard let summary, !isFinished else { return }
        isFinished = true
        let bytes = JSONWriter.record("summary") { json in
            json.member("complete", summary.isComplete)
            json.member("missing", encoding: summary.missing)
            json.member("reasons", summary.reasonNames)
            json.member("deadline_passed", summary.deadlinePassed)
            json.member("limit_reached", summary.limitReached)
            json.member("cursor", summary.cursor.map { "\($0)" })
            json.member("documents", documents)
            json.member("lines", matchingLines)
            json.member("documents_searched", summary.documentsSearched)
            json.member("bytes_searched", summary.bytesSearched)
            summary.writeSkippedValues(to: &json)
            if grouping != nil { json.member("ungrouped", summary.ungrouped) }
            json.member("elapsed_ms", elapsed.wholeMilliseconds)
        }
        buffer.append(bytes)
    }

    /// The last record of a response that failed midway. It replaces the summary.
    package static func failure(_ failure: GrepvineError) -> [UInt8] {
        JSONWriter.record("error") { json in
            json.member("code", failure.code.rawValue)
            json.member("detail", failure.message)
        }
    }
}

extension GrepSummary {
    /// Writes the numbers of the values that the search could not judge.
    package func writeSkippedValues(to json: inout JSONWriter) {
        json.member("unreadable_values", unreadableValues)
        json.member("untested_values", untestedValues)
        if unrecognizedValues > 0 { json.member("unrecognized_values", unrecognizedValues) }
        if untimedValues > 0 { json.member("untimed_values", untimedValues) }
        if doubtfulTimes > 0 { json.member("doubtful_times", doubtfulTimes) }
    }
}
