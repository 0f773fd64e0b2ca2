import GrepvineClient
import GrepvineDistCore

/// Lists the cluster's keys in order, one page at a time. It greps for documents without a line
/// that fails to match the empty pattern, which selects every key, including those with empty or
/// binary values.
struct KeyPages {
    private static let size = 50_000

    private var query: GrepQuery
    private(set) var isOver = false
    /// The partitions that some page could not search, and the reasons.
    private(set) var gaps = GrepSummary()

    init(_ values: Values) throws(Stop) {
        query = GrepQuery("")
        query.options.inverted = true
        query.output = .keysWithoutMatch
        query.keyPrefix = values.word("prefix")?.bytes ?? []
        query.filter.globs = values.texts("glob")
        query.limit = Self.size
        try GrepRequest.check(query.filter)
    }

    /// Fetches the next page. It is empty at the end, or if all of its keys have been deleted
    /// meanwhile.
    mutating func next(_ client: Client) async throws(Failure) -> [Key] {
        var keys: [Key] = []
        isOver = true
        for try await event in client.grep(query) {
            switch event {
            case .hit(let hit): keys.append(hit.key)
            case .summary(let summary):
                gaps.missing = Set(gaps.missing + summary.missing).sorted()
                gaps.reasons.formUnion(summary.reasons)
                query.cursor = summary.cursor
                isOver = !summary.limitReached || summary.cursor == nil
            }
        }
        return keys
    }

    /// Returns the exit code, with warnings if the listing is incomplete.
    func verdict(found: Bool) -> GrepVerdict {
        GrepVerdict(gaps, foundSomething: found, query: nil)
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
        var pages = try KeyPages(invocation.values)
        let output = invocation.console.output
        let counts = invocation.values.toggle("count")
        let end: UInt8 = invocation.values.toggle("null") ? 0 : .lineFeed
        var count = 0
        let verdict = try await invocation.cluster.use { client in
            while !pages.isOver, !output.isClosed {
                let keys = try await pages.next(client)
                count += keys.count
                if !counts { for key in keys { output.write(bytes: key.bytes + [end]) } }
            }
            return pages.verdict(found: count > 0)
        }
        if counts { output.write("\(count)\n") }
        for message in verdict.messages { invocation.console.say("grepvine: \(message)") }
        return verdict.code
    }
}
