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

    /// This owner may lack writes of all its partitions that others took before now.
    mutating func noteAbsence(_ context: borrowing NodeContext) {
        guard let topology = context.topology, topology.ownersPerPartition > 1 else { return }
        for partition in topology.partitions(ownedBy: context.id) { noteMissed(partition, context) }
        partitions.compareSoon()
    }

    /// This node has not heard for a second from so many other owners that they could acknowledge
    /// writes without it. To be called again while that lasts.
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

    /// The members that this node does not hear from, when they are enough for a majority.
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

    /// - Parameter delay: writes that are acknowledged by then may still be missed.
    mutating func noteMissed(
        _ partition: Partition, delay: Duration = .zero, _ context: borrowing NodeContext
    ) {
        partitions.fellBehind(in: partition, before: context.now.instant + delay)
    }

    /// This node holds all that another owner of these partitions held at a time. Each write
    /// acknowledged at QUORUM or ALL is with a majority, so it takes as many owners to tell as can
    /// be without it. One at ONE may be missed.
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
