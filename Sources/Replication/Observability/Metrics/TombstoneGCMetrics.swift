/// Tombstone GC counters since the node started.
package struct TombstoneGCMetrics: Sendable {
    /// Rounds coordinated by this node that completed, and that were abandoned.
    package var completedRounds: UInt64 = 0
    package var abandonedRounds: UInt64 = 0
    /// Partitions whose old records this node dropped and copied again, because the other owners
    /// had purged tombstones without it.
    package var partitionResets: UInt64 = 0
    /// Tombstones and expired values that were purged.
    package var purged: UInt64 = 0
    /// Writes, and records copied from peers, that were rejected as below the purge horizon.
    package var rejectedWrites: UInt64 = 0
    package var rejectedCopies: UInt64 = 0

    package init() {}
}
