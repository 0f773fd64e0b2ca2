import GrepvineDistCore
import GrepvineTransport

/// Encodes grep hits as JSON Lines, one record at a time. Keys and lines that are not valid UTF-8
/// are written in Base64, as in ripgrep.
struct GrepJSONLinesEncoder {
    private let output: GrepQuery.Output
    private var hits: [DocumentHit] = []
    private var nextHit = 0
    private var nextLine = 0
    private var summary: GrepSummary?
    private var elapsed = Duration.zero
    private var documents = 0
    private var matchingLines = 0
    /// True once the summary has been written.
    private(set) var isFinished = false

    init(_ output: GrepQuery.Output) { self.output = output }

    /// Starts the next batch. The previous batch must have been written completely.
    mutating func startBatch(_ batch: GrepBatch, elapsed: Duration) {
        (hits, nextHit, nextLine) = (batch.hits, 0, 0)
        (summary, self.elapsed) = (batch.summary, elapsed)
        documents += hits.count
        matchingLines += hits.reduce(0) { $0 + $1.matchingLines }
    }

    /// True if the current batch is the last one.
    var hasSummary: Bool { summary != nil }

    var hasMore: Bool { nextHit < hits.count || (summary != nil && !isFinished) }

    /// Appends at most one record. Returns false if the current batch is exhausted.
    mutating func appendNext(to bytes: inout [UInt8]) -> Bool {
        guard nextHit < hits.count else { return appendSummary(to: &bytes) }
        let hit = hits[nextHit]
        switch output {
        case .lines: return appendLine(of: hit, to: &bytes)
        case .lineCounts, .matchCounts:
            JSONWriter.appendLine(to: &bytes) { json in
                Self.begin("count", hit.key, &json)
                json.member("lines", hit.matchingLines)
            }
        case .keys, .keysWithoutMatch:
            JSONWriter.appendLine(to: &bytes) { Self.begin("document", hit.key, &$0) }
        }
        nextHit += 1
        return true
    }

    /// Appends the next line of `hit`, or moves to the next hit if no line is left.
    private mutating func appendLine(of hit: DocumentHit, to bytes: inout [UInt8]) -> Bool {
        guard nextLine < hit.lines.count else {
            (nextHit, nextLine) = (nextHit + 1, 0)
            return true
        }
        let line = hit.lines[nextLine]
        JSONWriter.appendLine(to: &bytes) { json in
            Self.begin(line.isMatch ? "match" : "context", hit.key, &json)
            json.member("line", line.number)
            json.member("offset", line.offset)
            json.member("text", orBase64: "bytes", line.text)
            json.array("matches") { json in
                for match in line.matches {
                    json.array { json in
                        json.value(match.lowerBound)
                        json.value(match.upperBound)
                    }
                }
            }
        }
        nextLine += 1
        return true
    }

    private static func begin(_ type: String, _ key: Key, _ json: inout JSONWriter) {
        json.member("type", type)
        json.member("key", orBase64: "key_bytes", key.bytes)
    }

    private mutating func appendSummary(to bytes: inout [UInt8]) -> Bool {
        guard let summary, !isFinished else { return false }
        isFinished = true
        JSONWriter.appendLine(to: &bytes) { json in
            json.member("type", "summary")
            json.member("complete", summary.isComplete)
            json.array("missing") { json in
                for partition in summary.missing { json.value(Int(partition.number)) }
            }
            json.member("reasons", summary.reasonNames)
            json.member("deadline_passed", summary.deadlinePassed)
            json.member("limit_reached", summary.limitReached)
            json.member("cursor", summary.cursor.map { "\($0)" })
            json.member("documents", documents)
            json.member("lines", matchingLines)
            json.member("documents_searched", summary.documentsSearched)
            json.member("bytes_searched", summary.bytesSearched)
            json.member("elapsed_ms", elapsed.wholeMilliseconds)
        }
        return true
    }

    /// The last record of a response that failed midway. It replaces the summary.
    static func failure(_ failure: Failure) -> [UInt8] {
        var bytes: [UInt8] = []
        JSONWriter.appendLine(to: &bytes) { json in
            json.member("type", "error")
            json.member("code", failure.code.rawValue)
            json.member("detail", failure.message)
        }
        return bytes
    }
}
