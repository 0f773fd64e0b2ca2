import GrepvineDistCore
import GrepvineJSON
import GrepvineReports

/// Encodes hits in ripgrep's JSON Lines format: `begin`, `match`, `context` and `end` records for
/// each document, then a `summary`. Additional members give the version and encodings of a
/// document, and the completeness of the result. Time and bytes searched per document are unknown
/// and written as 0.
struct RipgrepJSONEncoder {
    /// The `time` member of the current document's records; nil for none.
    var writeTime: String?

    func begin(_ hit: GrepHit, to bytes: inout [UInt8]) {
        appendRecord("begin", hit.key, to: &bytes) { json in
            if hit.version > .zero { json.member("version", "\(hit.version)") }
            if !hit.encodings.isEmpty { json.member("encodings", hit.encodings.names) }
        }
    }

    /// Appends the `end` record of a document. `hit` holds the document's totals, and `size` is the
    /// number of bytes printed for it.
    func end(_ hit: GrepHit, printed size: Int, to bytes: inout [UInt8]) {
        appendRecord("end", hit.key, to: &bytes) { json in
            json.member("binary_offset", hit.binaryOffset)
            json.object("stats") { json in
                json.member("elapsed", literal: #"{"secs":0,"nanos":0,"human":"0.000000s"}"#)
                json.member("searches", 1)
                json.member("searches_with_match", 1)
                json.member("bytes_searched", 0)
                json.member("bytes_printed", size)
                json.member("matched_lines", hit.matchingLines)
                json.member("matches", hit.matches)
            }
        }
    }

    func append(
        _ summary: GrepSummary, _ found: GrepStatistics, elapsed: Duration, to bytes: inout [UInt8]
    ) {
        JSONWriter.appendLine(to: &bytes) { json in
            json.object("data") { json in
                json.member("complete", summary.isComplete)
                json.member("cursor", summary.cursor.map { "\($0)" })
                json.member("deadline_passed", summary.deadlinePassed)
                json.object("elapsed_total") { Self.write(elapsed, to: &$0) }
                json.member("limit_reached", summary.limitReached)
                json.member("missing_partitions", encoding: summary.missing)
                json.member("reasons", summary.reasonNames)
                json.object("stats") { json in
                    json.member("bytes_printed", found.printed)
                    json.member("bytes_searched", summary.bytesSearched)
                    json.object("elapsed") { Self.write(elapsed, to: &$0) }
                    json.member("matched_lines", found.matchingLines)
                    json.member("matches", found.matches)
                    json.member("searches", summary.documentsSearched)
                    json.member("searches_with_match", found.documents)
                }
                summary.writeSkippedValues(to: &json)
            }
            json.member("type", "summary")
        }
    }

    func append(_ line: GrepHit.Line, of key: GrepvineKey, to bytes: inout [UInt8]) {
        appendRecord(line.isMatch ? "match" : "context", key, to: &bytes) { json in
            json.member("lines", data: Array(line.terminatedBytes))
            json.member("line_number", line.number)
            json.member("absolute_offset", line.offset)
            json.objects("submatches", of: line.matches) { json, match in
                json.member("match", data: Array(line.bytes[match]))
                json.member("start", match.lowerBound)
                json.member("end", match.upperBound)
            }
        }
    }

    /// Appends one JSON line about a document. The `members` closure writes the fields of its
    /// `data` object that follow `path`.
    private func appendRecord(
        _ type: String, _ key: GrepvineKey, to bytes: inout [UInt8],
        _ members: (inout JSONWriter) -> Void
    ) {
        JSONWriter.appendLine(to: &bytes) { json in
            json.member("type", type)
            json.object("data") { json in
                json.member("path", data: key.bytes)
                if let writeTime { json.member("time", writeTime) }
                members(&json)
            }
        }
    }

    /// Writes the JSON fields of a duration, sorted by name as in ripgrep's summary record.
    private static func write(_ time: Duration, to json: inout JSONWriter) {
        let (wholeSeconds, rest) = max(0, time.wholeNanoseconds)
            .quotientAndRemainder(dividingBy: 1_000_000_000)
        json.member("human", "\(seconds(time))s")
        json.member("nanos", rest)
        json.member("secs", wholeSeconds)
    }

    /// Formats `time` in seconds with six decimals.
    static func seconds(_ time: Duration) -> String {
        (max(0, time.wholeNanoseconds) / 1000).fixedPoint(decimals: 6)
    }
}
