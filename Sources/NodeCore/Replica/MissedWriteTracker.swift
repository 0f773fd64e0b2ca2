import GrepvineDistCore
import GrepvineGossip

/// Tracks the partitions in which this replica may lack acknowledged writes because it was down,
/// paused or full. Quorum operations tolerate this. Single-replica queries such as grep use another
/// owner until a comparison shows that this replica has caught up (rule G2,
/// docs/design/replication.md).
struct MissedWriteTracker {
    /// The period in which a partition may have missed writes, and the progress in catching up.
    private struct Gap {
        /// Any missing write was acknowledged before this time.
        var end: Instant
        /// The other owners whose copy of the partition an anti-entropy comparison has found equal
        /// to this replica's since the gap ended.
        var matchedOwners: [NodeID] = []
    }

    private var gaps: [Partition: Gap] = [:]

    /// The time of the next comparison with the other owners, and the backoff after it.
    private var nextComparison = Instant.start
    private var backoff = Backoff(from: .milliseconds(200), to: .seconds(600))

    var count: Int { gaps.count }

    func contains(_ partition: Partition) -> Bool { !gaps.isEmpty && gaps[partition] != nil }

    mutating func markBehind(_ partition: Partition, before end: Instant) {
        if gaps.isEmpty { compareSoon() }
        gaps[partition] = Gap(end: max(end, gaps[partition]?.end ?? end))
    }

    /// Makes a comparison due immediately and resets the backoff.
    mutating func compareSoon() {
        nextComparison = .start
        backoff.reset()
    }

    /// Records that this replica has everything that `owner` had at `time`.
    ///
    /// - Parameter needed: how many owners must match before the partition has caught up.
    mutating func recordMatch(
        _ partition: Partition, by owner: NodeID, at time: Instant, needed: Int
    ) {
        guard let gap = gaps[partition], time >= gap.end, !gap.matchedOwners.contains(owner) else {
            return
        }
        if gap.matchedOwners.count + 1 >= needed {
            gaps[partition] = nil
        } else {
            gaps[partition]?.matchedOwners.append(owner)
        }
    }

    mutating func removeAll(where shouldRemove: (Partition) -> Bool) {
        gaps = gaps.filter { !shouldRemove($0.key) }
    }

    /// Returns true if a comparison with the other owners is due, and schedules the next one.
    mutating func takeDueComparison(now: Instant) -> Bool {
        guard !gaps.isEmpty, nextComparison <= now else { return false }
        nextComparison = now + backoff.next()
        return true
    }
}

/// Marks the partitions that may have missed writes, and those that have caught up (rule G2).
extension LocalReplica {
    /// Records that the partition may lack acknowledged writes.
    ///
    /// - Parameter delay: writes acknowledged up to this long from now may also be missing.
    func markBehind(_ partition: Partition, delay: Duration = .zero, _ context: NodeContext) {
        // No write is acknowledged without a sole owner, and no comparison could clear its mark.
        guard context.isOwner(of: partition), !context.isUnreplicated(partition) else { return }
        partitions.missed.markBehind(partition, before: context.now.instant + delay)
    }

    /// Records that this replica has everything that `owner` had in these partitions at `instant`.
    /// A write at QUORUM or ALL is on a majority, so a partition has caught up once RF − W other
    /// owners (at least one) have matched. Writes at ONE may still be missing.
    func recordMatch(
        _ partitions: some Sequence<Partition>, by owner: NodeID, at instant: Instant,
        _ context: NodeContext
    ) {
        guard self.partitions.behindCount > 0, let topology = context.topology,
            context.gossip.member(owner)?.metadata.recovering == 0
        else { return }
        for partition in partitions {
            let needed = max(1, topology.maxStaleOwners(of: partition))
            self.partitions.missed.recordMatch(partition, by: owner, at: instant, needed: needed)
        }
    }

    /// Records that every owned partition may lack writes acknowledged before now.
    func markAllBehind(_ context: NodeContext) {
        guard let topology = context.topology, topology.maxOwnersPerPartition > 1 else { return }
        for partition in topology.partitions(ownedBy: context.id) { markBehind(partition, context) }
        partitions.missed.compareSoon()
    }
}
