import GrepvineClient
import GrepvineDistCore

extension Command {
    static let load = Command(
        "load", arguments: "PATH…", arity: 1...10_000,
        summary: "Store files in the cluster, descending into directories.",
        details: [
            "Each file is stored as a document whose key is its path as given. Symbolic"
                + " links inside directories are not followed.",
            "Exit code 2 means that a path does not exist, 3 that some files could not be"
                + " read or stored; they are listed on standard error. Loading stops early if"
                + " the cluster is full.",
        ]
    ) { invocation in
        let values = invocation.values
        let walk = DocumentWalk(
            invocation.arguments.map(\.bytes), largest: values.byteCount("max-value-size"))
        return try await invocation.cluster.carrying(values.byteCount("max-value-size")).use {
            await LoadRun(invocation, walk).run($0)
        }
    }
}

/// One run of `load`: stores files concurrently, shows progress and prints a summary.
struct LoadRun {
    /// The result of storing one file.
    enum Outcome: Hashable, Sendable {
        case stored(bytes: Int)
        case refused(LeftPath)
        /// The replicas were out of memory or overloaded, even after several seconds of retries.
        case noRoom(LeftPath)
        /// No node is reachable, so the remaining files would fail too.
        case ended(Stop)
    }

    private let walk: DocumentWalk
    private let console: Console
    private let naming: DocumentNaming
    private let mostDocuments: Int
    private let level: Consistency?
    private let largest: Int
    private let isJSON: Bool
    private let cluster: ClusterAccess

    init(_ invocation: Invocation, _ walk: DocumentWalk) {
        let values = invocation.values
        self.walk = walk
        console = invocation.console
        naming = DocumentNaming(
            prefix: values.word("prefix") ?? "", strip: values.word("strip") ?? "")
        mostDocuments = values.integer("concurrency")
        level = values.consistency("consistency")
        largest = values.byteCount("max-value-size")
        isJSON = values.toggle("json")
        cluster = invocation.cluster
    }

    func run(_ client: Client) async -> ExitCode {
        let start = ProcessFacts.monotonicNanoseconds
        var progress = LoadProgress(
            "files", total: walk.files.count, totalBytes: walk.totalBytes,
            isTerminal: console.errors.isTerminal, start: start)
        var report = LoadReport(walk)
        await withTaskGroup(of: (DocumentFile, Outcome).self) { group in
            var window = LoadWindow(walk.files, most: mostDocuments)
            while report.end == nil {
                while let file = window.next() {
                    group.addTask { (file, await store(file, client)) }
                }
                guard let (file, outcome) = await group.next() else { break }
                window.arrived(file)
                report.add(outcome)
                if case .stored(let bytes) = outcome { progress.add(bytes: bytes) }
                console.show(&progress)
            }
            group.cancelAll()
            for await (_, outcome) in group {
                if case .stored(let bytes) = outcome {
                    report.add(outcome)
                    progress.add(bytes: bytes)
                }
            }
        }
        console.errors.write(progress.erasure)
        for line in report.lines { console.say(line) }
        let seconds = Double(ProcessFacts.monotonicNanoseconds - start) / 1e9
        console.output.write(
            isJSON ? report.json(seconds: seconds) : report.summary(seconds: seconds))
        return report.code
    }

    private func store(_ file: DocumentFile, _ client: Client) async -> Outcome {
        func rejection(_ reason: String) -> LeftPath { LeftPath(path: file.path, reason: reason) }
        guard let key = naming.key(for: file.path) else {
            return .refused(rejection("key would be empty or longer than the limit of \(Key.longest) bytes"))
        }
        switch FileBytes.read(file.path, limit: largest) {
        case .failure(let refusal): return .refused(rejection(refusal.reason))
        case .success(let bytes):
            do throws(Failure) {
                try await client.setPatiently(
                    key, bytes, ContentType(path: file.path, content: bytes), at: level)
                return .stored(bytes: bytes.count)
            } catch {
                let stop = Stop(error)
                if stop.code == .unreachable { return .ended(cluster.explained(error)) }
                return error.code == .overloaded
                    ? .noRoom(rejection(stop.message)) : .refused(rejection(stop.message))
            }
        }
    }
}

extension Client {
    private static let attempts = 6

    /// Sets a value, retrying transient errors with exponential backoff. Retrying is safe because
    /// it writes the same bytes.
    func setPatiently(
        _ key: Key, _ bytes: [UInt8], _ type: ContentType, expiration: Expiration = .never,
        at level: Consistency?
    ) async throws(Failure) {
        for attempt in 1... {
            do throws(Failure) {
                try await set(
                    key, bytes, contentType: type, expiration: expiration, consistency: level)
                return
            } catch {
                guard error.isRetryable, attempt < Self.attempts, !Task.isCancelled else {
                    throw error
                }
            }
            try? await Task.sleep(for: .milliseconds(50 << attempt))
        }
    }
}

extension Console {
    /// Writes a progress line to standard error if one is due.
    func show(_ progress: inout LoadProgress) {
        guard let line = progress.display(at: ProcessFacts.monotonicNanoseconds) else { return }
        errors.write(line)
        _ = errors.flush()
    }
}
