package import GrepvineDistCore

/// Counters for greps coordinated by this node, its local searches and its grep indexes.
package struct GrepMetrics: Sendable {
    package var greps: UInt64 = 0
    /// The time from the start of each grep to its last batch.
    package var durations = LatencyHistogram()
    /// Number of incomplete results, indexed by reason.
    package var incomplete = [UInt64](
        repeating: 0, count: GrepSummary.IncompleteReason.allCases.count)
    /// The partitions whose versions a read barrier has compared, and the keys that it asked for.
    package var listedPartitions: UInt64 = 0
    package var disputedKeys: UInt64 = 0
    package var replans: UInt64 = 0
    package var hedges: UInt64 = 0
    package var hedgesWon: UInt64 = 0
    package var searches: UInt64 = 0
    package var searchesShared: UInt64 = 0
    package var searchesRejected: UInt64 = 0
    package var searchesCancelled: UInt64 = 0
    package var searchedBytes: UInt64 = 0
    package var skippedBytes: UInt64 = 0
    package var indexedBytes: UInt64 = 0
}
