public import GrepvineDistCore

/// Get-or-compute for the values of a namespace.
extension GrepvineNamespace {
    /// Returns a value, and computes and stores it if it is missing. Concurrent callers in all
    /// processes share one computation; see <doc:CachingPatterns>.
    public func getOrCompute(
        _ id: String, expiration: GrepvineExpiration = .never,
        staleWhileRevalidate: Duration = .zero, timeout: Duration? = nil,
        _ compute: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        try await client.getOrCompute(
            key(for: id), as: Value.self, expiration: expiration,
            staleWhileRevalidate: staleWhileRevalidate, timeout: timeout, compute)
    }

    /// Returns a value, and computes it if it is missing and not known to be absent. If `compute`
    /// returns nil, calls return nil without computing for up to `notFoundTTL`.
    public func getOrCompute(
        _ id: String, expiration: GrepvineExpiration = .never,
        staleWhileRevalidate: Duration = .zero, notFoundTTL: Duration, timeout: Duration? = nil,
        _ compute: @escaping @Sendable () async throws -> Value?
    ) async throws -> Value? {
        try await client.getOrCompute(
            key(for: id), as: Value.self, expiration: expiration,
            staleWhileRevalidate: staleWhileRevalidate, notFoundTTL: notFoundTTL, timeout: timeout,
            compute)
    }
}
