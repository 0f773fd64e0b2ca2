package import GrepvineDistCore
import GrepvineStorage

/// Detects that this node was paused or cut off, so that its replica may have missed writes (rule
/// G2) and reads (rule E2).
package struct AbsenceDetector {
    /// The time after which a node that was paused or cut off counts as absent. It then leaves
    /// evictions to the other owners, which have seen the reads that it has missed.
    private static let maxSilence = Duration.seconds(1)
    /// The shortest pause that counts. A node that is not paused wakes every 100 ms.
    private static let minPauseMilliseconds: Int64 = 150

    /// Since when a majority of the other owners has been unreachable.
    private var isolatedSince: Instant?

    package init() {}

    /// Advances the node's current time to `next`. A node wakes ten times a second, so a jump that
    /// is long enough for peers to retry their requests means that the process was paused and may
    /// have missed writes.
    package static func advance(
        to next: MonotonicAndWallTime, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard next != context.now else { return }
        let pause = next.instant - context.now.instant
        context.advance(to: next)
        replica.store.keyChanges.journal?.now = next.wall
        guard pause.wholeMilliseconds >= minPauseMilliseconds,
            pause >= min(maxSilence, context.timeouts.retry)
        else { return }
        replica.partitions.lease.update(context)
        replica.markAllBehind(context)
        if pause >= maxSilence { replica.recordAbsence(context) }
    }

    /// Marks a partition as behind if a majority of its owners has been unreachable for a second,
    /// since they can acknowledge writes without this node. Must be called periodically.
    package mutating func checkIsolation(_ context: NodeContext, _ replica: LocalReplica) {
        let unreachable = unreachableMajority(context)
        guard !unreachable.isEmpty, let topology = context.topology else {
            isolatedSince = nil
            return
        }
        let since = isolatedSince ?? context.now.instant
        isolatedSince = since
        guard context.now.instant - since >= Self.maxSilence else { return }
        if unreachable.count * 2 > topology.members.count { replica.recordAbsence(context) }
        for partition in topology.partitions(ownedBy: context.id) {
            let count = topology.owners(of: partition).count(where: unreachable.contains)
            guard count >= topology.repliesNeeded(at: .quorum, for: partition) else { continue }
            replica.markBehind(partition, context)
        }
    }

    /// Returns the members that are disconnected or not alive, or an empty set if they are too few
    /// to form a write quorum.
    private func unreachableMajority(_ context: NodeContext) -> Set<NodeID> {
        guard let topology = context.topology, topology.maxOwnersPerPartition > 2 else { return [] }
        let majority = GrepvineConsistency.quorum.repliesNeeded(
            of: max(3, topology.ownersPerPartition))
        let unreachable = Set(
            topology.members.map(\.id).filter { member in
                guard member != context.id else { return false }
                guard let peer = context.peers[member] else { return true }
                return !peer.isConnected || peer.liveness != .alive
            })
        return unreachable.count >= majority ? unreachable : []
    }
}
