import GrepvineDistCore
import GrepvineGossip

/// Detects that this replica may have missed writes, and that it has caught up (G2).
extension LocalReplica {
    private static let longestPause = Duration.seconds(1)

    /// Moves the context's time to `next`. A node wakes ten times a second, so a gap that is long
    /// enough for peers to retry means that it was paused and may have missed writes.
    mutating func advance(to next: Moment, _ context: inout NodeContext) {
        guard next != context.now else { return }
        let longest = max(.milliseconds(150), min(Self.longestPause, context.timeouts.retry))
        let wasPaused = next.instant - context.now.instant >= longest
        context.now = next
        if wasPaused { noteAbsence(context) }
    }

    /// Records that every owned partition may lack writes acknowledged before now.
    mutating func noteAbsence(_ context: borrowing NodeContext) {
        guard let topology = context.topology, topology.ownersPerPartition > 1 else { return }
        for partition in topology.partitions(ownedBy: context.id) { noteMissed(partition, context) }
        partitions.compareSoon()
    }

    /// Marks a partition as behind if a majority of its owners has been unreachable for a second,
    /// since they can acknowledge writes without this node. Must be called periodically.
    mutating func noteIsolation(_ context: borrowing NodeContext) {
        let unheard = unheardOwners(context)
        guard !unheard.isEmpty, let topology = context.topology else {
            return partitions.endIsolation()
        }
        guard partitions.continueIsolation(now: context.now.instant) >= Self.longestPause else {
            return
        }
        let majority = Consistency.quorum.needed(of: topology.ownersPerPartition)
        for partition in topology.partitions(ownedBy: context.id)
        where topology.owners(of: partition).count(where: unheard.contains) >= majority {
            noteMissed(partition, context)
        }
    }

    /// Returns the members that are disconnected or not alive, or an empty set if they are too few
    /// to form a write quorum.
    private func unheardOwners(_ context: borrowing NodeContext) -> Set<NodeID> {
        guard let topology = context.topology, topology.ownersPerPartition > 2 else { return [] }
        let majority = Consistency.quorum.needed(of: topology.ownersPerPartition)
        let unheard = Set(
            topology.members.map(\.id).filter { member in
                guard member != context.id else { return false }
                guard let peer = context.peers[member] else { return true }
                return !peer.isLinked || peer.liveness != .alive
            })
        return unheard.count >= majority ? unheard : []
    }

    /// Records that the partition may lack acknowledged writes.
    ///
    /// - Parameter delay: writes acknowledged up to this long from now may also be missing.
    mutating func noteMissed(
        _ partition: Partition, delay: Duration = .zero, _ context: borrowing NodeContext
    ) {
        partitions.fellBehind(in: partition, before: context.now.instant + delay)
    }

    /// Records that this replica has everything that `owner` had in these partitions at `instant`.
    /// A write at QUORUM or ALL is on a majority, so a partition has caught up once RF − W other
    /// owners (at least one) have matched. Writes at ONE may still be missing.
    mutating func confirm(
        _ partitions: some Sequence<Partition>, by owner: NodeID, at instant: Instant,
        _ context: borrowing NodeContext
    ) {
        guard self.partitions.behindCount > 0, let owners = context.topology?.ownersPerPartition,
            context.gossip.member(owner)?.metadata.recovering == 0
        else { return }
        let needed = max(1, owners - Consistency.quorum.needed(of: owners))
        for partition in partitions {
            self.partitions.matched(partition, with: owner, at: instant, needed: needed)
        }
    }
}
