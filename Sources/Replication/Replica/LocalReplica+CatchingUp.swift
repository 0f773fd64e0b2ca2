package import GrepvineDistCore
import GrepvineGossip
import GrepvineStorage

/// Detects that this replica may have missed writes, and that it has caught up (rule G2).
extension LocalReplica {
    private static let maxSilence = Duration.seconds(1)

    /// Advances the node's current time to `next`. A node wakes ten times a second, so a jump that
    /// is long enough for peers to retry their requests means that the process was paused and may
    /// have missed writes.
    package mutating func advance(to next: MonotonicAndWallTime, _ context: inout NodeContext) {
        guard next != context.now else { return }
        let threshold = max(.milliseconds(150), min(Self.maxSilence, context.timeouts.retry))
        let wasPaused = next.instant - context.now.instant >= threshold
        context.now = next
        store.keyChanges.journal?.now = next.wall
        if wasPaused { markAllBehind(context) }
    }

    /// Records that every owned partition may lack writes acknowledged before now.
    mutating func markAllBehind(_ context: borrowing NodeContext) {
        guard let topology = context.topology, topology.maxOwnersPerPartition > 1 else { return }
        for partition in topology.partitions(ownedBy: context.id) { markBehind(partition, context) }
        partitions.compareSoon()
    }

    /// Marks a partition as behind if a majority of its owners has been unreachable for a second,
    /// since they can acknowledge writes without this node. Must be called periodically.
    package mutating func checkIsolation(_ context: borrowing NodeContext) {
        let unreachable = unreachableMajority(context)
        guard !unreachable.isEmpty, let topology = context.topology else {
            return partitions.endIsolation()
        }
        guard partitions.continueIsolation(now: context.now.instant) >= Self.maxSilence else {
            return
        }
        for partition in topology.partitions(ownedBy: context.id) {
            let count = topology.owners(of: partition).count(where: unreachable.contains)
            guard count >= topology.repliesNeeded(at: .quorum, for: partition) else { continue }
            markBehind(partition, context)
        }
    }

    /// Returns the members that are disconnected or not alive, or an empty set if they are too few
    /// to form a write quorum.
    private func unreachableMajority(_ context: borrowing NodeContext) -> Set<NodeID> {
        guard let topology = context.topology, topology.maxOwnersPerPartition > 2 else { return [] }
        let majority = Consistency.quorum.repliesNeeded(of: max(3, topology.ownersPerPartition))
        let unreachable = Set(
            topology.members.map(\.id).filter { member in
                guard member != context.id else { return false }
                guard let peer = context.peers[member] else { return true }
                return !peer.isConnected || peer.liveness != .alive
            })
        return unreachable.count >= majority ? unreachable : []
    }

    /// Records that the partition may lack acknowledged writes.
    ///
    /// - Parameter delay: writes acknowledged up to this long from now may also be missing.
    mutating func markBehind(
        _ partition: Partition, delay: Duration = .zero, _ context: borrowing NodeContext
    ) {
        // No write is acknowledged without a sole owner, and no comparison could clear its mark.
        guard context.isOwner(of: partition), !context.isUnreplicated(partition) else { return }
        partitions.markBehind(in: partition, before: context.now.instant + delay)
    }

    /// Records that this replica has everything that `owner` had in these partitions at `instant`.
    /// A write at QUORUM or ALL is on a majority, so a partition has caught up once RF − W other
    /// owners (at least one) have matched. Writes at ONE may still be missing.
    mutating func recordMatch(
        _ partitions: some Sequence<Partition>, by owner: NodeID, at instant: Instant,
        _ context: borrowing NodeContext
    ) {
        guard self.partitions.behindCount > 0, let topology = context.topology,
            context.gossip.member(owner)?.metadata.recovering == 0
        else { return }
        for partition in partitions {
            let needed = max(1, topology.maxStaleOwners(of: partition))
            self.partitions.recordMatch(partition, with: owner, at: instant, needed: needed)
        }
    }
}
