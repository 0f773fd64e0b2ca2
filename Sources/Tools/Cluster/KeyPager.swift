package import Grepvine
package import GrepvineDistCore

extension GrepQuery {
    /// Limits the query to the keys that `--db`, `--prefix` and `--glob` select.
    package mutating func selectKeys(_ values: ResolvedSettings) throws(CommandError) {
        database = values[.database]
        let prefix: [UInt8] = values[.keyPrefix]?.bytes ?? []
        keyPrefix = try GrepvineKey.checkedPrefix(DatabaseKeyPrefix.prefix(database ?? 0) + prefix)
        filter.globs = values[.glob]
        try require(
            filter.globs.count <= GrepFilter.maxGlobs,
            "--glob is given \(filter.globs.count) times, the limit is 64")
        let limit = GrepFilter.maxTextLength
        if let glob = filter.globs.first(where: { $0.utf8.count > limit }) {
            throw CommandError("--glob is \(glob.utf8.count) bytes, the limit is \(limit)")
        }
    }
}

extension GrepvineKey {
    /// Returns `prefix`, or throws if it is longer than any key.
    static func checkedPrefix(_ prefix: [UInt8]) throws(CommandError) -> [UInt8] {
        try require(
            prefix.count <= GrepvineKey.maxLength,
            "the prefix is \(prefix.count) bytes, the limit is \(GrepvineKey.maxLength)")
        return prefix
    }
}

extension KeyPager {
    /// - Parameter fromAllOwners: Whether to include keys that only some owners have received.
    init(
        _ values: ResolvedSettings, fromAllOwners: Bool = false,
        consistency: GrepQuery.Consistency? = nil, contentType: GrepvineContentType? = nil
    ) throws(CommandError) {
        var query = GrepQuery.listingKeys()
        query.consistency = consistency
        query.filter.contentType = contentType
        query.options.searchesAllOwners = fromAllOwners
        try query.selectKeys(values)
        self.init(query)
    }

    /// Lists the keys that `del` selects: those of any owner, and all that a quorum has acknowledged
    /// unless the deletes themselves need no majority.
    init(deleting values: ResolvedSettings, contentType: GrepvineContentType? = nil)
        throws(CommandError)
    {
        let level = values[.consistency]
        try self.init(
            values, fromAllOwners: true,
            consistency: level == .one || level == .localQuorum ? .one : .quorum,
            contentType: contentType)
    }

    /// Returns the exit code, with warnings if the listing is incomplete.
    package func outcome(found: Bool) -> GrepOutcome {
        GrepOutcome(gaps, hasMatches: found, query: nil)
    }
}

extension Command {
    package static let keys = Command(
        "keys", summary: "List keys in sorted order.",
        details: [
            "Lists all keys, or those that match --prefix and --glob. Exit code 1 means"
                + " that no key matched, 3 that some partitions could not be searched."
        ]
    ) { invocation in
        if invocation.values[.long] || invocation.values[.json] {
            return try await invocation.listKeyDetails()
        }
        var pages = try KeyPager(
            invocation.values, consistency: invocation.values[.keysConsistency])
        let output = invocation.console.output
        let counts = invocation.values[.countKeys]
        let end: UInt8 = invocation.values[.nullKeys] ? 0 : .lineFeed
        var count = 0
        let outcome = try await invocation.cluster.use { client in
            while !pages.isFinished, !output.isClosed {
                let keys = try await pages.next(KeyOperations(client))
                count += keys.count
                for key in keys where !counts {
                    var name = output.isTerminal ? [] : key.bytes
                    if output.isTerminal {
                        TerminalText.append(key.bytes[...], as: .line, to: &name)
                    }
                    output.write(formatted: name + [end])
                }
            }
            return pages.outcome(found: count > 0)
        }
        if counts { output.write("\(count)\n") }
        for message in outcome.messages { invocation.console.warn(message) }
        return outcome.code
    }
}
