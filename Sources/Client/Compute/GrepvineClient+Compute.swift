public import GrepvineDistCore
import GrepvineTransport

/// Reading a key and computing its value after a miss.
extension Client {
    /// Returns the value of a key, and computes and stores it if the key is missing.
    ///
    /// Concurrent callers in all processes share one computation, which runs under a lease. If its
    /// process dies, another caller takes over. The result is not stored if the key is written or
    /// deleted meanwhile. If the cluster is unavailable, the callers in this client share a
    /// computation whose result is not stored. <doc:CachingPatterns> has the details.
    ///
    /// - Parameters:
    ///   - key: The key, 1 to 65,535 bytes.
    ///   - expiration: When a computed value stops being fresh: `.never`, `.at` a time, or `.after`
    ///     a positive duration.
    ///   - staleWhileRevalidate: How long the value is kept after `expiration`. During that time a
    ///     call returns it at once, and starts one refresh in the background.
    ///   - timeout: The time limit for the call, including waiting and computing, or nil for the
    ///     configuration's `computeTimeout`.
    ///   - compute: Produces the value. It runs in a task of its own, which continues when its
    ///     callers time out or are cancelled.
    /// - Returns: The stored or computed value.
    /// - Throws: The error thrown by the computation that the call shared, `CancellationError`, or
    ///   a `GrepvineFailure`: `timedOut`, `tooLarge` if the computed value cannot be stored, or the
    ///   failure of a request.
    public func getOrCompute(
        _ key: some GrepvineKeyConvertible, expiration: GrepvineExpiration = .never,
        staleWhileRevalidate: Duration = .zero, timeout: Duration? = nil,
        _ compute: @escaping @Sendable () async throws -> [UInt8]
    ) async throws -> [UInt8] {
        let policy = try Computation.Policy(.bytes, expiration, staleWhileRevalidate, nil)
        return Self.present(try await value(of: key.grepvineKey, policy, timeout, compute))
    }

    /// Returns the value of a key, and computes it if it is missing and not known to be absent.
    ///
    /// If `compute` returns nil, calls return nil without computing for up to `notFoundTTL`, which
    /// must be positive and counts as at most ten minutes. A write or delete of the key ends that
    /// time. The other parameters and the failures are those of
    /// ``getOrCompute(_:expiration:staleWhileRevalidate:timeout:_:)``.
    public func getOrCompute(
        _ key: some GrepvineKeyConvertible, expiration: GrepvineExpiration = .never,
        staleWhileRevalidate: Duration = .zero, notFoundTTL: Duration, timeout: Duration? = nil,
        _ compute: @escaping @Sendable () async throws -> [UInt8]?
    ) async throws -> [UInt8]? {
        let policy = try Computation.Policy(.bytes, expiration, staleWhileRevalidate, notFoundTTL)
        return try await value(of: key.grepvineKey, policy, timeout, compute)
    }

    /// Returns the value of a key decoded from JSON, and computes and stores it if it is missing.
    ///
    ///     let user = try await client.getOrCompute("user:7", as: User.self) {
    ///         try await database.user(7)
    ///     }
    ///
    /// The call fails with `badValue` if the value cannot be encoded, or decoded as `type`. The
    /// other parameters and failures are those of
    /// ``getOrCompute(_:expiration:staleWhileRevalidate:timeout:_:)``.
    public func getOrCompute<Value: Codable & Sendable>(
        _ key: some GrepvineKeyConvertible, as type: Value.Type,
        expiration: GrepvineExpiration = .never, staleWhileRevalidate: Duration = .zero,
        timeout: Duration? = nil, _ compute: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        let policy = try Computation.Policy(.json, expiration, staleWhileRevalidate, nil)
        return Self.present(try await value(of: key.grepvineKey, type, policy, timeout, compute))
    }

    /// Returns the value of a key decoded from JSON, and computes it if it is missing and not known
    /// to be absent.
    ///
    /// The call fails with `badValue` if the value cannot be encoded, or decoded as `type`. The
    /// other parameters and failures are those of
    /// ``getOrCompute(_:expiration:staleWhileRevalidate:notFoundTTL:timeout:_:)``.
    public func getOrCompute<Value: Codable & Sendable>(
        _ key: some GrepvineKeyConvertible, as type: Value.Type,
        expiration: GrepvineExpiration = .never, staleWhileRevalidate: Duration = .zero,
        notFoundTTL: Duration, timeout: Duration? = nil,
        _ compute: @escaping @Sendable () async throws -> Value?
    ) async throws -> Value? {
        let policy = try Computation.Policy(.json, expiration, staleWhileRevalidate, notFoundTTL)
        return try await value(of: key.grepvineKey, type, policy, timeout, compute)
    }

    private static func present<Value>(_ value: Value?) -> Value {
        guard let value else { preconditionFailure("a call without notFoundTTL got no value") }
        return value
    }

    private func value<Value: Codable & Sendable>(
        of key: Key, _ type: Value.Type, _ policy: Computation.Policy, _ timeout: Duration?,
        _ compute: @escaping @Sendable () async throws -> Value?
    ) async throws -> Value? {
        let bytes = try await value(of: key, policy, timeout) {
            try await compute().map { try self.encodeJSON($0) }
        }
        return try bytes.map { try decodeJSON($0, of: key, as: type) }
    }

    private func value(
        of key: Key, _ policy: Computation.Policy, _ timeout: Duration?,
        _ compute: @escaping @Sendable () async throws -> [UInt8]?
    ) async throws -> [UInt8]? {
        let cached = try cachedEntry(of: key, nil)
        if let entry = cached ?? nil, !isStale(entry, policy) { return hit(entry) }
        return try await observe(.getOrCompute) {
            try await value(of: key, cached: cached, policy, timeout, compute)
        }
    }

    private func hit(_ entry: Entry) -> [UInt8] {
        instruments?.increment(.computeHits)
        return entry.value
    }

    /// Continues a call for which the near cache has no fresh value. `cached` is its answer.
    private func value(
        of key: Key, cached: Entry??, _ policy: Computation.Policy, _ timeout: Duration?,
        _ compute: @escaping @Sendable () async throws -> [UInt8]?
    ) async throws -> [UInt8]? {
        let timeout = timeout?.clamped ?? configuration.computeTimeout
        let deadline = SystemClock.instant() + timeout
        // A caller with a short timeout must not end a computation that others share.
        let computation = Computation(
            client: self, key: key, policy: policy,
            timeLimit: max(timeout, configuration.computeTimeout), compute: compute)
        do {
            let entry = if let cached { cached } else { try await lookUp(key, within: timeout) }
            return try await value(replacing: entry, by: computation, until: deadline)
        } catch let outage as Computation.Outage {
            let id = FlightTable.ID(
                key: key, acceptsNotFound: policy.notFoundTTL != nil, isUncached: true)
            return try await flights.result(of: id, until: deadline) { _ in
                await computation.runUncached(after: outage.cause)
            }
        }
    }

    /// Whether `getOrCompute` runs its closure without the cluster after this failure.
    func computes(despite failure: Failure) -> Bool {
        configuration.computesDuringOutage && failure.isRetryable && failure.code != .rateLimited
    }

    /// Reads a key, and leaves half of the time for computing it in case the read times out.
    private func lookUp(_ key: Key, within timeout: Duration) async throws -> Entry? {
        let hasFallback = configuration.computesDuringOutage
        let limit = min(hasFallback ? timeout / 2 : timeout, configuration.timeout)
        do {
            return try await fetch(key, nil, nil, limit, failsFast: hasFallback)
        } catch let failure as Failure where computes(despite: failure) {
            // A read is overloaded by too many callers, who would overload their database too.
            guard failure.code != .overloaded else { throw failure }
            throw Computation.Outage(cause: failure)
        }
    }

    private func value(
        replacing entry: Entry?, by computation: Computation, until deadline: Instant
    )
        async throws -> [UInt8]?
    {
        let (key, policy) = (computation.key, computation.policy)
        if let entry, !isStale(entry, policy) { return hit(entry) }
        if let entry {
            instruments?.increment(.computeStaleHits)
            flights.refresh(key) {
                var computation = computation
                await computation.refresh()
            }
            return entry.value
        }
        instruments?.increment(.computeMisses)
        let id = FlightTable.ID(key: key, acceptsNotFound: policy.notFoundTTL != nil)
        return try await flights.result(of: id, until: deadline) { detach in
            var computation = computation
            return await computation.fill(detach: detach)
        }
    }

    private func isStale(_ entry: Entry, _ policy: Computation.Policy) -> Bool {
        guard policy.staleWindow > .zero, let expiry = entry.expiry else { return false }
        return expiry - (SystemClock.wall() + flights.clockOffset) <= policy.staleWindow
    }
}

extension Computation.Policy {
    fileprivate init(
        _ type: ContentType, _ expiration: Expiration, _ stale: Duration, _ notFoundTTL: Duration?
    ) throws(Failure) {
        func invalid(_ text: String) -> Failure {
            Failure(.badRequest, text + "; nothing was sent")
        }
        let (stale, notFoundTTL) = (stale.clamped, notFoundTTL?.clamped)
        if expiration == .keep { throw invalid("a computed value has no expiry to keep") }
        if case .after(let ttl) = expiration, ttl <= .zero {
            throw invalid("the time to live is \(ttl.clamped), it must be positive")
        }
        if stale < .zero { throw invalid("staleWhileRevalidate is \(stale), the minimum is 0") }
        if let notFoundTTL, notFoundTTL <= .zero {
            throw invalid("notFoundTTL is \(notFoundTTL), it must be positive")
        }
        self.init(
            contentType: type, expiration: expiration, staleWindow: stale, notFoundTTL: notFoundTTL)
    }
}
