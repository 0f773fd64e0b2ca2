package import GrepvineDistCore
import GrepvineStorage

/// Coordinates tombstone garbage collection for the partitions of which this node is the first
/// reachable owner. Tombstones are purged only below a horizon that the owners have agreed on
/// (rules T1–T4, docs/design/deletion.md).
package struct TombstoneGC {
    /// One attempt to get a partition's owners to agree on their records up to the timestamp
    /// `limit`, so that the tombstones up to it can be purged.
    struct Round {
        let limit: HybridTimestamp
        /// The owners that must agree, including this node.
        let participants: [NodeID]
        /// The request ID of the `HorizonProposeMessage` whose replies this GC round is waiting
        /// for.
        var request: UInt64 = 0
        /// This node's digest at the time of the proposal. Every ack is compared with this
        /// snapshot: the live digest keeps changing, so matching it would not show that the
        /// participants match each other.
        var digest = PartitionDigest.empty
        /// The participants that have not replied yet, and whether any reply had a different
        /// digest.
        var waiting: Set<NodeID> = []
        var differs = false
        /// The participants that do not have the round on disk yet.
        var unsynced: Set<NodeID> = []
        var retriesLeft = 6
        /// When to retry or abandon the round.
        var deadline: Instant
        var isAwaitingAcks = true
    }

    /// An outstanding request to all live members for their watermarks: the timestamp below which
    /// each has no write in flight.
    struct WatermarkPoll {
        let request: UInt64
        var waiting: Set<NodeID>
        var lowest: HybridTimestamp
        let deadline: Instant
    }

    /// A proposal that this node has joined, and the checkpoint that will record it.
    struct UnsyncedJoin {
        let partition: Partition
        let request: UInt64
        let coordinator: NodeID
        let sequence: UInt64
    }

    /// The rounds whose participants are comparing their digests.
    var rounds: [Partition: Round] = [:]
    /// The rounds whose digests match, and which wait for checkpoints. They do not count towards
    /// `maxRounds`, so that one checkpoint covers many.
    var agreedRounds: [Partition: Round] = [:]
    var unsyncedJoins: [UnsyncedJoin] = []
    /// The limits of the rounds that this node has joined, and when their results are overdue.
    var joinedRounds: [Partition: (limit: HybridTimestamp, deadline: Instant)] = [:]
    var poll: WatermarkPoll?
    /// Partitions waiting for a GC round that purges their tombstones up to the timestamp `limit`.
    /// The last element goes next.
    var queue: [Partition] = []
    var limit = HybridTimestamp(rawValue: 0)
    /// When to next ask the members for their oldest writes in flight, which is the first step of a
    /// purge: on the regular schedule, and under memory pressure.
    var nextPoll: Instant
    var nextEarlyPoll: Instant
    /// The memory pressure from tombstones at the last check.
    var pressure = TombstonePressure.none
    /// The time at which each unreachable member was first seen to be unreachable.
    var unreachableSince: [NodeID: Instant] = [:]
    /// Unreachable members that rounds no longer wait for.
    var excluded: Set<NodeID> = []

    /// Maximum number of concurrent rounds.
    static let maxRounds = 8

    package init(now: Instant) { (nextPoll, nextEarlyPoll) = (now, now) }

    /// Number of running and queued rounds.
    package var inProgressCount: Int { rounds.count + agreedRounds.count + queue.count }
}
