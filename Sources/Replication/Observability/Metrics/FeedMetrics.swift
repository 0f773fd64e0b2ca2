package import GrepvineDistCore

/// Counters of the streams of changes that a node coordinates.
package struct FeedMetrics: Hashable, Sendable {
    /// Changes and hits that were delivered.
    package var events: UInt64 = 0
    /// Entries that were dropped, mostly as copies of a delivered version.
    package var duplicates: UInt64 = 0
    /// Entries about which the key's other owners were asked.
    package var inspections: UInt64 = 0
    /// Subscriptions to a journal that timed out or were refused.
    package var failedSubscriptions: UInt64 = 0
    package var gaps: [GrepvineGap.Reason: UInt64] = [:]
}
