package import GrepvineDistCore

/// Counters of the streams of changes that a node coordinates.
package struct FeedMetrics: Hashable, Sendable {
    /// Entries about which the key's other owners were asked.
    package var inspections: UInt64 = 0
    package var gaps: [FeedGap.Reason: UInt64] = [:]
}
