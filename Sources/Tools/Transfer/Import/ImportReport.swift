import GrepvineDistCore
import GrepvineDocuments
import GrepvineJSON

/// The keys that one command has imported, from all of its inputs.
final class ImportedKeys {
    /// The number of keys up to which every repetition is counted.
    static let maxComparedKeys = 300_000

    var repeated = RepeatedKeyCounter(capacity: ImportedKeys.maxComparedKeys / 2)
}

/// The output of `import`: progress, rejected lines and the summary.
final class ImportReport {
    /// The number of rejected lines after which further ones are only counted.
    private static let maxNamedLines = 1000

    /// The counts of the lines that this process has handled.
    private(set) var own = JobCounts()
    let name: String
    /// Whether documents are numbered as the elements of an array, instead of by their lines.
    var numbersElements = false
    private let invocation: Invocation
    private let keys: ImportedKeys
    /// The number of documents with the key of an earlier one, and the line of the first.
    private var repeatedKeys = 0
    private var firstRepetition: Int?
    private var progress: TransferProgress
    private var namedLines = 0
    private var hasHinted = false
    /// The rejections since `takeErrors` was last called, one entry for each code.
    private var errors: [JobError] = []

    /// - Parameter size: The size of the input in bytes; 0 if it is unknown.
    init(name: String, size: Int, keys: ImportedKeys, _ invocation: Invocation) {
        self.name = name
        self.keys = keys
        self.invocation = invocation
        progress = TransferProgress("document", totalBytes: size, on: invocation.console)
    }

    func note(_ message: String) {
        progress.warn(message)
    }

    func showProgress(documents: Int, bytes: Int) {
        progress.update(items: documents, bytes: bytes)
        progress.show()
    }

    /// Counts the documents whose key an earlier one had.
    func add(keys documents: [(hash: Int, line: Int)]) {
        for (hash, line) in documents where keys.repeated.add(UInt64(truncatingIfNeeded: hash)) {
            repeatedKeys += 1
            firstRepetition = firstRepetition ?? line
        }
    }

    private var unit: String { numbersElements ? "element" : "line" }

    /// Counts the result of a batch and prints its rejected lines.
    ///
    /// - Parameter hints: Whether one hint replaces those lines while none has been a JSON object.
    func add(_ result: IngestResult, hints: Bool) {
        own.applied.add(reported: result.stored)
        own.rejected.add(reported: result.rejected)
        let isWrongFormat = hints && own.applied == 0 && result.isWrongFormat
        let hint = isWrongFormat ? "; " + IngestResult.formatHint("--format ") : ""
        for error in result.errors {
            let index = errors.firstIndex { $0.code == error.code }
            let count = (index.map { errors.remove(at: $0).count } ?? 0) + 1
            errors.append(
                JobError(
                    code: error.code, message: "line \(error.line): \(error.reason)", count: count))
            if isWrongFormat, hasHinted { continue }
            if isWrongFormat { hasHinted = true }
            let place = numbersElements ? " element \(error.line)" : "\(error.line)"
            printRejection("\(name):\(place): \(error.code): \(error.reason)\(hint)")
        }
        guard !isWrongFormat, result.rejected > result.errors.count, let last = result.errors.last
        else { return }
        let count = result.rejected - result.errors.count
        printRejection("\(name): \(count) more rejected in the batch with \(unit) \(last.line)")
    }

    func takeErrors() -> [JobError] {
        defer { errors = [] }
        return errors
    }

    /// Prints the summary and returns the exit code.
    ///
    /// - Parameter job: The job of a file, whose counts include other runs; nil for a stream.
    func finish(job: Job?, isComplete hasEnded: Bool, _ evictions: EvictionCheck) async -> ExitCode
    {
        let loss = await evictions.problem()
        if let loss { note(loss) }
        let isComplete = hasEnded && loss == nil
        let counts = job?.counts ?? own
        if let job, counts.rejected > own.rejected {
            let lines = (counts.rejected - own.rejected).counted("line")
            note(
                "other runs of this import rejected \(lines);"
                    + " the latest errors of job \(job.id) are:")
            for error in job.errors { note("\(error.worker): \(error.code): \(error.message)") }
        }
        let repeated = (keys.repeated.isExact ? "" : "at least ") + repeatedKeys.grouped
        if let firstRepetition {
            note(
                "\(name): \(repeated) of the documents repeated the key of an earlier one, first"
                    + " in \(unit) \(firstRepetition); each key keeps its last document")
        }
        progress.clear()
        let seconds = (progress.elapsedSeconds * 10).rounded() / 10
        let showsName = invocation.arguments.count > 1
        let json = JSONWriter.line { json in
            if showsName { json.member("file", name) }
            json.member("job", job?.id)
            json.member("complete", isComplete)
            json.member("stored", counts.applied)
            json.member("rejected", counts.rejected)
            json.member("repeated_keys", repeatedKeys)
            json.member("stored_by_this_run", own.applied)
            json.member("seconds", seconds)
        }
        let share = counts.applied == own.applied ? "" : " (\(own.applied.grouped) by this run)"
        let repetitions = repeatedKeys > 0 ? " \(repeated) with a repeated key," : ""
        let text: String =
            (showsName ? "\(name): " : "")
            + "imported \(counts.applied.counted("document", grouped: true))\(share),"
            + " \(counts.rejected.grouped) rejected,\(repetitions) in \(seconds) s"
            + "\(isComplete ? "" : "; the import is incomplete")\n"
        invocation.print(text, json: json)
        return isComplete && counts.rejected == 0 ? .success : .partial
    }

    private func printRejection(_ message: String) {
        namedLines += 1
        if namedLines <= Self.maxNamedLines { note(message) }
        if namedLines == Self.maxNamedLines + 1 { note("further rejected lines are only counted") }
    }
}
