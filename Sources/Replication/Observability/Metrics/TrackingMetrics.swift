/// Counters of client-side caching and of the source of changes.
package struct TrackingMetrics: Hashable, Sendable {
    /// Keys that were invalidated because a table was full.
    package var evictions: UInt64 = 0
    /// Keys that were invalidated because their owners did not confirm them in time.
    package var unconfirmedKeys: UInt64 = 0
    package var brokenStreams: UInt64 = 0
    /// Changes that did not fit into the store's buffer or that of keyspace notifications.
    package var droppedChanges: UInt64 = 0
}
