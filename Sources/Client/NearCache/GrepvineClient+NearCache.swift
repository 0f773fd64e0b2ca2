public import GrepvineDistCore

extension Client {
    /// The counters and the size of the near cache, or nil if the configuration has none.
    public var nearCacheStatistics: GrepvineNearCacheStatistics? {
        configuration.nearCache.map { _ in GrepvineNearCacheStatistics() }
    }
}
