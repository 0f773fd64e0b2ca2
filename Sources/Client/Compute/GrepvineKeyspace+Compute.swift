import GrepvineDistCore
import GrepvineTransport

/// Reading a key and computing its value after a miss.
extension GrepvineKeyspace {
    /// Returns a value, and computes and stores it if the key is missing.
    ///
    ///     let user = try await users.getOrCompute(7) { try await database.user(7) }
    ///
    /// Concurrent callers in all processes share one computation. A caller waits for one other
    /// process at most, and then computes the value itself. The result is
    /// not stored if the key is written or deleted meanwhile. A value that cannot be read or decoded
    /// is a miss, and a result that cannot be stored is returned nevertheless.
    /// The keyspace's policy gives the value its lifetime and tags. <doc:CachingPatterns> has the
    /// details.
    ///
    /// The keyspace's timeout includes waiting and computing. Without one, the configuration's
    /// `computeTimeout` applies.
    ///
    /// - Parameters:
    ///   - id: The key without the prefix.
    ///   - compute: Produces the value. It runs in a task of its own, which continues when its
    ///     callers time out or are cancelled. Its reads bypass the near cache.
    /// - Throws: The error thrown by the computation that the call shared, `CancellationError`,
    ///   `timedOut`, or a refusal, such as that of the cluster's name, the credentials or a permission.
    public func getOrCompute(
        _ id: ID,
        _ compute: @escaping @Sendable @concurrent () async throws -> Value
    ) async throws -> Value {
        try await getOrCompute(id) { (_: inout GrepvineEntryOptions) in try await compute() }
    }

    /// Returns a value like the other forms of the method, for a closure that adds tags to its
    /// result or chooses its lifetime.
    ///
    ///     let order = try await orders.getOrCompute(7) { entry in
    ///         let order = try await database.order(7)
    ///         entry.tags = ["customer:\(order.customer)"]
    ///         return order
    ///     }
    ///
    /// The result is not stored if such a tag may have been invalidated since the closure started.
    public func getOrCompute(
        _ id: ID,
        _ compute:
            @escaping @Sendable @concurrent (inout GrepvineEntryOptions) async throws -> Value
    ) async throws -> Value {
        guard let value = try await value(of: key(for: id), isOptional: false, compute) else {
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
        _ id: ID,
        _ compute: @escaping @Sendable @concurrent () async throws -> Value?
    ) async throws -> Value? {
        try await value(of: key(for: id), isOptional: true) { _ in try await compute() }
    }

    /// Returns a value like the other forms of the method, for a closure that may find nothing, and
    /// that adds tags or chooses the lifetime. A nil result with added tags is not remembered.
    @_disfavoredOverload
    public func getOrCompute(
        _ id: ID,
        _ compute:
            @escaping @Sendable @concurrent (inout GrepvineEntryOptions) async throws -> Value?
    ) async throws -> Value? {
        try await value(of: key(for: id), isOptional: true, compute)
    }

    @inline(__always)
    private func value(
        of key: GrepvineKey, isOptional: Bool, _ compute: @escaping Computation<Value>.Closure
    ) async throws -> Value? {
        let read = TaggedRead(key: key, tags: rules.tags, options: operations.readOptions(for: key))
        let cached = try read.cachedEntry(operations)
        if let value = hit(cached ?? nil, at: key) { return value }
        guard client.instruments != nil else {
            return try await value(of: read, cached, isOptional: isOptional, compute)
        }
        return try await client.observe(.getOrCompute) {
            try await value(of: read, cached, isOptional: isOptional, compute)
        }
    }

    /// Returns the value of an entry that is readable and fresh, and counts the hit.
    @inline(never)
    private func hit(_ found: CheckedEntry?, at key: GrepvineKey) -> Value? {
        guard let entry = found?.current, !rules.isStale(entry, at: client.clusterTime),
            let value = rules.value(of: entry)
        else { return nil }
        client.instruments?.increment(.computeHits)
        operations.session?.record(entry.version, of: key)
        return value
    }

    /// Reads the key in the caller's task, and joins a flight only if that is no hit.
    private func value(
        of read: TaggedRead, _ cached: CheckedEntry??, isOptional: Bool,
        _ compute: @escaping Computation<Value>.Closure
    ) async throws -> Value? {
        let timeout = operations.timeout ?? client.configuration.computeTimeout
        let deadline = SystemClock.instant() + timeout
        let found: Result<CheckedEntry?, GrepvineError>
        do {
            let entry =
                if let cached { cached } else {
                    try await entry(of: read, timeout, until: deadline)
                }
            if let value = hit(entry, at: read.key) { return value }
            found = .success(entry)
        } catch let failure as GrepvineError where client.computes(despite: failure) {
            found = .failure(failure)
        }
        return try await computedValue(
            of: read, after: found, isOptional: isOptional, timeout, until: deadline, compute)
    }

    /// Reads the key, and leaves half of the time for computing it in case the cluster is down. A
    /// read that has timed out in the client's own queue is repeated instead.
    @inline(__always)
    private func entry(of read: TaggedRead, _ timeout: Duration, until deadline: Instant)
        async throws -> CheckedEntry?
    {
        let hasFallback = client.configuration.computesDuringOutage
        var readTimeout = min(client.configuration.timeout, hasFallback ? timeout / 2 : timeout)
        while true {
            do {
                var reader = KeyOperations(client)
                reader.timeout = readTimeout
                return try await read.entry(reader.started(), failsFast: hasFallback)
            } catch let failure as GrepvineError where failure.isDueToClientLimit {
                let remaining = deadline - SystemClock.instant()
                guard remaining > readTimeout / 2 else { throw failure }
                readTimeout = min(readTimeout, remaining)
            }
        }
    }

    @inline(never)
    private func computedValue(
        of read: TaggedRead, after found: Result<CheckedEntry?, GrepvineError>, isOptional: Bool,
        _ timeout: Duration, until deadline: Instant,
        _ compute: @escaping Computation<Value>.Closure
    ) async throws -> Value? {
        var rules = rules
        rules.isOptional = isOptional
        // A caller with a short timeout must not end a computation that others share.
        let computation = Computation(
            client: client, lookup: read, rules: rules,
            timeLimit: max(timeout, client.configuration.computeTimeout), compute: compute)
        let outcome: FlightTable.Outcome
        switch found {
        case .success(let entry):
            outcome = try await computation.outcome(replacing: entry, until: deadline)
        case .failure(let failure):
            outcome = try await computation.outcome(despite: failure, until: deadline)
        }
        operations.session?.record(outcome.version, of: read.key)
        return try outcome.value(as: Value.self)
    }
}

/// The parts of a call that its caller's task runs. The others run in a flight.
extension Computation {
    fileprivate func outcome(replacing found: CheckedEntry?, until deadline: Instant) async throws
        -> Outcome
    {
        // A valid value that can be read and was no hit is stale.
        if rules.problem == nil, let found = found?.ifValid,
            let value = rules.value(of: found.entry)
        {
            client.instruments?.increment(.computeStaleHits)
            client.flights.refresh(key) {
                var computation = self
                await computation.refresh(grace: found.header.grace)
            }
            return Outcome(value, found.entry.version, validAt: .distantFuture)
        }
        if found?.state == .valid { client.instruments?.increment(.unreadableValues) }
        client.instruments?.increment(.computeMisses)
        func flight(until deadline: Instant) async throws -> Outcome {
            do {
                if let problem = rules.problem { throw CacheFailure(cause: problem) }
                return try await client.flights.outcome(
                    .computation(isOptional: rules.isOptional), of: lookup, as: Value.self,
                    until: deadline
                ) { detach in
                    var computation = self
                    return await computation.fill(replacing: found, detach: detach)
                }
            } catch let failure as CacheFailure {
                return try await outcome(despite: failure.cause, until: deadline)
            }
        }
        guard rules.lastValue(of: found, at: client.clusterTime) != nil else {
            return try await flight(until: deadline)
        }
        let slowAt = rules.policy.staleIfSlowerThan.map { SystemClock.instant() + $0.clamped }
        let limit = min(slowAt ?? deadline, deadline)
        do {
            return try await flight(until: limit)
        } catch  where !Task.isCancelled {
            if let last = await lastOutcome(after: error) { return last }
            guard limit < deadline, limit <= SystemClock.instant() else { throw error }
            return try await flight(until: deadline)
        }
    }

    /// Returns the last value in place of a result, unless the key has been deleted or a tag has been
    /// invalidated meanwhile. A refusal is never hidden.
    private func lastOutcome(after error: any Error) async -> Outcome? {
        if let failure = error as? GrepvineError, failure.isRefusal { return nil }
        guard let found = try? await KeyOperations(client).latestEntry(of: key, rules.tags),
            let value = rules.lastValue(of: found, at: client.clusterTime)
        else { return nil }
        client.instruments?.increment(.computeStaleHits)
        client.log("last-value-returned", error)
        return Outcome(value, found.entry.version, validAt: .distantFuture)
    }

    /// Computes a value without the cluster. A fenced caller shares no such computation, which may
    /// be older than its fence, and a client that has shut down has none to share.
    fileprivate func outcome(despite failure: GrepvineError, until deadline: Instant) async throws
        -> Outcome
    {
        if !KeyOperations.isFenced {
            do {
                return try await client.flights.outcome(
                    .uncached(isOptional: rules.isOptional), of: lookup, as: Value.self,
                    until: deadline
                ) { _ in
                    await runUncached(after: failure, until: SystemClock.instant() + timeLimit)
                }
            } catch is CacheFailure {}
        }
        let outcome = await runUncached(after: failure, until: deadline)
        try Task.checkCancellation()
        try outcome.check()
        return outcome
    }
}
