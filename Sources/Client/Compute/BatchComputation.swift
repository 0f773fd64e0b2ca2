public import GrepvineDistCore

extension GrepvineClient {
    /// Returns the values of many keys decoded from JSON, and computes those that are missing in
    /// one call of a closure.
    ///
    ///     let users = try await client.getOrCompute(keys, as: User.self) { missing in
    ///         try await database.users(for: missing)
    ///     }
    ///
    /// A result is not stored if its key is written or deleted meanwhile. Unlike the call for one
    /// key, this one takes no leases, so concurrent callers may compute the same value.
    ///
    /// - Parameters:
    ///   - keys: The keys. Duplicates are read once.
    ///   - type: The type of the values. A stored value of another type counts as missing.
    ///   - expiration: When the computed values expire.
    ///   - tags: The tags of all values, for ``invalidate(tag:timeout:)``.
    ///   - compute: Returns the values of the missing keys, which it gets in the order of `keys`.
    ///     It runs in the caller's task, and not at all if no key is missing.
    /// - Returns: The values by key, without the keys that `compute` has left out.
    /// - Throws: The error thrown by `compute`, `CancellationError`, or a refused permission.
    public func getOrCompute<Value: Codable & Sendable>(
        _ keys: some Sequence<some GrepvineKeyConvertible>, as type: Value.Type,
        expiration: GrepvineExpiration = .never, tags: [String] = [],
        _ compute: (_ missing: [GrepvineKey]) async throws -> [GrepvineKey: Value]
    ) async throws -> [GrepvineKey: Value] {
        var seen: Set<GrepvineKey> = []
        let keys = keys.map(\.grepvineKey).filter { seen.insert($0).inserted }
        let policy = ComputePolicy<Value>(json: self).with(expiration, .zero, nil, tagSet(tags))
        return try await observe(.getOrComputeMany, batchSize: keys.count) {
            try await BatchComputation(client: self, policy: policy).values(of: keys, compute)
        }
    }
}

/// The steps of `getOrCompute` for many keys. They are those of a `Computation` without its lease.
private struct BatchComputation<Value: Sendable>: Sendable {
    /// The version that each key must still have for its result to be stored.
    typealias Versions = [GrepvineKey: GrepvineVersion]

    let client: GrepvineClient
    let policy: ComputePolicy<Value>

    func values(
        of keys: [GrepvineKey], _ compute: ([GrepvineKey]) async throws -> [GrepvineKey: Value]
    ) async throws
        -> [GrepvineKey: Value]
    {
        var (failed, tags): (Set<GrepvineKey>, TagSet) = ([], policy.tags)
        let entries = try await client.entries(of: keys + tags.keys(toCheck: keys), nil) {
            try tolerate($1)
            failed.insert($0)
        } options: { _ in
            (nil, nil)
        }
        var (values, replaced, absent): ([GrepvineKey: Value], Versions, [GrepvineKey]) = (
            [:], [:], []
        )
        for key in keys where !failed.contains(key) {
            guard let entry = entries[key] else {
                absent.append(key)
                continue
            }
            if tags.isCurrent(entry.version, of: key, in: entries) {
                values[key] = policy.value(of: entry)
                if values[key] == nil { client.instruments?.increment(.unreadableValues) }
            }
            if values[key] == nil { replaced[key] = entry.version }
        }
        let missing = keys.filter { values[$0] == nil }
        client.instruments?.increment(.computeHits, by: values.count)
        client.instruments?.increment(.computeMisses, by: missing.count)
        guard !missing.isEmpty else { return values }

        var generations: [GrepvineVersion] = []
        do {
            if let problem = policy.problem { throw problem }
            if failed.count < missing.count { generations = try await client.generations(of: tags) }
        } catch let failure as GrepvineFailure {
            try tolerate(failure)
            (replaced, absent) = ([:], [])
        }
        let placeholders = try await send(
            absent.map { ($0, .sharedPlaceholder) }, accepting: [.ok, .null])
        let renewal = Task { await renew(placeholders) }
        defer { renewal.cancel() }
        client.instruments?.increment(.computations)
        let computed = try await client.within(nil) { try await compute(missing) }
        renewal.cancel()
        let versions = replaced.merging(await renewal.value) { $1 }
        let results = missing.compactMap { key in computed[key].map { (key, $0) } }
        try await store(results, over: versions, generations)
        return values.merging(results) { $1 }
    }

    private func tolerate(_ failure: GrepvineFailure) throws(GrepvineFailure) {
        guard client.computes(despite: failure) else { throw failure }
    }

    /// Replaces the placeholders every second until it is cancelled, and returns the latest ones.
    private func renew(_ placeholders: Versions) async -> Versions {
        var placeholders = placeholders
        while !placeholders.isEmpty,
            (try? await Task.sleep(for: ComputeCommand.maxPlaceholderAge)) != nil
        {
            let steps = placeholders.map { ($0, ComputeCommand.fill(ifVersion: $1, nil)) }
            // Cancellation must not lose the versions of placeholders that have been written.
            let renewed = try? await Task { try await send(steps) }.value
            placeholders.merge(renewed ?? [:]) { $1 }
        }
        return placeholders
    }

    private func store(
        _ results: [(GrepvineKey, Value)], over versions: Versions, _ generations: [GrepvineVersion]
    )
        async throws
    {
        let stored = try await send(
            results.compactMap { key, value in
                guard let version = versions[key], let value = try? policy.stored(value) else {
                    return nil
                }
                return (key, .fill(ifVersion: version, value))
            })
        client.instruments?.increment(.unstoredComputations, by: results.count - stored.count)
        guard !policy.tags.isEmpty else { return }
        let stamps = stored.map {
            (policy.tags.stampKey(of: $0), policy.tags.stamp(of: $1, generations))
        }
        let outcome = try await client.set(
            Dictionary(uniqueKeysWithValues: stamps), expiration: policy.stampExpiration)
        if let failure = outcome.failures.values.first {
            client.log("computed-value-not-stored", failure)
        }
    }

    /// Sends one step for each key, and returns the versions of those with an accepted reply.
    private func send(
        _ steps: [(GrepvineKey, ComputeCommand)], accepting replies: [CommandReply] = [.ok]
    )
        async throws -> Versions
    {
        let items = steps.map {
            (key: $0, request: TypedRequest.outcome(of: AtomicCommand($1), on: $0))
        }
        var (versions, failure): (Versions, GrepvineFailure?) = ([:], nil)
        // A full cluster will not have room soon.
        let results = try await client.send(
            items, timeout: nil, overloadTimeout: .milliseconds(100))
        for (key, result) in results {
            switch result {
            case .success((.error(let text, let code), _)):
                failure = GrepvineFailure(reply: text, code)
            case .success(let (reply, version)):
                if replies.contains(reply) { versions[key] = version }
            case .failure(let error):
                if !error.isRetryable { try tolerate(error) }
                failure = error
            }
        }
        if let failure { client.log("computed-value-not-stored", failure) }
        return versions
    }
}
