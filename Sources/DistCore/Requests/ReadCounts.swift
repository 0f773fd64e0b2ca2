/// The outcomes of the client reads that one or more nodes have served in some period.
package struct ReadCounts: Hashable, Sendable, Codable {
    package var hits: UInt64 = 0
    package var misses: UInt64 = 0
    /// The misses on keys that the serving node owns. Only an owner knows whether a key was
    /// evicted, and ownership follows a hash of the key, so these are a fair sample of the keys.
    package var sampledMisses: UInt64 = 0
    /// The sampled misses on recently evicted keys.
    package var evictedMisses: UInt64 = 0

    package init() {}

    /// The share of reads that found a value; NaN without reads.
    package var hitRatio: Double { Double(hits) / (Double(hits) + Double(misses)) }

    /// The share of misses that were on recently evicted keys; NaN without sampled misses.
    package var evictedMissRatio: Double { Double(evictedMisses) / Double(sampledMisses) }

    /// Applies an operation, such as addition, to each pair of counts.
    package func combined(with other: Self, by operation: (UInt64, UInt64) -> UInt64) -> Self {
        var result = self
        for count in [\Self.hits, \.misses, \.sampledMisses, \.evictedMisses] {
            result[keyPath: count] = operation(self[keyPath: count], other[keyPath: count])
        }
        return result
    }
}
