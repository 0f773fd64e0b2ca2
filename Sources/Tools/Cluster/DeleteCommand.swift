import Grepvine
import GrepvineDistCore
import GrepvineSearch

extension Command {
    package static let del = Command(
        "del", arguments: "KEY…", arity: 0...10_000,
        summary: "Delete keys and print how many existed.",
        details: [
            "With --prefix or --glob, deletes all matching keys; this requires --yes."
                + " Exit code 1 means that no key existed, 3 that some keys could not be"
                + " deleted."
        ]
    ) { invocation in
        let values = invocation.values
        var deletion = BulkKeyDeleter(
            cluster: invocation.cluster, level: values[.consistency],
            version: try values.version(.retrying))
        let selectsByPattern = values[.keyPrefix] != nil || !values[.glob].isEmpty
        guard selectsByPattern != !invocation.arguments.isEmpty else {
            throw CommandError(
                selectsByPattern
                    ? "keys cannot be combined with --prefix or --glob"
                    : "no key given; usage: grepvine del [FLAGS] KEY…")
        }
        try require(
            values[.keyPrefix]?.isEmpty != true,
            "--prefix must not be empty; use --glob '*' to delete all keys of a database")
        try require(
            !values[.glob].contains("!"),
            "the glob ! is empty and protects no key; nothing was deleted")
        try require(
            deletion.version == nil || invocation.arguments.count == 1,
            "--retrying requires exactly one key")
        guard selectsByPattern else {
            let prefix = DatabaseKeyPrefix.prefix(values[.database] ?? 0)
            let keys = invocation.arguments.map { GrepvineKey(prefix + $0.bytes) }
            try await invocation.cluster.use { await deletion.run(keys, $0) }
            return try deletion.report(to: invocation.console)
        }
        var selection = GrepQuery.listingKeys()
        try selection.selectKeys(values)
        if let problem = selection.databaseProblem {
            throw CommandError("\(problem); nothing was deleted")
        }
        var pages = try KeyPager(deleting: values)
        guard values[.confirmDelete] else { return try await invocation.dryRun() }
        try await invocation.cluster.use { try await deletion.run(&pages, $0) }
        let outcome = pages.outcome(found: true)
        for message in outcome.messages { invocation.console.warn(message) }
        let code = try deletion.report(to: invocation.console)
        return outcome.code == .partial ? .partial : code
    }
}

extension Invocation {
    /// Reports which keys would be deleted, without deleting them.
    fileprivate func dryRun() async throws -> ExitCode {
        let preview = try await cluster.use { client in
            try await ChangePreview(selection: values, client)
        }
        let count = preview.count
        guard count > 0 else {
            console.output.write("0\n")
            return .negative
        }
        console.printMessage("\(preview.summary):\n\(preview.keyLines.dropLast())")
        let keys = count.counted("key", grouped: true)
        throw CommandError("\(keys) would be deleted; nothing was deleted; use --yes to confirm")
    }
}

/// Deletes keys concurrently and collects the failures.
struct BulkKeyDeleter {
    let cluster: ClientFactory
    let level: GrepvineConsistency?
    /// The write version to reuse when retrying an earlier delete (`--retrying`); nil for a new
    /// delete.
    let version: GrepvineVersion?
    private(set) var deleted = 0
    private(set) var failures: [(key: GrepvineKey, error: CommandError)] = []
    /// Set once no node is reachable; no further deletes are started.
    private(set) var abortError: CommandError?

    /// The number of keys that share one timeout.
    private static let batchSize = 256
    private static let maxListedFailures = 20

    mutating func run(_ pages: inout KeyPager, _ client: GrepvineClient) async throws {
        while !pages.isFinished, abortError == nil {
            do {
                await run(try await pages.next(KeyOperations(client)), client)
            } catch {
                guard deleted > 0 || !failures.isEmpty else { throw error }
                let failure = GrepvineError(callError: error)
                let keys = deleted.counted("key was", "keys were")
                let cause = "\(keys) deleted, then listing failed: \(failure.cause)"
                throw GrepvineError(failure.code, cause: cause, outcome: .partial)
            }
        }
    }

    mutating func run(_ keys: [GrepvineKey], _ client: GrepvineClient) async {
        // A key that is given twice is deleted once.
        var waiting = Set(keys).sorted()[...]
        while !waiting.isEmpty, abortError == nil {
            let batch = waiting.prefix(Self.batchSize)
            waiting.removeFirst(batch.count)
            do {
                try await delete(batch, client)
            } catch {
                for key in batch { record(GrepvineError(callError: error), for: key) }
            }
        }
    }

    private mutating func delete(_ keys: ArraySlice<GrepvineKey>, _ client: GrepvineClient)
        async throws
    {
        let outcomes = try await KeyOperations(client, consistency: level)
            .delete(Array(keys), reportsExistence: true, retrying: version)
        for (key, outcome) in outcomes.sorted(by: { $0.key < $1.key }) {
            switch outcome {
            case .success(let receipt): if receipt.existed { deleted += 1 }
            case .failure(let error): record(error, for: key)
            }
        }
    }

    private mutating func record(_ failure: GrepvineError, for key: GrepvineKey) {
        let commandError = abortError ?? cluster.commandError(failure)
        failures.append((key, commandError))
        if commandError.code == .unreachable { abortError = commandError }
    }

    /// Prints the number of deleted keys and any failures, and returns the exit code.
    func report(to console: Console) throws(CommandError) -> ExitCode {
        if deleted == 0, let (_, commandError) = failures.first, failures.count == 1 {
            throw commandError
        }
        console.output.write("\(deleted)\n")
        guard !failures.isEmpty else { return deleted > 0 ? .success : .negative }
        for (key, commandError) in failures.prefix(Self.maxListedFailures) {
            console.warn("\(key): \(commandError.message)")
        }
        if failures.count > Self.maxListedFailures {
            console.warn("\((failures.count - Self.maxListedFailures).counted("more key")) failed")
        }
        return abortError == nil ? .partial : .unreachable
    }
}
