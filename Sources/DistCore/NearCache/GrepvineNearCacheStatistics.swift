/// The counters of a client's near cache since the client started, and the cache's current size.
public struct GrepvineNearCacheStatistics: Hashable, Sendable {
    /// The number of reads that the cache answered, including those of absent keys.
    public package(set) var hits = 0
    /// The number of reads that the cache could not answer. Reads that bypass it are not counted.
    public package(set) var misses = 0
    /// The number of misses for which the key was cached, but its node had not confirmed it within
    /// `maxStaleness`. It grows while a node is slow or unreachable.
    package var unconfirmedMisses = 0
    /// The number of entries that a node invalidated, or that were dropped with a connection.
    public package(set) var invalidations = 0
    /// The number of entries that were evicted to stay within `maxBytes`.
    public package(set) var evictions = 0
    /// The number of keys that are cached now, including absent keys.
    public package(set) var entries = 0
    /// The memory in bytes that counts towards `maxBytes` now.
    public package(set) var bytes = 0

    package init() {}
}

extension GrepvineNearCacheStatistics {
    /// Adds the figures of another part of the same cache.
    package mutating func add(_ other: GrepvineNearCacheStatistics) {
        hits += other.hits
        misses += other.misses
        unconfirmedMisses += other.unconfirmedMisses
        invalidations += other.invalidations
        evictions += other.evictions
        entries += other.entries
        bytes += other.bytes
    }
}
