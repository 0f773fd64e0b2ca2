import GrepvineDistCore
import GrepvineTransport

/// Reading a key and computing its value after a miss.
extension GrepvineKeyspace {
    /// Returns a value, and computes and stores it if the key is missing.
    ///
    ///     let user = try await users.getOrCompute(7) { try await database.user(7) }
    ///
    /// Concurrent callers in all processes share one computation, which runs under a lease. A caller
    /// waits for one holder of that lease at most, and then computes the value itself. The result is
    /// not stored if the key is written or deleted meanwhile. A value that cannot be read or decoded
    /// is a miss, and a result that cannot be stored is returned nevertheless.
    /// <doc:CachingPatterns> has the details.
    ///
    /// The keyspace's timeout includes waiting and computing. Without one, the configuration's
    /// `computeTimeout` applies.
    ///
    /// - Parameters:
    ///   - id: The key without the prefix.
    ///   - policy: The value's lifetime and tags.
    ///   - compute: Produces the value. It runs in a task of its own, which continues when its
    ///     callers time out or are cancelled. Its reads bypass the near cache.
    /// - Throws: The error thrown by the computation that the call shared, `CancellationError`,
    ///   `timedOut`, or a refusal of the credentials or of a permission.
    public func getOrCompute(
        _ id: some GrepvineBytesConvertible,
        policy: GrepvineComputePolicy = GrepvineComputePolicy(),
        _ compute: @escaping @Sendable @concurrent () async throws -> Value
    ) async throws -> Value {
        let rules = ComputeRules(policy, codec, isOptional: false)
        guard let value = try await value(of: key(for: id), rules, compute) else {
            preconditionFailure("a call that accepts no nil has shared the result of one that does")
        }
        return value
    }

    /// Returns a value like the other form of the method, for a closure that may find nothing.
    ///
    /// If `compute` returns nil, so does the call. With the policy's `notFoundTTL`, later calls in
    /// all processes return nil without computing.
    @_disfavoredOverload
    public func getOrCompute(
        _ id: some GrepvineBytesConvertible,
        policy: GrepvineComputePolicy = GrepvineComputePolicy(),
        _ compute: @escaping @Sendable @concurrent () async throws -> Value?
    ) async throws -> Value? {
        try await value(of: key(for: id), ComputeRules(policy, codec, isOptional: true), compute)
    }

    private func value(
        of key: GrepvineKey, _ rules: ComputeRules<Value>,
        _ compute: @escaping @Sendable @concurrent () async throws -> Value?
    ) async throws -> Value? {
        let lookup = ComputeLookup(key, rules.tags, operations)
        let cached = try lookup.cachedEntry(in: client)
        if let entry = cached ?? nil, !rules.isStale(entry, at: client.clusterTime),
            let value = rules.value(of: entry)
        {
            client.instruments?.increment(.computeHits)
            operations.session?.record(entry.version, of: key)
            return value
        }
        let timeout = operations.timeout ?? client.configuration.computeTimeout
        let deadline = SystemClock.instant() + timeout
        // A caller with a short timeout must not end a computation that others share.
        let computation = Computation(
            client: client, lookup: lookup, rules: rules,
            timeLimit: max(timeout, client.configuration.computeTimeout), compute: compute)
        return try await client.observe(.getOrCompute) {
            let outcome: FlightTable.Outcome
            do {
                if let problem = rules.problem { throw CacheFailure(cause: problem) }
                let entry =
                    if let cached { cached } else { try await lookup.entry(in: client, timeout) }
                outcome = try await computation.outcome(replacing: entry, until: deadline)
            } catch let failure as CacheFailure {
                return try await computation.value(despite: failure.cause, until: deadline)
            }
            operations.session?.record(outcome.version, of: key)
            return try outcome.value(as: Value.self)
        }
    }
}

/// The parts of a call that its caller's task runs. The others run in a flight.
extension Computation {
    fileprivate func outcome(replacing entry: StoredEntry?, until deadline: Instant) async throws
        -> Outcome
    {
        if let entry, let value = rules.value(of: entry) {
            let isStale = rules.isStale(entry, at: client.clusterTime)
            client.instruments?.increment(isStale ? .computeStaleHits : .computeHits)
            if isStale {
                client.flights.refresh(key) {
                    var computation = self
                    await computation.refresh()
                }
            }
            return Outcome(value, entry.version, validAt: .distantFuture)
        }
        if entry != nil { client.instruments?.increment(.unreadableValues) }
        client.instruments?.increment(.computeMisses)
        return try await client.flights.outcome(
            .computation(isOptional: rules.isOptional), of: lookup, as: Value.self, until: deadline
        ) { detach in
            var computation = self
            return await computation.fill(detach: detach)
        }
    }

    /// Computes a value without the cluster. A fenced caller shares no such computation, which may
    /// be older than its fence, and a client that has shut down has none to share.
    fileprivate func value(despite failure: GrepvineError, until deadline: Instant) async throws
        -> Value?
    {
        if !KeyOperations.isFenced {
            do {
                return try await client.flights.outcome(
                    .uncached(isOptional: rules.isOptional), of: lookup, as: Value.self,
                    until: deadline
                ) { _ in
                    await runUncached(after: failure, until: SystemClock.instant() + timeLimit)
                }.value(as: Value.self)
            } catch is CacheFailure {}
        }
        let outcome = await runUncached(after: failure, until: deadline)
        try Task.checkCancellation()
        return try outcome.value(as: Value.self)
    }
}
