import GrepvineDistCore
import GrepvineJSON

/// The output of `import --from`: progress, each key that was not copied, and the summary.
struct MigrationReport {
    private struct Summary: Encodable {
        var complete = false
        let dryRun: Bool
        var copied = 0
        var bytes = 0
        var gone = 0
        var notCopied = 0
        /// The reasons why keys may be missing without having been named.
        var problems: [String] = []
        var functionLibraries: [String] = []
        var seconds = 0.0
    }

    private let invocation: Invocation
    private var progress: TransferProgress
    private var summary: Summary

    /// - Parameter total: The expected number of keys; nil if it is unknown.
    init(_ invocation: Invocation, total: Int?) {
        self.invocation = invocation
        summary = Summary(dryRun: invocation.values[.migrationDryRun])
        progress = TransferProgress("key", total: total, on: invocation.console)
    }

    mutating func add(problem: String) {
        guard !summary.problems.contains(problem) else { return }
        summary.problems.append(problem)
        progress.warn("incomplete: \(problem)")
    }

    mutating func add(_ survey: SourceSurvey) {
        for problem in survey.problems { add(problem: problem) }
        summary.functionLibraries = survey.libraries.sorted()
        for name in summary.functionLibraries {
            progress.warn(
                "function library \"\(name)\" is not copied: Grepvine has no Redis Functions")
        }
        if survey.hasUnknownLibraries {
            progress.warn("the source refused FUNCTION LIST; its functions, if any, are not copied")
        }
    }

    mutating func add(_ outcomes: [(key: SourceKey, outcome: MigrationWriter.Outcome)]) {
        for (key, outcome) in outcomes {
            switch outcome {
            case .copied:
                summary.copied += 1
                summary.bytes += key.size
            case .gone: summary.gone += 1
            case .rejected(let reason): reject(key, reason)
            case .failed(let failure): reject(key, CommandError(failure).message)
            }
        }
        progress.add(items: outcomes.count, bytes: summary.bytes - progress.bytes)
        progress.show()
    }

    private mutating func reject(_ key: SourceKey, _ reason: String) {
        summary.notCopied += 1
        progress.warn(
            "not copied: \"\(key.name.printable)\" (\(key.type), database \(key.database)):"
                + " \(reason)")
    }

    /// Prints the summary and returns the exit code.
    mutating func finish() -> ExitCode {
        progress.clear()
        summary.seconds = (progress.elapsedSeconds * 10).rounded() / 10
        summary.complete = summary.problems.isEmpty && summary.notCopied == 0
        let keys = summary.copied.counted("key", grouped: true)
        let text =
            "\(summary.dryRun ? "would copy" : "copied") \(keys)"
            + " (\(ByteSizeFormat.approximate(summary.bytes))), \(summary.gone.grouped) expired or"
            + " deleted, \(summary.notCopied.grouped) not copied, in \(summary.seconds) s"
            + "\(summary.complete ? "" : "; the copy is incomplete")\n"
        invocation.print(text, json: JSONWriter.line(encoding: summary))
        return summary.complete ? .success : .partial
    }
}
