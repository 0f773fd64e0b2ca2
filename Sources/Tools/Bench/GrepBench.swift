import Grepvine
import GrepvineDistCore
import GrepvineTransport

/// Benchmarks grep through the Swift client, one query at a time. Each pattern is measured twice:
/// counting all matching lines, and fetching the first 100 lines in key order.
struct GrepBench {
    let invocation: Invocation

    private static let maxRuns = 200
    private static let minRuns = 5

    /// The measurements from all runs of one query.
    private struct QueryMeasurements {
        var found = GrepStatistics()
        var latency = LatencyHistogram(.fine)
        /// The time that the slowest node spent searching, without coordination and transfer.
        var search = LatencyHistogram(.fine)
        var summary = GrepSummary()
        /// Whether every run searched all partitions.
        var isComplete = true
    }

    func run() async throws -> ExitCode {
        let values = invocation.values
        let console = invocation.console
        let level = values[.consistency].flatMap { GrepQuery.Consistency($0.rawValue) }
        guard level != nil || values[.consistency] == nil else {
            throw CommandError("--consistency must be ONE or QUORUM with --grep")
        }
        var rows = [
            [
                "pattern", "lines", "documents", "bytes read", "all p50 µs", "p99 µs",
                "search p50 µs", "first 100 p50 µs",
            ]
        ]
        var isComplete = true
        for pattern in values[.benchPatterns] {
            let (all, first) = try await invocation.cluster.use { client in
                var query = GrepQuery(pattern)
                query.consistency = level
                query.output = .lineCounts
                let all = try await measure(query, client)
                query.output = .lines
                query.limit = 100
                return (all, try await measure(query, client))
            }
            isComplete = isComplete && all.isComplete && first.isComplete
            rows.append([
                pattern, all.found.matchingLines.grouped, all.found.documents.grouped,
                all.summary.bytesSearched.grouped,
                Self.micros(all.latency.quantile(0.5)), Self.micros(all.latency.quantile(0.99)),
                Self.micros(all.search.quantile(0.5)),
                Self.micros(first.latency.quantile(0.5)),
            ])
        }
        console.output.write(TextTable.text(rows, leftAligned: 1))
        if isComplete { return .success }
        console.warn("incomplete: some runs did not search all partitions")
        return .partial
    }

    private func measure(_ query: GrepQuery, _ client: GrepvineClient) async throws
        -> QueryMeasurements
    {
        var result = QueryMeasurements()
        let end = SystemClock.instant() + .seconds(invocation.values[.seconds])
        for run in 0..<Self.maxRuns where run < Self.minRuns || SystemClock.instant() < end {
            let start = CurrentProcess.monotonicNanoseconds
            (result.found, result.summary) = try await client.grep(query).totals()
            result.latency.record(CurrentProcess.monotonicNanoseconds - start)
            result.search.record(
                Int64(clamping: result.summary.nodeStats.map(\.stats.nanoseconds).max() ?? 0))
            if !result.summary.coversAllPartitions { result.isComplete = false }
        }
        return result
    }

    private static func micros(_ nanoseconds: Int64) -> String { (nanoseconds / 1000).grouped }
}
