import Grepvine
import GrepvineDistCore
import GrepvineReports
import GrepvineTransport

extension Command {
    package static let grep = Command(
        "grep", arguments: "[PATTERN]", arity: 0...100_000,
        summary: "Search the cluster's values for a pattern.",
        details: [
            "Flags and output follow ripgrep, with keys in place of paths; the default"
                + " order is by key. Exit codes: 0 match found, 1 no match, 2 error, 3 some"
                + " partitions or values could not be searched or a count is incomplete (see"
                + " standard error), 4 no node reachable.",
            "Patterns use RE2 syntax and match in linear time; backreferences and"
                + " look-around are not supported. The pattern is optional with --json-path, --and,"
                + " --not, --fields, --total and --count-by.",
            "Values are also searched after removing zlib, gzip, zstd, LZ4, base64 and JSON"
                + " escapes. MessagePack, pickle, PHP, Marshal and Java values are read as JSON."
                + " Of a"
                + " binary line, the text around each match is printed, with hexadecimal escapes.",
            "With --delete or --expire, counts the matching documents at QUORUM, asks, and"
                + " starts a job that changes them. A collection that holds many documents, such as"
                + " a list, loses only the elements that match. Interrupting the command does not"
                + " stop the job; see `grepvine jobs`.",
            "The exit code is then 0 if the job has completed, or has started with"
                + " --no-wait; 1 if nothing matches; and 2 after an error or an answer other than"
                + " yes. It is 3 if matches may remain: the count was incomplete, values were"
                + " unreadable, or the job was cancelled, has failed or left a key, which the"
                + " command names with the reason.",
            "With --follow, prints the existing matches and then the matches of each"
                + " document that is written, until Ctrl-C, --limit, --timeout or --once ends it."
                + " The exit code is 0 if a document matched and 1 if none did, also after Ctrl-C."
                + " It is 3 if matches may have been missed.",
        ],
        unsupportedFlags: UnsupportedGrepFlags.reasons
    ) { invocation in
        let request = try GrepCommandOptions(
            invocation.values, arguments: invocation.arguments, console: invocation.console)
        if let follow = try GrepFollow.run(of: invocation, request) {
            return try await invocation.cluster.use(follow.run)
        }
        if let change = try GrepChange(invocation, request) {
            return try await invocation.cluster.use(change.run)
        }
        let run = GrepRun(request: request, console: invocation.console)
        if invocation.values[.explain] { return try await invocation.cluster.use(run.explain) }
        return try await invocation.cluster.use(run.run)
    }
}

/// Runs one cluster grep and prints the hits as they arrive.
struct GrepRun {
    let request: GrepCommandOptions
    let console: Console

    func run(_ client: GrepvineClient) async throws -> ExitCode {
        var printer = GrepPrinter(request.style)
        var summary = GrepSummary()
        let start = CurrentProcess.monotonicNanoseconds
        var bytes: [UInt8] = []
        for try await event in client.grep(request.query, timeout: request.timeout) {
            switch event {
            case .hit(let hit):
                printer.print(hit, to: &bytes)
                writeOutput(&bytes)
                // The output is closed. Leaving the loop cancels the search on all nodes.
                if console.output.isClosed { return .success }
            case .summary(let last): summary = last
            }
        }
        let elapsed = Duration.nanoseconds(CurrentProcess.monotonicNanoseconds - start)
        if request.query.grouping == nil {
            printer.finish(summary, elapsed: elapsed, to: &bytes)
        } else {
            bytes = counts(in: summary, elapsed: elapsed)
        }
        writeOutput(&bytes)
        _ = console.output.flush()
        let hasMatches =
            printer.statistics.documents > 0 || summary.counts.contains { $0.count > 0 }
        let outcome = GrepOutcome(
            summary, hasMatches: hasMatches,
            query: request.isQuiet ? nil : request.query, isTerminal: console.errors.isTerminal)
        for message in outcome.messages { console.warn(message) }
        return outcome.code
    }

    /// Returns the output of `--total` or `--count-by`.
    private func counts(in summary: GrepSummary, elapsed: Duration) -> [UInt8] {
        if request.style.format == .json {
            var encoder = GrepJSONLinesEncoder(request.query.output)
            encoder.grouping = request.query.grouping
            var buffer = IOBuffer()
            encoder.startBatch(GrepBatch(stream: 0, hits: [], summary: summary), elapsed: elapsed)
            encoder.append(to: &buffer, upTo: .max)
            return buffer.bytes
        }
        return summary.counts.reduce(into: [UInt8]()) { bytes, group in
            bytes += "\(group.count)\(request.query.grouping == .total ? "" : " ")".utf8
            TerminalText.append(group.value[...], as: .field, to: &bytes)
            bytes.append(.lineFeed)
        }
    }

    /// Writes out `bytes`, flushing immediately only on a terminal.
    private func writeOutput(_ bytes: inout [UInt8]) {
        if !request.isQuiet {
            console.output.write(printed: bytes, isJSON: request.style.format == .json)
        }
        bytes.removeAll(keepingCapacity: true)
        if console.output.isTerminal { _ = console.output.flush() }
    }
}
