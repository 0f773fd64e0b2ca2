public import GrepvineDistCore

/// Reads through the near cache.
extension GrepvineClient {
    /// The counters and the size of the near cache, or nil if the configuration has none.
    public var nearCacheStatistics: GrepvineNearCacheStatistics? { nearCache?.statistics }

    /// Returns the cached result of a read, which is `.some(nil)` for an absent key, or nil if the
    /// read must go to the cluster.
    @inline(__always)
    func cachedEntry(
        of key: some GrepvineKeyConvertible, _ consistency: GrepvineConsistency?,
        atLeast: GrepvineVersion? = nil
    ) throws -> GrepvineEntry?? {
        guard let nearCache, consistency == nil else { return nil }
        try Task.checkCancellation()
        return nearCache.lookup(key, atLeast: atLeast)
    }

    /// Returns the request for a read that `cachedEntry` has not answered.
    @inline(__always)
    func readRequest(
        for key: GrepvineKey, _ consistency: GrepvineConsistency?, atLeast: GrepvineVersion? = nil
    ) -> TypedRequest<GrepvineEntry?> {
        guard let nearCache, consistency == nil, nearCache.covers(key) else {
            return .entry(of: key, consistency ?? configuration.readConsistency, atLeast: atLeast)
        }
        return .trackedEntry(of: key, atLeast: atLeast)
    }

    /// Returns the level of a write, or nil for the cluster's default.
    @inline(__always)
    func writeLevel(of key: GrepvineKey, _ consistency: GrepvineConsistency?)
        -> GrepvineConsistency?
    {
        if let consistency { return consistency }
        guard let level = configuration.writeConsistency else { return nil }
        return nearCache?.writeLevel(of: key, default: level) ?? level
    }

    /// Reads a key for a session: through the near cache if it covers the key and a quorum is
    /// available, and otherwise from one owner.
    func getFromCacheOrOneOwner(
        _ key: GrepvineKey, atLeast: GrepvineVersion?, timeout: Duration?
    ) async throws -> GrepvineEntry? {
        if nearCache?.covers(key) == true {
            do {
                return try await get(key, atLeast: atLeast, timeout: timeout)
            } catch let failure as GrepvineFailure where failure.code == .unavailable {}
        }
        return try await get(key, consistency: .one, atLeast: atLeast, timeout: timeout)
    }
}
