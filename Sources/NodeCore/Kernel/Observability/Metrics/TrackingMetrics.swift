/// Counters of client-side caching and of the source of changes.
package struct TrackingMetrics: Hashable, Sendable {
    /// Keys that were invalidated because a table was full.
    package var evictions: UInt64 = 0
    package var brokenStreams: UInt64 = 0
}
