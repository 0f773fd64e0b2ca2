public import GrepvineDistCore

extension GrepvineClient {
    /// Streams the changes to the keys that begin with a prefix.
    ///
    /// Nothing is sent until iteration starts. With `.now`, every write that begins after the first
    /// checkpoint is in the feed.
    ///
    ///     for try await event in client.changes(prefix: "users:") {
    ///         if case .update(let change) = event { print(change.kind, change.key) }
    ///     }
    ///
    /// - Parameters:
    ///   - prefix: The first bytes of the keys. The default selects all keys that the client's user
    ///     may read.
    ///   - start: The point at which the feed begins.
    ///   - includesValues: Whether each change of the kind `set` has the new value.
    ///   - includesExpiries: Whether the expiry of a value is delivered as a change.
    ///   - retryFor: How long a feed that has lost its node tries to continue before it throws.
    /// - Returns: An endless sequence of events. Iterating it throws a `GrepvineFailure`, such as
    ///   `badCursor`, `permissionDenied`, `unauthenticated` or `unreachable`, or
    ///   `CancellationError`.
    public func changes(
        prefix: some GrepvineKeyConvertible = "", from start: GrepvineFeedStart = .now,
        includesValues: Bool = false, includesExpiries: Bool = false,
        retryFor: Duration = .seconds(60)
    ) -> GrepvineFeed<GrepvineChange> {
        var query = ChangeQuery()
        (query.prefix, query.start) = (prefix.grepvineKey.bytes, start)
        (query.includesValues, query.includesExpiries) = (includesValues, includesExpiries)
        return GrepvineFeed(client: self, query: query, retryFor: retryFor) {
            if case .change(let change) = $0 { change } else { nil }
        }
    }

    /// Streams the existing matches of a grep, and then each new version of a document that
    /// matches.
    ///
    /// Each hit has all matching lines of its version. A document that is deleted or stops matching
    /// causes no event.
    ///
    /// - Parameters:
    ///   - query: The pattern and search options. The existing matches are searched at QUORUM. The
    ///     query must have no `limit`, `cursor`, `maxBytes`, `maxReplyBytes` or `atLeast`.
    ///   - start: The point at which the feed begins. With `.now`, existing matches are skipped.
    ///   - retryFor: How long a feed that has lost its node tries to continue before it throws.
    /// - Returns: An endless sequence of events. Iterating it throws `badPattern`, `badRequest`, or
    ///   any error of `changes(prefix:from:includesValues:includesExpiries:retryFor:)`.
    public func follow(
        _ query: GrepQuery, from start: GrepvineFeedStart = .existing,
        retryFor: Duration = .seconds(60)
    ) -> GrepvineFeed<GrepHit> {
        var followed = ChangeQuery()
        (followed.grep, followed.start) = (query, start)
        return GrepvineFeed(client: self, query: followed, retryFor: retryFor) {
            if case .hit(let hit) = $0 { hit.decoded() } else { nil }
        }
    }
}

extension GrepvineNamespace {
    /// Streams the changes to the namespace, with their values.
    ///
    /// The changes have complete keys and encoded values, so that one invalid document does not end
    /// the feed; see `id(of:)` and `value(of:)`. The parameters and errors are those of
    /// `GrepvineClient.changes(prefix:from:includesValues:includesExpiries:retryFor:)`.
    public func changes(
        from start: GrepvineFeedStart = .now, includesExpiries: Bool = false,
        retryFor: Duration = .seconds(60)
    ) -> GrepvineFeed<GrepvineChange> {
        client.changes(
            prefix: prefix, from: start, includesValues: true, includesExpiries: includesExpiries,
            retryFor: retryFor)
    }

    /// Follows a search of the namespace. The query applies as in `grep(_:after:timeout:)`. The
    /// other parameters and the errors are those of `GrepvineClient.follow(_:from:retryFor:)`.
    public func follow(
        _ query: GrepQuery, from start: GrepvineFeedStart = .existing,
        retryFor: Duration = .seconds(60)
    ) -> GrepvineFeed<GrepHit> {
        client.follow(confined(query), from: start, retryFor: retryFor)
    }

    /// Decodes the value of a change. Returns nil for a delete or an expiry.
    ///
    /// - Throws: `badValue` if the value cannot be decoded, or if the change of a key that was set
    ///   has no value.
    public func value(of change: GrepvineChange) throws(GrepvineFailure) -> Value? {
        guard change.kind == .set else { return nil }
        guard let bytes = change.value else {
            throw GrepvineFailure(.badValue, "the change of \(change.key) has no value")
        }
        return try client.decodeJSON(bytes, of: change.key, as: Value.self)
    }
}
