public import GrepvineDistCore

/// Searching and listing.
extension GrepvineKeyspace {
    /// Searches the values of the keyspace in the whole cluster, and streams the hits in the query's
    /// order.
    ///
    /// Nothing is sent until iteration starts. Leaving the loop early stops the search on every
    /// node. Check the summary's `isComplete`: partitions and values that could not be searched are
    /// reported there.
    ///
    ///     for try await event in client.strings.grep(GrepQuery("error|warning")) {
    ///         switch event {
    ///         case .hit(let document): print(document.key, document.matchingLines)
    ///         case .summary(let summary): print(summary.isComplete)
    ///         @unknown default: break
    ///         }
    ///     }
    ///
    /// Invalidated values are left out, and a value with tags is searched without them.
    ///
    /// The search has the consistency level of the keyspace's reads. The keyspace's timeout
    /// limits the whole search; without one, the search goes on while it makes progress. With a
    /// session, it uses only replicas that have the newest 10,000 versions that the session has
    /// seen, and is incomplete if none catches up in time.
    ///
    /// - Parameter query: The pattern and options. Its `keyPrefix`, its globs and a pattern for the
    ///   target `keys` apply to IDs. Hits have complete keys; see ``id(of:)``.
    /// - Returns: A stream of hits followed by one summary. Iterating it throws errors such as
    ///   `badPattern`, `badCursor`, `unreachable` or `disconnected`.
    public func grep(_ query: GrepQuery) -> GrepStream {
        var stream = operations.grep(confined(query))
        stream.keyspace = GrepStream.Keyspace(operations: operations, hasTags: !rules.tags.isEmpty)
        return stream
    }

    /// Lists the IDs in the order of their bytes.
    ///
    /// The IDs are fetched in pages as iteration needs them, so the listing is not a snapshot. It
    /// has each ID at most once, and only those that the client's user may read. Unless the level is
    /// `one`, it reflects all writes that a quorum had acknowledged before it began. A key for which
    /// ``id(of:)`` returns nil is not listed, and neither is an invalidated value.
    ///
    ///     for try await id in users.ids() { print(id) }
    ///
    /// - Parameter prefix: The first bytes of the IDs. The default lists all.
    /// - Returns: The IDs. If a partition cannot be listed, iteration throws an error such as
    ///   `unavailable` or `timedOut` instead of omitting its keys.
    public func ids(prefix: some GrepvineBytesConvertible = "")
        -> some AsyncSequence<ID, any Error> & Sendable
    {
        IDStream(self, listing(prefix))
    }

    /// Returns the values that match a query, as ``grep(_:)`` finds them, with their IDs.
    ///
    /// The keys are found first, and their values are read as iteration needs them. A value that
    /// is replaced in between is returned although it may no longer match.
    ///
    /// - Parameter query: The search. Its `limit` is the largest number of values.
    /// - Returns: The values in the query's order. Iteration throws the error of a search or a
    ///   read, also if a partition cannot be searched. If values cannot be searched or decoded, it
    ///   throws `badValue` or `wrongType` after all the others.
    public func values(matching query: GrepQuery)
        -> some AsyncSequence<(id: ID, value: Value), any Error> & Sendable
    {
        ValueStream(self, confined(query))
    }

    /// Whether the key of a hit is that of one of the keyspace's values.
    func isID(_ key: GrepvineKey) -> Bool { HiddenName(hitKey: key) == nil && id(of: key) != nil }

    /// Whether the hits of a query have to be checked.
    func mayHaveTags(in query: GrepQuery, _ operations: KeyOperations) async throws -> Bool {
        rules.tags.isEmpty ? try await operations.mayFindTags(query) : true
    }

    /// Returns the ID of a match, and its value or the reason why that cannot be decoded; nil if
    /// the value has gone.
    func value(of match: SearchMatch, _ operations: KeyOperations) async throws
        -> (id: ID, value: Result<Value, GrepvineError>)?
    {
        let key = match.hit.key
        guard let id = id(of: key),
            let entry = try await operations.reassembled(
                match.entry, of: key, operations.consistency)
        else { return nil }
        return (id, Result { () throws(GrepvineError) in try codec.value(of: entry, at: key) })
    }

    func confined(_ query: GrepQuery) -> GrepQuery {
        var query = query
        query.keyPrefix = prefix + query.keyPrefix
        query.idOffset = prefix.count
        return query
    }

    func listing(_ prefix: some GrepvineBytesConvertible) -> GrepQuery {
        var query = GrepQuery.listingKeys(withPrefix: self.prefix + prefix.grepvineBytes)
        query.consistency = .quorum
        return query
    }
}

extension KeyOperations {
    /// Searches with the options of the keyspace. Without a level, the query keeps its own.
    func grep(_ query: GrepQuery) -> GrepStream {
        var query = query
        let configured = query.consistency == nil ? client.configuration.readConsistency : nil
        if let level = consistency ?? (Self.isFenced ? .quorum : configured) {
            query.consistency = GrepQuery.Consistency(reading: level)
        }
        var stream = client.grep(query, timeout: timeout)
        stream.session = session
        return stream
    }
}
