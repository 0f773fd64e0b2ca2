import Grepvine
import GrepvineDistCore

/// Totals of matches and printed bytes, for `--stats` and the JSON summary.
struct GrepStatistics: Sendable {
    private(set) var documents = 0
    private(set) var matchingLines = 0
    private(set) var matches = 0
    private(set) var printed = 0

    mutating func add(_ hit: GrepHit, printed bytes: Int) {
        documents += 1
        matchingLines.add(reported: hit.matchingLines)
        matches.add(reported: hit.matches)
        printed += bytes
    }

    /// Appends the `--stats` output in ripgrep's format. Both timing lines show the total elapsed
    /// time.
    func append(_ summary: GrepSummary, elapsed: Duration, to bytes: inout [UInt8]) {
        let time = RipgrepJSONEncoder.seconds(elapsed)
        // A grep that returns only line counts or keys does not count individual matches, so omit
        // the "N matches" line.
        let matches = matches == 0 && matchingLines > 0 ? "" : "\n\(matches) matches"
        bytes +=
            """
            \(matches)
            \(matchingLines) matched lines
            \(documents) files contained matches
            \(summary.documentsSearched) files searched
            \(printed) bytes printed
            \(summary.bytesSearched) bytes searched
            \(time) seconds spent searching
            \(time) seconds

            """.utf8
        if summary.unreadableValues > 0 {
            bytes += "\(summary.unreadableValues.counted("unreadable value"))\n".utf8
        }
    }
}

extension GrepStream {
    /// Reads the stream to its end, and keeps only the totals of its hits.
    func totals() async throws -> (found: GrepStatistics, summary: GrepSummary) {
        var found = GrepStatistics()
        var summary = GrepSummary()
        for try await event in self {
            switch event {
            case .hit(let hit): found.add(hit, printed: 0)
            case .summary(let last): summary = last
            }
        }
        return (found, summary)
    }
}
