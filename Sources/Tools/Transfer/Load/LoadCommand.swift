import Grepvine
import GrepvineDistCore
import GrepvineDocuments

extension Command {
    package static let load = Command(
        "load", arguments: "PATH…", arity: 1...10_000,
        summary: "Store files in the cluster, descending into directories.",
        details: [
            "Each file is stored as a document whose key is its path as given. Symbolic"
                + " links inside directories are not followed.",
            "Exit code 2 means that a path does not exist, 3 that some files could not be"
                + " read or stored; they are listed on standard error. Loading stops early if"
                + " the cluster is full. The exit code is also 3 if the cluster evicts keys.",
        ]
    ) { try await LoadRun($0).run() }
}

/// One run of `load`: stores files concurrently, shows progress and prints a summary.
struct LoadRun {
    /// The result of storing one file.
    enum Outcome: Hashable, Sendable {
        case stored(bytes: Int)
        case rejected(RejectedPath)
        /// The replicas were out of memory or overloaded, even after several seconds of retries.
        case overloaded(RejectedPath)
        /// No node is reachable, so the remaining files would fail too.
        case aborted(CommandError)
    }

    private let walk: DocumentWalk
    private let invocation: Invocation
    private let naming: PathToKeyMapping
    private let level: GrepvineConsistency?
    private let maxValueSize: Int
    private let cluster: ClientFactory

    init(_ invocation: Invocation) {
        let values = invocation.values
        self.invocation = invocation
        naming = PathToKeyMapping(prefix: values[.addedPrefix], strip: values[.strip])
        level = values[.consistency]
        maxValueSize = values[.maxValueSize]
        walk = DocumentWalk(invocation.arguments.map(\.bytes), maxFileSize: maxValueSize)
        cluster = invocation.cluster.allowingValueSize(maxValueSize)
    }

    func run() async throws -> ExitCode { try await cluster.use { await run($0) } }

    private func run(_ client: GrepvineClient) async -> ExitCode {
        let console = invocation.console
        let evictions = await EvictionCheck(client, console)
        var progress = TransferProgress(
            "file", total: walk.files.count, totalBytes: walk.totalBytes, on: console)
        var report = LoadReport(walk)
        var files = walk.files.makeIterator()
        let window = UploadWindow(maxCount: invocation.values[.concurrency])
        await window.run { () -> (DocumentFile, Int)? in
            files.next().map { ($0, $0.size) }
        } upload: { file in
            await store(file, client)
        } completed: { _, outcome in
            if case .stored(let bytes) = outcome {
                progress.add(bytes: bytes)
            } else if report.abortError != nil {
                return false
            }
            report.add(outcome)
            progress.show()
            return report.abortError == nil
        }
        progress.clear()
        for line in report.lines { console.printMessage(line) }
        let seconds = progress.elapsedSeconds
        invocation.print(report.summary(seconds: seconds), json: report.json(seconds: seconds))
        return await evictions.finish(report.exitCode)
    }

    private func store(_ file: DocumentFile, _ client: GrepvineClient) async -> Outcome {
        func rejection(_ reason: String) -> RejectedPath {
            RejectedPath(path: file.path, reason: reason)
        }
        guard let key = naming.key(for: file.path) else {
            let limit = "the limit of \(GrepvineKey.maxLength) bytes"
            return .rejected(rejection("key would be empty or longer than \(limit)"))
        }
        let bytes: [UInt8]
        // The walk has found a file of this name, so `-` is not standard input here.
        let path = file.path == Array("-".utf8) ? "./-" : RawArgument(file.path)
        do { bytes = try InputFile(path).readAll(limit: maxValueSize) } catch {
            return .rejected(rejection(error.reason(about: path)))
        }
        var type = GrepvineContentType(path: file.path, content: bytes)
        do throws(SchemaViolation) {
            let plan = DocumentPlan(type: type, expiration: nil, rule: (ttl: nil, schema: nil))
            _ = try plan.check(bytes)
        } catch {
            // The extension is wrong, so the content decides.
            type = GrepvineContentType(path: [], content: bytes)
        }
        do throws(GrepvineError) {
            try await client.setWithRetries(key, bytes, type, at: level)
            return .stored(bytes: bytes.count)
        } catch {
            let commandError = CommandError(error)
            if commandError.code == .unreachable { return .aborted(cluster.commandError(error)) }
            let path = rejection(commandError.message)
            return error.code == .overloaded ? .overloaded(path) : .rejected(path)
        }
    }
}

extension GrepvineClient {
    /// Sets a value, retrying transient errors with exponential backoff. Retrying is safe because
    /// it writes the same bytes.
    func setWithRetries(
        _ key: GrepvineKey, _ bytes: [UInt8], _ type: GrepvineContentType,
        expiration: GrepvineExpiration = .never,
        at level: GrepvineConsistency?
    ) async throws(GrepvineError) {
        let keys = allKeys(writing: type).with(consistency: level)
        _ = try await RetryPolicy.run(attempts: 6, while: \.isRetryable) {
            try await keys.set(key, bytes, expiration: expiration)
        }
    }
}
