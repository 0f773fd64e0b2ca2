/// Eviction counters since startup, by cause.
package struct EvictionCounts: Hashable, Sendable {
    /// Values evicted because they had not been read recently.
    package var unread: UInt64 = 0
    package var expired: UInt64 = 0
    /// Values evicted because another owner of the partition reported that it had evicted them.
    package var byPeer: UInt64 = 0
    /// Values spilled to disk. These remain readable and are not included in `total`.
    package var spilled: UInt64 = 0

    package var total: UInt64 { unread + expired + byPeer }
}
