import Grepvine
import GrepvineDistCore
import GrepvineSearch

/// Implements `grep --explain`: prints the trigram query plan and each node's search statistics.
extension GrepRun {
    func explain(_ client: GrepvineClient) async throws -> ExitCode {
        var query = request.query
        if !query.target.isListing {
            query.output = .lineCounts
            query.fields = []
        }
        let usesIndex = query.target == .values || query.target == .rawValues
        let plan = usesIndex ? (try? TrigramPlan(query)) : nil
        let start = CurrentProcess.monotonicNanoseconds
        let (found, summary) = try await client.grep(query, timeout: request.timeout).totals()
        let elapsed = CurrentProcess.monotonicNanoseconds - start
        let statistics =
            summary.nodeStats.isEmpty && summary.coversAllPartitions
            ? "no statistics: nodes report them only to users who may search all keys\n"
            : Self.table(summary.nodeStats)
        console.output.write((plan?.description ?? "") + "\n" + statistics)
        console.output.write(
            "\(found.matchingLines.counted("line")) in \(found.documents.counted("document")),"
                + " \(Self.milliseconds(elapsed)) ms\n")
        let outcome = GrepOutcome(summary, hasMatches: found.matchingLines > 0, query: query)
        for message in outcome.messages { console.warn(message) }
        return outcome.code
    }

    private static func table(_ searches: [NodeSearchStats]) -> String {
        let header = [
            "node", "segments", "blocks", "candidates", "bytes indexed", "scanned", "skipped",
            "documents", "ms",
        ]
        let rows = searches.map { search in
            let work = search.stats
            let numbers = [
                work.segments, work.blocks, work.candidateBlocks, work.indexedBytes,
                work.scannedBytes,
                work.skippedBytes, work.documents,
            ]
            return [search.name.isEmpty ? "\(search.node)" : search.name]
                + numbers.map { Int(clamping: $0).grouped }
                + [milliseconds(Int64(clamping: work.nanoseconds))]
        }
        return TextTable.text([header] + rows, leftAligned: 1)
    }

    private static func milliseconds(_ nanoseconds: Int64) -> String {
        (nanoseconds / 10_000).fixedPoint(decimals: 2)
    }
}
