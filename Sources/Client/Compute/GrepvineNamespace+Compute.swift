public import GrepvineDistCore

/// Get-or-compute for the values of a namespace.
extension GrepvineNamespace {
    /// Returns a value, and computes and stores it if it is missing. Concurrent callers in all
    /// processes share one computation; see <doc:CachingPatterns>.
    public func getOrCompute(
        _ id: String, expiration: GrepvineExpiration = .never,
        staleWhileRevalidate: Duration = .zero, tags: [String] = [], timeout: Duration? = nil,
        _ compute: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        try await client.getOrCompute(
            key(for: id), as: Value.self, expiration: expiration,
            staleWhileRevalidate: staleWhileRevalidate, tags: tags, timeout: timeout, compute)
    }

    /// Returns a value, and computes it if it is missing and not known to be absent. If `compute`
    /// returns nil, calls return nil without computing for up to `notFoundTTL`.
    public func getOrCompute(
        _ id: String, expiration: GrepvineExpiration = .never,
        staleWhileRevalidate: Duration = .zero, notFoundTTL: Duration, tags: [String] = [],
        timeout: Duration? = nil,
        _ compute: @escaping @Sendable () async throws -> Value?
    ) async throws -> Value? {
        try await client.getOrCompute(
            key(for: id), as: Value.self, expiration: expiration,
            staleWhileRevalidate: staleWhileRevalidate, notFoundTTL: notFoundTTL, tags: tags,
            timeout: timeout,
            compute)
    }

    /// Returns many values by ID, and computes those that are missing in one call of a closure. It
    /// may leave out the IDs that have no value. The result is like that of reading several IDs.
    public func getOrCompute(
        _ ids: some Sequence<String>, expiration: GrepvineExpiration = .never, tags: [String] = [],
        _ compute: (_ missing: [String]) async throws -> [String: Value]
    ) async throws -> [GrepvineKey: Value] {
        let values = try await client.getOrCompute(
            ids.map(key(for:)), as: Value.self, expiration: expiration, tags: tags
        ) { missing in
            let computed = try await compute(missing.compactMap(id(of:)))
            return Dictionary(uniqueKeysWithValues: computed.map { (key(for: $0), $1) })
        }
        let length = prefix.utf8.count
        return Dictionary(
            uniqueKeysWithValues: values.map {
                (GrepvineKey(Array($0.bytes.dropFirst(length))), $1)
            })
    }
}
