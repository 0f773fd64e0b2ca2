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
    /// counts as missing, and "not found" is not remembered. If `compute` throws, the policy's
    /// `staleIfError` applies if every missing ID has a last value. A timeout does not end `compute`.
    ///
    /// - Parameters:
    ///   - ids: The keys without the prefix. Duplicates are read once.
    ///   - compute: Returns the values of the missing IDs, which it gets in the order of `ids`. It
    ///     runs in the caller's task, and not at all if no ID is missing. Its reads bypass the near
    ///     cache.
    /// - Returns: The values by ID, without those that `compute` has left out.
    /// - Throws: The error thrown by `compute`, `CancellationError`, a refusal, or
    ///   `timedOut` if the reads have waited too long for `maxInFlight`.
    public func getOrCompute(
        _ ids: some Sequence<ID>, _ compute: (_ missing: [ID]) async throws -> [ID: Value]
    ) async throws -> [ID: Value] {
        try await getOrCompute(ids) { missing, _ in try await compute(missing) }
    }

    /// Returns many values like the other form of the method, for a closure that adds tags to its
    /// results or chooses their lifetimes.
    ///
    ///     let page = try await users.getOrCompute([7, 8, 9]) { missing, entries in
    ///         for id in missing { entries[id] = .init(tags: ["user:\(id)"]) }
    ///         return try await database.users(missing)
    ///     }
    public func getOrCompute(
        _ ids: some Sequence<ID>,
        _ compute: (_ missing: [ID], _ entries: inout [ID: GrepvineEntryOptions]) async throws ->
            [ID: Value]
    ) async throws -> [ID: Value] {
        var keys: [GrepvineKey] = []
        var idsByKey: [GrepvineKey: ID] = [:]
        var seen: Set<ID> = []
        for id in ids where seen.insert(id).inserted {
            let key = key(for: id)
            if idsByKey.updateValue(id, forKey: key) == nil { keys.append(key) }
        }
        let computation = BatchComputation(operations: operations.started(), rules: rules)
        let values = try await client.observe(.getOrComputeMany, batchSize: keys.count) {
            try await computation.values(of: keys) { missing in
                let ids = missing.compactMap { idsByKey[$0] }
                var options = Dictionary(
                    uniqueKeysWithValues: ids.map { ($0, GrepvineEntryOptions()) })
                let computed = try await compute(ids, &options)
                return zip(missing, ids).compactMap { key, id in
                    computed[id].map { (key, $0, options[id] ?? GrepvineEntryOptions()) }
                }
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

    typealias Computed = (key: GrepvineKey, value: Value, options: GrepvineEntryOptions)

    let operations: KeyOperations
    let rules: ComputeRules<Value>

    private var client: GrepvineClient { operations.client }

    func values(
        of keys: [GrepvineKey], _ compute: ([GrepvineKey]) async throws -> [Computed]
    ) async throws -> [GrepvineKey: Value] {
        defer { keepCallerIsolation() }
        var failed: Set<GrepvineKey> = []
        let stored = try await operations.entries(of: keys, defaultLevel: nil) {
            try tolerate($1)
            failed.insert($0)
        }
        var entries: [GrepvineKey: CheckedEntry] = [:]
        do {
            entries = try await operations.checked(byKey: stored)
        } catch let failure as GrepvineError {
            try tolerate(failure)
            failed.formUnion(stored.filter { !$0.value.needsNoCheck }.keys)
            entries = try await operations.checked(byKey: stored.filter(\.value.needsNoCheck))
        }
        var values: [GrepvineKey: Value] = [:]
        var replaced: Versions = [:]
        var absent: [GrepvineKey] = []
        for key in keys where !failed.contains(key) {
            guard let found = entries[key] else {
                absent.append(key)
                continue
            }
            let entry = found.entry
            operations.session?.record(entry.version, of: key)
            if found.state == .valid, !rules.isStale(entry, at: client.clusterTime) {
                values[key] = rules.value(of: entry)
                if values[key] == nil { client.instruments?.increment(.unreadableValues) }
            }
            if values[key] == nil { replaced[key] = entry.version }
        }
        let missing = keys.filter { values[$0] == nil }
        client.instruments?.increment(.computeHits, by: values.count)
        client.instruments?.increment(.computeMisses, by: missing.count)
        guard !missing.isEmpty else { return values }

        var generations: Generations = [:]
        do {
            if let problem = rules.problem { throw problem }
            if !replaced.isEmpty || !absent.isEmpty {
                generations = try await operations.generationsForWrite(of: rules.tags.keys)
                await operations.anticipate(
                    entries.values.flatMap(\.formerTags), besides: generations)
            }
        } catch let failure as GrepvineError {
            try tolerate(failure)
            replaced = [:]
            absent = []
        }
        let replies = try await replies(to: absent.map { ($0, .sharedPlaceholder) })
        let placeholders = replies.filter { [.ok, .null].contains($1.reply) }.mapValues(\.version)
        /// Returns those of the latest placeholders that this call has written.
        func own(_ latest: Versions) -> Versions {
            latest.filter { replies[$0]?.reply == .ok || placeholders[$0] != $1 }
        }
        let renewal = Task { await renew(placeholders) }
        defer { renewal.cancel() }
        let isStored = !replaced.isEmpty || !placeholders.isEmpty
        let start = SystemClock.instant()
        let results: [Computed]
        do {
            results = try await client.compute(isStored: isStored) { try await compute(missing) }
        } catch {
            renewal.cancel()
            await endClaims(own(await renewal.value))
            guard let last = await lastValues(of: missing, after: error) else { throw error }
            return values.merging(last) { $1 }
        }
        renewal.cancel()
        let latest = await renewal.value
        var claims = own(latest)
        try await store(
            results, over: replaced.merging(latest) { $1 }, generations, since: start, &claims)
        await endClaims(claims)
        return values.merging(results.map { ($0.key, $0.value) }) { $1 }
    }

    /// Returns the last values of all these keys, or nil if the policy allows none for one of them.
    private func lastValues(of keys: [GrepvineKey], after error: any Error) async
        -> [GrepvineKey: Value]?
    {
        guard rules.policy.staleIfError > .zero, !Task.isCancelled,
            (error as? GrepvineError)?.isRefusal != true
        else { return nil }
        let reader = KeyOperations(client, consistency: .quorum)
        guard let entries = try? await reader.checked(byKey: reader.entries(of: keys)) else {
            return nil
        }
        let values = entries.compactMapValues { rules.lastValue(of: $0, at: client.clusterTime) }
        guard values.count == keys.count else { return nil }
        client.instruments?.increment(.computeStaleHits, by: values.count)
        client.log("last-value-returned", error)
        return values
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

    /// Tells the calls for one key that they need not wait for the writer of these placeholders.
    private func endClaims(_ placeholders: Versions) async {
        let holder = UInt64.random(in: 1 ... .max)
        func acquire(replacing marker: GrepvineVersion?) -> ComputeCommand {
            .acquire(holder: holder, ttl: PlaceholderClaim.lifetime, replacing: marker)
        }
        guard
            let first = try? await replies(
                to: placeholders.keys.map { ($0, acquire(replacing: nil)) })
        else { return }
        // A lease record may still hold the result of an earlier placeholder.
        let markers = first.compactMapValues { outcome -> GrepvineVersion? in
            guard case .bytes(let text) = outcome.reply else { return nil }
            return GrepvineVersion(String(decoding: text, as: UTF8.self))
        }
        let earlier = markers.filter { key, marker in
            placeholders[key].map { marker.clock < $0.clock } == true
        }
        let second = try? await send(earlier.map { ($0, acquire(replacing: $1)) })
        let held = placeholders.filter { first[$0.key]?.reply == .ok || second?[$0.key] != nil }
        _ = try? await send(
            held.map { ($0, .release(holder: holder, PlaceholderClaim.end(of: $1))) })
    }

    /// - Parameter claims: The versions that others would take for a running computation.
    private func store(
        _ results: [Computed], over versions: Versions, _ generations: Generations,
        since start: Instant, _ claims: inout Versions
    ) async throws {
        let storable = results.filter { versions[$0.key] != nil }
        var known = generations
        let added = TagSet(storable.flatMap(\.options.tags)).keys.filter { known[$0] == nil }
        do {
            if !added.isEmpty {
                try await operations.synchronizeClock(by: storable[0].key)
                known.merge(try await operations.generations(of: added, unchangedSince: start)) {
                    $1
                }
            }
        } catch let failure as GrepvineError {
            if !failure.isRetryable { try tolerate(failure) }
            client.log("computed-value-not-stored", failure)
        }
        var steps: [(GrepvineKey, ComputeCommand)] = []
        for (key, value, options) in storable {
            var own = generations
            let tags = TagSet(options.tags).keys
            for tag in tags { own[tag] = known[tag] }
            guard let version = versions[key], tags.allSatisfy({ own[$0] != nil }),
                let value = try? rules.stored(value, own, freshness: options.expiration)
            else { continue }
            steps.append((key, .fill(ifVersion: version, value)))
        }
        do {
            let stored = try await send(steps)
            client.instruments?.increment(.unstoredComputations, by: results.count - stored.count)
            let now = client.clusterTime
            for case (let key, .fill(_, let value)) in steps {
                guard let version = stored[key] else { continue }
                operations.session?.record(version, of: key)
                claims[key] = PlaceholderClaim.remains(after: value, at: now) ? version : nil
            }
        } catch let error as GrepvineError {
            throw error.with(.partial)
        }
    }

    /// Sends one step for each key, and returns the versions of those whose reply is OK.
    private func send(_ steps: [(GrepvineKey, ComputeCommand)]) async throws -> Versions {
        try await replies(to: steps).filter { $1.reply == .ok }.mapValues(\.version)
    }

    /// Sends one step for each key, and returns the outcomes of those that have not failed.
    private func replies(to steps: [(GrepvineKey, ComputeCommand)]) async throws
        -> [GrepvineKey: (reply: CommandReply, version: GrepvineVersion)]
    {
        let items = steps.map {
            (key: $0, request: TypedRequest.outcome(of: AtomicCommand($1), on: $0))
        }
        var outcomes: [GrepvineKey: (reply: CommandReply, version: GrepvineVersion)] = [:]
        var failure: GrepvineError? = nil
        // A full cluster will not have room soon.
        let results = try await client.send(
            items, timeout: operations.timeout, overloadTimeout: .milliseconds(100))
        for (key, result) in results {
            switch result {
            case .success((.error(let text, let code), _)):
                failure = GrepvineError(reply: text, code, isDefinite: true)
            case .success(let outcome): outcomes[key] = outcome
            case .failure(let error):
                if !error.isRetryable { try tolerate(error) }
                failure = error
            }
        }
        if let failure { client.log("computed-value-not-stored", failure) }
        return outcomes
    }
}
