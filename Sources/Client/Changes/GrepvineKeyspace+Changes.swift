public import GrepvineDistCore

extension GrepvineKeyspace {
    /// Streams the changes to the keyspace.
    ///
    /// The feed delivers the latest version of each changed key at least once, or else reports a
    /// gap. It may skip intermediate versions. If its node fails, it continues at another one, and
    /// drops versions that it has recently delivered. Writers never wait for it.
    ///
    /// An invalidation is no change. A value whose tag has been invalidated by the time that the feed
    /// reads it is delivered as a delete, unless `includesValues` is false.
    ///
    /// Nothing is sent until iteration starts. With `.now`, every write that begins after the first
    /// checkpoint is in the feed. Changes have complete keys and encoded values, so that one invalid
    /// document does not end the feed; see ``id(of:)`` and ``value(of:)``.
    ///
    ///     for try await case .update(let change) in users.changes() {
    ///         print(change.kind, change.key)
    ///     }
    ///
    /// The iterator remembers the versions of the 16,384 keys that it delivered last, or of 2 MiB
    /// of keys if that is fewer, and does not deliver these or older ones again. To resume a
    /// listing, it keeps hashes of up to a million keys (16 MiB).
    ///
    /// - Parameters:
    ///   - prefix: The first bytes of the IDs. The default selects all that the user may read.
    ///   - start: The point at which the feed begins.
    ///   - includesValues: Whether each change of the kind `set` has the new value.
    ///   - includesExpiries: Whether the expiry of a value is delivered as a change.
    ///   - retryFor: How long a feed that has lost its node tries to continue before it throws.
    /// - Returns: An endless sequence of events. Iterating it throws errors such as `badCursor`,
    ///   `permissionDenied`, `unauthenticated` or `unreachable`.
    public func changes(
        prefix: some GrepvineBytesConvertible = "", from start: GrepvineFeedStart = .now,
        includesValues: Bool = true, includesExpiries: Bool = false,
        retryFor: Duration = .seconds(60)
    ) -> some AsyncSequence<GrepvineFeedEvent<GrepvineChange>, any Error> & Sendable {
        var query = ChangeQuery()
        query.prefix = self.prefix + prefix.grepvineBytes
        query.start = start
        query.includesValues = includesValues
        query.includesExpiries = includesExpiries
        query.hidesStampedValues = includesValues
        return Feed<GrepvineChange>(client: client, query: query, retryFor: retryFor) {
            guard case .change(var change) = $0 else { return nil }
            change.omitsValue = !includesValues
            return change
        } check: { [client] in
            try await KeyOperations(client).checkedChanges($0)
        }
    }

    /// Streams the existing matches of a grep, and then each new version of a document that
    /// matches.
    ///
    /// Each hit has all matching lines of its version. A document that is deleted, is invalidated or
    /// stops matching causes no event.
    ///
    /// - Parameters:
    ///   - query: The search, which applies as in ``grep(_:)``. The existing matches are searched at
    ///     QUORUM. The query must have no `limit`, `cursor`, `maxBytes` or `maxReplyBytes`.
    ///   - start: The point at which the feed begins. With `.now`, existing matches are skipped.
    ///   - retryFor: How long a feed that has lost its node tries to continue before it throws.
    /// - Returns: An endless sequence of events. Iterating it throws `badPattern`, `badRequest`, or
    ///   any error of a feed of changes.
    public func follow(
        _ query: GrepQuery, from start: GrepvineFeedStart = .existing,
        retryFor: Duration = .seconds(60)
    ) -> some AsyncSequence<GrepvineFeedEvent<GrepHit>, any Error> & Sendable {
        var followed = ChangeQuery()
        followed.grep = confined(query)
        followed.grep?.tagView = .value
        followed.start = start
        return Feed<GrepHit>(client: client, query: followed, retryFor: retryFor) {
            guard case .hit(let packed) = $0 else { return nil }
            var hit: GrepHit = packed.decoded()
            hit.encodings.remove(.untagged)
            return hit
        } check: { [client] in
            try await KeyOperations(client, consistency: .quorum).checkedHits($0)
        }
    }

    /// Decodes the value of a change. Returns nil for a delete or an expiry, and for a value that a
    /// full cache had evicted before the feed reached it.
    ///
    /// - Throws: `badValue` if the value cannot be decoded or the feed does not include values, or
    ///   `wrongType` if the key holds a collection.
    public func value(of change: GrepvineChange) throws(GrepvineError) -> Value? {
        guard change.kind == .set else { return nil }
        if let bytes = change.value { return try codec.decode(bytes, change.key) }
        guard !change.omitsValue else {
            throw .notApplied(
                .badValue,
                "the change of \(change.key) has no value, because includesValues is false")
        }
        guard change.contentType?.isCollection != true else { throw .collection(at: change.key) }
        return nil
    }
}

extension KeyOperations {
    /// Removes the headers of changed values, and turns the writes of invalid values into deletes.
    fileprivate func checkedChanges(_ events: [ChangeEvent]) async throws -> [ChangeEvent] {
        var indices: [Int] = []
        var stored: [(key: GrepvineKey, value: StoredEntry)] = []
        for case (let index, .change(let change)) in events.enumerated() {
            guard let bytes = change.value, TagHeader.isPresent(in: bytes) else { continue }
            let entry = StoredEntry(
                value: bytes, contentType: change.contentType ?? .bytes, version: change.version,
                expiry: change.expiry, mayBeStale: false)
            indices.append(index)
            stored.append((change.key, entry))
        }
        var events = events
        for (position, found) in try await checked(stored).enumerated() {
            let entry = found.current
            events[indices[position]] = .change(
                GrepvineChange(
                    key: stored[position].key, version: found.entry.version,
                    kind: entry == nil ? .delete : .set, contentType: entry?.contentType,
                    expiry: entry?.expiry, value: entry?.value))
        }
        return events
    }

    /// Removes the hits in values that are invalid. A version that may have tags cannot be checked
    /// once it has been replaced, so its hit is removed too. The feed then has the later version.
    fileprivate func checkedHits(_ events: [ChangeEvent]) async throws -> [ChangeEvent] {
        var latest: [GrepvineKey: GrepvineVersion] = [:]
        for case .hit(let hit) in events where !hit.totals.encodings.contains(.untagged) {
            latest[hit.key] = max(hit.version, latest[hit.key] ?? .zero)
        }
        guard !latest.isEmpty else { return events }
        // A hit can arrive before its write has reached a quorum.
        let reads = latest.map {
            (key: $0, request: TypedRequest.entry(of: $0, .quorum, atLeast: $1))
        }
        var stored: [GrepvineKey: StoredEntry] = [:]
        for (key, result) in try await client.send(reads, timeout: nil) {
            if case .failure(let failure) = result, failure.code == .stale { continue }
            stored[key] = try result.get()
        }
        let valid: [GrepvineKey: StoredEntry] = try await current(stored)
        return events.filter { event in
            guard case .hit(let hit) = event else { return true }
            return hit.totals.encodings.contains(.untagged)
                || valid[hit.key]?.version == hit.version
        }
    }
}
