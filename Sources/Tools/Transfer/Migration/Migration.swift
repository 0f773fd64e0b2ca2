import Grepvine
import GrepvineDistCore
import GrepvineTransport

/// One run of `import --from`, which copies a Redis server or cluster (docs/design/jobs.md). It
/// reads one server at a time, and reads the next batch while it writes the current one.
struct Migration {
    private let invocation: Invocation
    private let options: MigrationOptions

    private var interruption: Interruption { options.interruption }

    init(_ invocation: Invocation) throws(CommandError) {
        self.invocation = invocation
        options = try MigrationOptions(invocation.values, invocation.console)
    }

    func run() async throws -> ExitCode {
        try await invocation.cluster.allowingValueSize(Record.maxValueSize).use { client in
            // This comes first, so that a wrong address or token fails before the source is read.
            let nodes = try await client.topology().members.map(\.address)
            interruption.install(on: invocation.console)
            let survey = try await survey()
            if !invocation.values[.migrationOverwrite] {
                for database in survey.databases where database < DatabaseKeyPrefix.count {
                    try await requireNoKeys(in: database, client)
                }
            }
            let writer = MigrationWriter(options: options, mode: await mode(client, nodes))
            let evictions = await EvictionCheck(client, invocation.console)
            var report = await copy(survey, with: writer)
            if !invocation.values[.migrationDryRun], let problem = await evictions.problem() {
                report.add(problem: problem)
            }
            return report.finish()
        }
    }

    /// Throws if a database of the cluster has a key that the copy could replace.
    private func requireNoKeys(in database: Int, _ client: GrepvineClient) async throws {
        let pattern = options.pattern ?? Array("*".utf8)
        let prefix = options.prefix(of: database)
        let start = prefix + RedisGlob.literalPrefix(of: pattern)
        do {
            try await client.requireNoKeys(in: .listingKeys(withPrefix: start)) { key in
                DatabaseKeyPrefix.name(of: key.bytes, in: database) != nil
                    && RedisGlob.matches(pattern[...], key.bytes.dropFirst(prefix.count))
            }
        } catch let failure as GrepvineError where failure.code == .permissionDenied {
            throw CommandError(
                "these credentials may not list the keys that the copy could replace in database"
                    + " \(database); nothing was written; narrow the copy with --match or --prefix,"
                    + " or use --overwrite")
        }
    }

    private func mode(_ client: GrepvineClient, _ nodes: [GrepvineAddress]) async
        -> MigrationWriter.Mode
    {
        let values = invocation.values
        guard values[.migrationDryRun] else {
            return .write(
                RestoreWriter(client: client, level: values[.consistency]),
                RetryPolicy(limit: values[.retryFor], isStopped: interruption.test))
        }
        for node in nodes {
            let setting = try? await client.settings(of: node).first { $0.name == "max.value_size" }
            if let limit = setting.flatMap({ ByteSizeFormat.parse($0.value) }) {
                return .check(maxValueSize: limit)
            }
        }
        let limit = Record.defaultMaxValueSize
        invocation.console.warn(
            "cannot read the cluster's --max-value-size; assuming the default of"
                + " \(ByteSizeFormat.text(limit))")
        return .check(maxValueSize: limit)
    }

    private func survey() async throws(CommandError) -> SourceSurvey {
        let result = await Self.blocking { () throws(SourceError) in try SourceSurvey(options) }
        switch result {
        case .success(let survey): return survey
        case .failure(let error):
            let code: ExitCode =
                switch error.kind {
                case .unreachable, .disconnected: .unreachable
                case .interrupted: .partial
                case .refused, .tooLarge: .failure
                }
            throw CommandError(
                "cannot read \(options.address): \(error.message); nothing was written", code)
        }
    }

    private func copy(_ survey: SourceSurvey, with writer: MigrationWriter) async -> MigrationReport
    {
        var report = MigrationReport(
            invocation, total: options.pattern == nil ? survey.keyCount : nil)
        report.add(survey)
        for (address, state) in survey.servers {
            let scanner = SourceScanner(address, state, options)
            guard await copy(scanner, at: address, with: writer, &report) else { return report }
        }
        switch await Self.blocking({ survey.changes() }) {
        case .success(let changes): for change in changes { report.add(problem: change) }
        case .failure(let error): report.add(problem: error.message)
        }
        return report
    }

    /// Copies the keys of one server. Returns false if the whole copy must stop.
    private func copy(
        _ scanner: SourceScanner, at address: GrepvineAddress, with writer: MigrationWriter,
        _ report: inout MigrationReport
    ) async -> Bool {
        var batch = [SourceKey]()
        var nextRead = SystemClock.instant()
        while true {
            let delay = nextRead - SystemClock.instant()
            async let following = Self.read(scanner, after: delay)
            let outcomes = await writer.write(batch)
            report.add(outcomes)
            let result = await following
            if let reason = stopReason(outcomes.lazy.map(\.outcome)) {
                report.add(problem: "\(reason); run the command again with --overwrite")
                return false
            }
            switch result {
            case .success(let keys?): batch = keys
            case .success(nil): return true
            case .failure(let error):
                report.add(problem: "\(address): \(error.message)")
                return true
            }
            if let rate = options.rate {
                // A delay is not followed by a burst above the rate.
                let earliest = SystemClock.instant() - .milliseconds(100)
                nextRead = max(nextRead, earliest) + .seconds(batch.count) / rate
            }
        }
    }

    private func stopReason(_ outcomes: some Sequence<MigrationWriter.Outcome>) -> String? {
        if interruption.test() { return "interrupted" }
        for case .failed(let failure) in outcomes {
            return "the cluster does not accept writes: \(failure.cause)"
        }
        return nil
    }

    private static func read(_ scanner: SourceScanner, after delay: Duration) async
        -> Result<[SourceKey]?, SourceError>
    {
        if delay > .zero { try? await Task.sleep(for: delay) }
        return await blocking { () throws(SourceError) in try scanner.next() }
    }

    /// Runs `body` on a thread of its own, so that it cannot delay the writes in flight.
    private static func blocking<Value: Sendable>(
        _ body: @escaping @Sendable () throws(SourceError) -> Value
    ) async -> Result<Value, SourceError> {
        await withCheckedContinuation { continuation in
            let isStarted = WorkerThread.detach("source") {
                continuation.resume(returning: Result(catching: body))
            }
            guard !isStarted else { return }
            continuation.resume(returning: .failure(SourceError(.refused, "cannot start a thread")))
        }
    }
}
