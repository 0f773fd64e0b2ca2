/// Tombstone GC counters since the node started.
package struct TombstoneGCMetrics: Sendable {
    /// Partitions whose old records this node dropped and copied again, because the other owners
    /// had purged tombstones without it.
    package var partitionResets: UInt64 = 0
    /// Writes that were rejected as below the purge horizon.
    package var rejectedWrites: UInt64 = 0
}
