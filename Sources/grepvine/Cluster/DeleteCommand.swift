import GrepvineClient
import GrepvineDistCore

extension Command {
    static let del = Command(
        "del", arguments: "KEY…", arity: 0...10_000,
        summary: "Delete keys and print how many existed.",
        details: [
            "With --prefix or --glob, deletes all matching keys; this requires --yes."
                + " Exit code 1 means that no key existed, 3 that some keys could not be"
                + " deleted."
        ]
    ) { invocation in
        let values = invocation.values
        var deletion = KeyDeletion(
            invocation.cluster, level: values.consistency("consistency"),
            version: try values.version("retrying"))
        let choosesByName = values.word("prefix") != nil || !values.words("glob").isEmpty
        guard choosesByName != !invocation.arguments.isEmpty else {
            throw Stop(
                choosesByName
                    ? "keys cannot be combined with --prefix or --glob"
                    : "no key given; usage: grepvine del [FLAGS] KEY…")
        }
        guard values.word("prefix")?.isEmpty != true else {
            throw Stop("--prefix must not be empty; use --glob '*' to delete all keys")
        }
        guard deletion.version == nil || invocation.arguments.count == 1 else {
            throw Stop("--retrying requires exactly one key")
        }
        guard choosesByName else {
            let keys = invocation.arguments.map { Key($0.bytes) }
            try await invocation.cluster.use { await deletion.run(keys, $0) }
            return try deletion.report(to: invocation.console)
        }
        var pages = try KeyPages(values)
        guard values.toggle("yes") else {
            return try await invocation.countOnly(&pages)
        }
        try await invocation.cluster.use { client in
            while !pages.isOver, deletion.end == nil {
                await deletion.run(try await pages.next(client), client)
            }
        }
        let verdict = pages.verdict(found: true)
        for message in verdict.messages { invocation.console.say("grepvine: \(message)") }
        let code = try deletion.report(to: invocation.console)
        return verdict.code == .partial ? .partial : code
    }
}

extension Invocation {
    /// Reports how many keys would be deleted, without deleting them.
    fileprivate func countOnly(_ pages: inout KeyPages) async throws -> ExitCode {
        var pages = pages
        let count = try await cluster.use { client in
            var count = 0
            while !pages.isOver { count += try await pages.next(client).count }
            return count
        }
        guard count > 0 else {
            console.output.write("0\n")
            return .negative
        }
        let keys = count == 1 ? "key" : "keys"
        throw Stop(
            "\(BenchReport.grouped(count)) \(keys) would be deleted; nothing was deleted;"
                + " use --yes to confirm"
        )
    }
}

/// Deletes keys concurrently and collects the failures.
struct KeyDeletion {
    private let cluster: ClusterAccess
    let level: Consistency?
    /// The version of an earlier attempt that is being retried (`--retrying`).
    let version: Version?
    private(set) var deleted = 0
    private(set) var failures: [(key: Key, error: Stop)] = []
    /// Set once no node is reachable; no further deletes are started.
    private(set) var end: Stop?

    private static let window = 64
    private static let named = 20

    init(_ cluster: ClusterAccess, level: Consistency?, version: Version?) {
        self.cluster = cluster
        self.level = level
        self.version = version
    }

    mutating func run(_ keys: [Key], _ client: Client) async {
        let (level, version) = (level, version)
        // A key that is given twice is deleted once.
        var waiting = Set(keys).sorted()[...]
        await withTaskGroup(of: (Key, Result<Bool, Failure>).self) { group in
            var open = 0
            while true {
                while open < Self.window, end == nil, let key = waiting.popFirst() {
                    open += 1
                    group.addTask {
                        do throws(Failure) {
                            let receipt = try await client.delete(
                                key, consistency: level, retrying: version)
                            return (key, .success(receipt.existed))
                        } catch {
                            return (key, .failure(error))
                        }
                    }
                }
                guard let (key, result) = await group.next() else { return }
                open -= 1
                note(key, result)
            }
        }
    }

    private mutating func note(_ key: Key, _ result: Result<Bool, Failure>) {
        switch result {
        case .success(let existed): deleted += existed ? 1 : 0
        case .failure(let failure):
            let stop = end ?? cluster.explained(failure)
            failures.append((key, stop))
            if stop.code == .unreachable { end = stop }
        }
    }

    /// Prints the number of deleted keys and any failures, and returns the exit code.
    func report(to console: Console) throws(Stop) -> ExitCode {
        if deleted == 0, let (_, stop) = failures.first, failures.count == 1 { throw stop }
        console.output.write("\(deleted)\n")
        guard !failures.isEmpty else { return deleted > 0 ? .success : .negative }
        for (key, stop) in failures.prefix(Self.named) {
            console.say("grepvine: \(key): \(stop.message)")
        }
        if failures.count > Self.named {
            console.say("grepvine: \(failures.count - Self.named) more keys were not deleted")
        }
        return end == nil ? .partial : .unreachable
    }
}
