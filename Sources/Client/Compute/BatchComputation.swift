import GrepvineDistCore
import GrepvineTransport

extension GrepvineKeyspace {
    /// Returns many values, and computes those that are missing in one call of a closure.
    ///
    ///     let page = try await users.getOrCompute([7, 8, 9]) { missing in
    ///         try await database.users(missing)
    ///     }
    ///
    /// A result is not stored if its key is written or deleted meanwhile. Unlike the call for one
    /// key, this one takes no leases, so concurrent callers may compute the same value. A stale value
    /// counts as missing, and "not found" is not remembered. The timeout applies to each batch of
    /// requests, and not to `compute`.
    ///
    /// - Parameters:
    ///   - ids: The keys without the prefix. Duplicates are read once.
    ///   - compute: Returns the values of the missing IDs, which it gets in the order of `ids`. It
    ///     runs in the caller's task, and not at all if no ID is missing. Its reads bypass the near
    ///     cache.
    /// - Returns: The values by ID, without those that `compute` has left out.
    /// - Throws: The error thrown by `compute`, `CancellationError`, a refused permission, or
    ///   `timedOut` if the reads have waited too long for `maxInFlight`.
    public func getOrCompute(
        _ ids: some Sequence<ID>, _ compute: (_ missing: [ID]) async throws -> [ID: Value]
    ) async throws -> [ID: Value] {
        var keys: [GrepvineKey] = []
        var idsByKey: [GrepvineKey: ID] = [:]
        var seen: Set<ID> = []
        for id in ids where seen.insert(id).inserted {
            let key = key(for: id)
            if idsByKey.updateValue(id, forKey: key) == nil { keys.append(key) }
        }
        let computation = BatchComputation(operations: operations, rules: rules)
        let values = try await client.observe(.getOrComputeMany, batchSize: keys.count) {
            try await computation.values(of: keys) { missing in
                let computed = try await compute(missing.compactMap { idsByKey[$0] })
                let results = missing.map { ($0, idsByKey[$0].flatMap { computed[$0] }) }
                return Dictionary(uniqueKeysWithValues: results).compactMapValues { $0 }
            }
        }
        var results: [ID: Value] = [:]
        for (key, id) in idsByKey { results[id] = values[key] }
        return results
    }
}

/// The steps of `getOrCompute` for many keys. They are those of a `Computation` without its lease.
private struct BatchComputation<Value: Sendable>: Sendable {
    /// The version that each key must still have for its result to be stored.
    typealias Versions = [GrepvineKey: GrepvineVersion]

    let operations: KeyOperations
    let rules: ComputeRules<Value>

    private var client: GrepvineClient { operations.client }

    func values(
        of keys: [GrepvineKey], _ compute: ([GrepvineKey]) async throws -> [GrepvineKey: Value]
    ) async throws -> [GrepvineKey: Value] {
        defer { keepCallerIsolation() }
        var failed: Set<GrepvineKey> = []
        let level = rules.tags.isEmpty ? nil : client.tagLevel(for: keys)
        let entries = try await operations.entries(
            of: keys + rules.tags.keys, defaultLevel: level
        ) {
            try tolerate($1)
            failed.insert($0)
        }
        var values: [GrepvineKey: Value] = [:]
        var replaced: Versions = [:]
        var absent: [GrepvineKey] = []
        var stamp = rules.tags.stamp(in: entries)
        for key in keys where !failed.contains(key) {
            guard let entry = entries[key] else {
                absent.append(key)
                continue
            }
            operations.session?.record(entry.version, of: key)
            if entry.isCurrent(for: stamp), !rules.isStale(entry, at: client.clusterTime) {
                values[key] = rules.value(of: entry)
                if values[key] == nil { client.instruments?.increment(.unreadableValues) }
            }
            if values[key] == nil { replaced[key] = entry.version }
        }
        let missing = keys.filter { values[$0] == nil }
        client.instruments?.increment(.computeHits, by: values.count)
        client.instruments?.increment(.computeMisses, by: missing.count)
        guard !missing.isEmpty else { return values }

        do {
            if let problem = rules.problem { throw problem }
            if !replaced.isEmpty || !absent.isEmpty {
                stamp = try await rules.tags.stampForWrite(client, timeout: operations.timeout)
            }
        } catch let failure as GrepvineError {
            try tolerate(failure)
            replaced = [:]
            absent = []
        }
        let placeholders = try await send(
            absent.map { ($0, .sharedPlaceholder) }, accepting: [.ok, .null])
        let renewal = Task { await renew(placeholders) }
        defer { renewal.cancel() }
        let isStored = !replaced.isEmpty || !placeholders.isEmpty
        let computed = try await client.compute(isStored: isStored) { try await compute(missing) }
        renewal.cancel()
        let versions = replaced.merging(await renewal.value) { $1 }
        let results = missing.compactMap { key in computed[key].map { (key, $0) } }
        try await store(results, over: versions, stamp)
        return values.merging(results) { $1 }
    }

    private func tolerate(_ failure: GrepvineError) throws(GrepvineError) {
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

    private func store(_ results: [(GrepvineKey, Value)], over versions: Versions, _ stamp: UInt64)
        async throws
    {
        let steps = results.compactMap { key, value -> (GrepvineKey, ComputeCommand)? in
            guard let version = versions[key], let value = try? rules.stored(value, stamp: stamp)
            else { return nil }
            return (key, .fill(ifVersion: version, value))
        }
        do {
            let stored = try await send(steps)
            client.instruments?.increment(.unstoredComputations, by: results.count - stored.count)
            for (key, version) in stored { operations.session?.record(version, of: key) }
        } catch let error as GrepvineError {
            throw error.with(.partial)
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
        var versions: Versions = [:]
        var failure: GrepvineError? = nil
        // A full cluster will not have room soon.
        let results = try await client.send(
            items, timeout: operations.timeout, overloadTimeout: .milliseconds(100))
        for (key, result) in results {
            switch result {
            case .success((.error(let text, let code), _)):
                failure = GrepvineError(reply: text, code, isDefinite: true)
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
