public import GrepvineDistCore
import GrepvineTransport

/// Reading a key and computing its value after a miss.
extension GrepvineClient {
    /// Returns the value of a key, and computes and stores it if the key is missing.
    ///
    /// Concurrent callers in all processes share one computation, which runs under a lease. If its
    /// process dies, another caller takes over. The result is not stored if the key is written or
    /// deleted meanwhile. A value that cannot be read is a miss, and a result that cannot be stored
    /// is returned nevertheless. <doc:CachingPatterns> has the details.
    ///
    /// - Parameters:
    ///   - key: The key, 1 to 65,535 bytes.
    ///   - expiration: When a computed value stops being fresh: `.never`, `.at` a time, or `.after`
    ///     a positive duration.
    ///   - staleWhileRevalidate: How long the value is kept after `expiration`. During that time a
    ///     call returns it at once, and starts one refresh in the background.
    ///   - tags: The value's tags, for ``invalidate(tag:timeout:)``. All calls for a key must give
    ///     the same ones.
    ///   - timeout: The time limit for the call, including waiting and computing, or nil for the
    ///     configuration's `computeTimeout`.
    ///   - compute: Produces the value. It runs in a task of its own, which continues when its
    ///     callers time out or are cancelled.
    /// - Returns: The stored or computed value.
    /// - Throws: The error thrown by the computation that the call shared, `CancellationError`,
    ///   `timedOut`, or a refusal of the credentials or of a permission.
    public func getOrCompute(
        _ key: some GrepvineKeyConvertible, expiration: GrepvineExpiration = .never,
        staleWhileRevalidate: Duration = .zero, tags: [String] = [], timeout: Duration? = nil,
        _ compute: @escaping @Sendable () async throws -> [UInt8]
    ) async throws -> [UInt8] {
        let policy = ComputePolicy().with(expiration, staleWhileRevalidate, nil, tagSet(tags))
        return Self.present(try await value(of: key.grepvineKey, policy, timeout, compute))
    }

    /// Returns the value of a key, and computes it if it is missing and not known to be absent.
    ///
    /// If `compute` returns nil, calls return nil without computing for up to `notFoundTTL`, which
    /// must be positive and counts as at most ten minutes. A write or delete of the key ends that
    /// time. The other parameters and the failures are those of
    /// ``getOrCompute(_:expiration:staleWhileRevalidate:tags:timeout:_:)``.
    public func getOrCompute(
        _ key: some GrepvineKeyConvertible, expiration: GrepvineExpiration = .never,
        staleWhileRevalidate: Duration = .zero, notFoundTTL: Duration, tags: [String] = [],
        timeout: Duration? = nil,
        _ compute: @escaping @Sendable () async throws -> [UInt8]?
    ) async throws -> [UInt8]? {
        let policy = ComputePolicy().with(
            expiration, staleWhileRevalidate, notFoundTTL, tagSet(tags))
        return try await value(of: key.grepvineKey, policy, timeout, compute)
    }

    /// Returns the value of a key decoded from JSON, and computes and stores it if it is missing.
    ///
    ///     let user = try await client.getOrCompute("user:7", as: User.self) {
    ///         try await database.user(7)
    ///     }
    ///
    /// A stored value that cannot be decoded as `type` is computed again and replaced. The other
    /// parameters and failures are those of
    /// ``getOrCompute(_:expiration:staleWhileRevalidate:tags:timeout:_:)``.
    public func getOrCompute<Value: Codable & Sendable>(
        _ key: some GrepvineKeyConvertible, as type: Value.Type,
        expiration: GrepvineExpiration = .never, staleWhileRevalidate: Duration = .zero,
        tags: [String] = [], timeout: Duration? = nil,
        _ compute: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        let policy = ComputePolicy<Value>(json: self)
            .with(expiration, staleWhileRevalidate, nil, tagSet(tags))
        return Self.present(try await value(of: key.grepvineKey, policy, timeout, compute))
    }

    /// Returns the value of a key decoded from JSON, and computes it if it is missing and not known
    /// to be absent.
    ///
    /// A stored value that cannot be decoded as `type` is computed again and replaced. The other
    /// parameters and failures are those of
    /// ``getOrCompute(_:expiration:staleWhileRevalidate:notFoundTTL:tags:timeout:_:)``.
    public func getOrCompute<Value: Codable & Sendable>(
        _ key: some GrepvineKeyConvertible, as type: Value.Type,
        expiration: GrepvineExpiration = .never, staleWhileRevalidate: Duration = .zero,
        notFoundTTL: Duration, tags: [String] = [], timeout: Duration? = nil,
        _ compute: @escaping @Sendable () async throws -> Value?
    ) async throws -> Value? {
        let policy = ComputePolicy<Value>(json: self)
            .with(expiration, staleWhileRevalidate, notFoundTTL, tagSet(tags))
        return try await value(of: key.grepvineKey, policy, timeout, compute)
    }

    private static func present<Value>(_ value: Value?) -> Value {
        guard let value else { preconditionFailure("a call without notFoundTTL got no value") }
        return value
    }

    func tagSet(_ names: [String]) -> TagSet { TagSet(names, prefix: configuration.tagKeyPrefix) }

    private func value<Value>(
        of key: GrepvineKey, _ policy: ComputePolicy<Value>, _ timeout: Duration?,
        _ compute: @escaping @Sendable () async throws -> Value?
    ) async throws -> Value? {
        let cached = try cachedEntry(of: key, policy.tags)
        if let entry = cached ?? nil, !isStale(entry, policy), let value = policy.value(of: entry) {
            instruments?.increment(.computeHits)
            return value
        }
        let timeout = timeout?.clamped ?? configuration.computeTimeout
        let deadline = SystemClock.instant() + timeout
        // A caller with a short timeout must not end a computation that others share.
        let computation = Computation(
            client: self, key: key, policy: policy,
            timeLimit: max(timeout, configuration.computeTimeout), compute: compute)
        return try await observe(.getOrCompute) {
            do {
                if let problem = policy.problem { throw CacheFailure(cause: problem) }
                let entry =
                    if let cached { cached } else { try await lookUp(key, policy.tags, timeout) }
                return try await value(replacing: entry, by: computation, until: deadline)
            } catch let failure as CacheFailure {
                return try await value(despite: failure.cause, by: computation, until: deadline)
            }
        }
    }

    /// Returns the near cache's answer, in which an invalidated value is absent.
    private func cachedEntry(of key: GrepvineKey, _ tags: TagSet) throws -> GrepvineEntry?? {
        guard let cached = try cachedEntry(of: key, nil) else { return nil }
        guard let entry = cached, !tags.isEmpty else { return .some(cached) }
        var entries: [GrepvineKey: GrepvineEntry] = [:]
        for key in tags.keys(toCheck: [key]) {
            guard let entry = try cachedEntry(of: key, nil) else { return nil }
            entries[key] = entry
        }
        return .some(tags.isCurrent(entry.version, of: key, in: entries) ? entry : nil)
    }

    /// Reads a key, and leaves half of the time for computing it in case the read times out.
    /// Callers share the first read that is sent after their call, so each sees its own writes.
    private func lookUp(_ key: GrepvineKey, _ tags: TagSet, _ timeout: Duration) async throws
        -> GrepvineEntry?
    {
        let hasFallback = configuration.computesDuringOutage
        let deadline = SystemClock.instant() + (hasFallback ? timeout / 2 : timeout)
        do {
            return try await flights.result(
                .read, of: key, tags, as: GrepvineEntry.self, until: deadline
            ) {
                _ in
                let sentAt = SystemClock.instant()
                do {
                    async let others = self.get(tags.keys(toCheck: [key]))
                    var entry = try await self.fetch(key, nil, nil, nil, failsFast: hasFallback)
                    if let version = entry?.version,
                        !tags.isCurrent(version, of: key, in: try await others)
                    {
                        entry = nil
                    }
                    return FlightTable.Outcome(entry, validAt: sentAt)
                } catch {
                    return FlightTable.Outcome(error)
                }
            }
        } catch let failure as GrepvineFailure where computes(despite: failure) {
            throw CacheFailure(cause: failure)
        }
    }

    private func value<Value>(
        replacing entry: GrepvineEntry?, by computation: Computation<Value>, until deadline: Instant
    ) async throws -> Value? {
        let (key, policy) = (computation.key, computation.policy)
        if let entry, let value = policy.value(of: entry) {
            let isStale = isStale(entry, policy)
            instruments?.increment(isStale ? .computeStaleHits : .computeHits)
            guard isStale else { return value }
            flights.refresh(key) {
                var computation = computation
                await computation.refresh()
            }
            return value
        }
        if entry != nil { instruments?.increment(.unreadableValues) }
        instruments?.increment(.computeMisses)
        return try await flights.result(
            .computation(acceptsNotFound: policy.notFoundTTL != nil), of: key, policy.tags,
            as: Value.self, until: deadline
        ) { detach in
            var computation = computation
            return await computation.fill(detach: detach)
        }
    }

    /// Computes a value without the cluster. A client that has shut down has no flights to share.
    private func value<Value>(
        despite failure: GrepvineFailure, by computation: Computation<Value>,
        until deadline: Instant
    ) async throws -> Value? {
        do {
            return try await flights.result(
                .uncached(acceptsNotFound: computation.policy.notFoundTTL != nil),
                of: computation.key, computation.policy.tags, as: Value.self, until: deadline
            ) { _ in
                await computation.runUncached(after: failure)
            }
        } catch is CacheFailure {
            return try await within(nil) { try await computation.compute() }
        }
    }

    private func isStale(_ entry: GrepvineEntry, _ policy: ComputePolicy<some Sendable>) -> Bool {
        guard policy.staleWindow > .zero, let expiry = entry.expiry else { return false }
        return expiry - (SystemClock.wall() + flights.clockOffset) <= policy.staleWindow
    }
}
