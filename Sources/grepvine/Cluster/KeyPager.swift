import GrepvineClient
import GrepvineDistCore

/// Lists the cluster's keys in order, one page at a time.
struct KeyPager {
    private static let pageSize = 50_000

    private var query: GrepQuery
    private(set) var isFinished = false
    /// The partitions that could not be searched for at least one page of keys, and the reasons.
    private(set) var gaps = GrepSummary()

    /// - Parameter fromAllOwners: Whether to include keys that only some owners have received.
    init(
        _ values: ResolvedSettings, fromAllOwners: Bool = false,
        consistency: GrepQuery.Consistency = .one
    ) throws(CommandError) {
        query = .listingKeys(withPrefix: values.rawValue("prefix")?.bytes ?? [])
        query.consistency = consistency
        query.options.searchesAllOwners = fromAllOwners
        query.filter.globs = values.texts("glob")
        query.limit = Self.pageSize
        try GrepCommandOptions.check(query.filter)
    }

    /// Fetches the next page. It is empty at the end, or if all of its keys have been deleted
    /// meanwhile.
    mutating func next(_ client: Client) async throws(Failure) -> [Key] {
        try await Failure.catching { try await fetch(client) }
    }

    private mutating func fetch(_ client: Client) async throws -> [Key] {
        var keys: [Key] = []
        isFinished = true
        for try await event in client.grep(query) {
            switch event {
            case .hit(let hit): keys.append(hit.key)
            case .summary(let summary):
                gaps.missing = Set(gaps.missing + summary.missing).sorted()
                gaps.reasons.formUnion(summary.reasons)
                query.cursor = summary.cursor
                isFinished = !summary.limitReached || summary.cursor == nil
            }
        }
        return keys
    }

    /// Returns the exit code, with warnings if the listing is incomplete.
    func outcome(found: Bool) -> GrepOutcome {
        GrepOutcome(gaps, hasMatches: found, query: nil)
    }
}

extension Command {
    static let keys = Command(
        "keys", summary: "List keys in sorted order.",
        details: [
            "Lists all keys, or those that match --prefix and --glob. Exit code 1 means"
                + " that no key matched, 3 that some partitions could not be searched."
        ]
    ) { invocation in
        var pages = try KeyPager(invocation.values, consistency: invocation.values.grepConsistency)
        let output = invocation.console.output
        let counts = invocation.values.toggle("count")
        let end: UInt8 = invocation.values.toggle("null") ? 0 : .lineFeed
        var count = 0
        let outcome = try await invocation.cluster.use { client in
            while !pages.isFinished, !output.isClosed {
                let keys = try await pages.next(client)
                count += keys.count
                if !counts { for key in keys { output.write(bytes: key.bytes + [end]) } }
            }
            return pages.outcome(found: count > 0)
        }
        if counts { output.write("\(count)\n") }
        for message in outcome.messages { invocation.console.printMessage("grepvine: \(message)") }
        return outcome.code
    }
}
