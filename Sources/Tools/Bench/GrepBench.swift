import GrepvineClient
import GrepvineDistCore

/// Benchmarks grep through the Swift client, one query at a time. Each pattern is measured twice:
/// counting all matching lines, and fetching the first 100 lines in key order.
struct GrepBench {
    private let access: ClientFactory
    private let console: Console
    private let patterns: [String]
    private let maxDuration: Duration
    private let level: Consistency?

    /// Bounds on the number of runs per query.
    private static let maxRuns = 200
    private static let minRuns = 5

    init(_ invocation: Invocation) {
        access = invocation.cluster
        console = invocation.console
        patterns = invocation.values[.benchPatterns]
        level = invocation.values[.consistency]
        maxDuration = .seconds(invocation.values[.seconds])
    }

    /// The measurements from all runs of one query.
    private struct QueryMeasurements {
        var lines = 0
        var documents = 0
        var latency = LatencyHistogram(.fine)
        /// The time that the slowest node spent searching, without coordination and transfer.
        var search = LatencyHistogram(.fine)
        var summary = GrepSummary()
        /// Whether every run searched all partitions.
        var isComplete = true
    }

    func run() async throws -> ExitCode {
        guard let level = GrepQuery.Consistency((level ?? .one).rawValue) else {
            throw CommandError("--consistency must be ONE or QUORUM with --grep")
        }
        var rows = [
            [
                "pattern", "lines", "documents", "bytes read", "all p50 µs", "p99 µs",
                "search p50 µs", "first 100 p50 µs",
            ]
        ]
        var isComplete = true
        for pattern in patterns {
            let (all, first) = try await access.use { client in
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
                pattern, BenchReport.grouped(all.lines), BenchReport.grouped(all.documents),
                BenchReport.grouped(Int(clamping: all.summary.bytesSearched)),
                Self.micros(all.latency.quantile(0.5)), Self.micros(all.latency.quantile(0.99)),
                Self.micros(all.search.quantile(0.5)),
                Self.micros(first.latency.quantile(0.5)),
            ])
        }
        console.output.write(TextTable.text(rows, leftAligned: 1))
        if isComplete { return .success }
        console.printMessage("grepvine: incomplete: some runs did not search all partitions")
        return .partial
    }

    private func measure(_ query: GrepQuery, _ client: Client) async throws -> QueryMeasurements {
        var result = QueryMeasurements()
        let end = CurrentProcess.monotonicNanoseconds + maxDuration.wholeNanoseconds
        var runs = 0
        while runs < Self.minRuns
            || runs < Self.maxRuns && CurrentProcess.monotonicNanoseconds < end
        {
            (result.lines, result.documents) = (0, 0)
            let start = CurrentProcess.monotonicNanoseconds
            for try await event in client.grep(query) {
                switch event {
                case .hit(let hit):
                    result.documents += 1
                    result.lines.add(reported: hit.matchingLines)
                case .summary(let summary): result.summary = summary
                }
            }
            result.latency.record(CurrentProcess.monotonicNanoseconds - start)
            result.search.record(
                Int64(clamping: result.summary.nodeStats.map(\.stats.nanoseconds).max() ?? 0))
            if !result.summary.coversAllPartitions { result.isComplete = false }
            runs += 1
        }
        return result
    }

    private static func micros(_ nanoseconds: Int64) -> String {
        BenchReport.grouped(Int(nanoseconds / 1000))
    }
}
