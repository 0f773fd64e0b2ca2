import GrepvineDistCore
import GrepvineJSON

/// The output of `import --from`: progress, each key that was not copied, and the summary.
struct MigrationReport {
    private let console: Console
    private let isJSON: Bool
    private let isDryRun: Bool
    private var progress: TransferProgress
    private var (copied, bytes, gone, rejected) = (0, 0, 0, 0)
    /// The reasons why keys may be missing without having been named.
    private var problems: [String] = []
    private var libraries: [String] = []

    /// - Parameter total: The expected number of keys; nil if it is unknown.
    init(_ invocation: Invocation, total: Int?) {
        console = invocation.console
        (isJSON, isDryRun) = (invocation.values[.json], invocation.values[.migrationDryRun])
        progress = TransferProgress("keys", total: total, on: console)
    }

    mutating func add(problem: String) {
        guard !problems.contains(problem) else { return }
        problems.append(problem)
        progress.warn("incomplete: \(problem)")
    }

    mutating func add(_ survey: SourceSurvey) {
        for problem in survey.problems { add(problem: problem) }
        libraries = survey.libraries.sorted()
        for name in libraries {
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
            case .copied: (copied, bytes) = (copied + 1, bytes + key.size)
            case .gone: gone += 1
            case .rejected(let reason): reject(key, reason)
            case .failed(let failure): reject(key, CommandError(failure).message)
            }
        }
        progress.add(items: outcomes.count, bytes: bytes - progress.bytes)
        progress.show()
    }

    private mutating func reject(_ key: SourceKey, _ reason: String) {
        rejected += 1
        progress.warn(
            "not copied: \"\(key.name.printable)\" (\(key.type), database \(key.database)):"
                + " \(reason)")
    }

    /// Prints the summary and returns the exit code.
    func finish() -> ExitCode {
        progress.clear()
        let seconds = (progress.elapsedSeconds * 10).rounded() / 10
        let isComplete = problems.isEmpty && rejected == 0
        let summary =
            "\(isDryRun ? "would copy" : "copied") \(copied.grouped) keys"
            + " (\(ByteSizeFormat.approximate(bytes))), \(gone.grouped) expired or"
            + " deleted, \(rejected.grouped) not copied, in \(seconds) s"
            + "\(isComplete ? "" : "; the copy is incomplete")\n"
        let line = JSONWriter.line { json in
            json.member("complete", isComplete)
            json.member("dry_run", isDryRun)
            json.member("copied", copied)
            json.member("bytes", bytes)
            json.member("gone", gone)
            json.member("not_copied", rejected)
            json.member("problems", problems)
            json.member("function_libraries", libraries)
            json.member("seconds", seconds)
        }
        console.output.write(isJSON ? line : summary)
        return isComplete ? .success : .partial
    }
}
