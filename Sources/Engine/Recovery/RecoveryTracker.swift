package import GrepvineDistCore

/// Tracks which partitions are still recovering after a node restarted without some acknowledged
/// writes. A recovering partition does not count towards quorums (rule R5).
///
/// Each write was acknowledged by W of the RF owners, possibly including this node. Any RF − W + 1
/// other owners include one that has the write, so reconciling with that many restores every
/// acknowledged write. Owners that are themselves recovering may lack it too, and count only once
/// all other owners have been reconciled.
package struct RecoveryTracker: Sendable {
    /// An anti-entropy exchange that recovery still needs: one partition with one peer.
    package struct Exchange: Hashable, Sendable {
        package let partition: Partition
        package let peer: NodeID
    }

    package let node: NodeID
    private var topology: Topology
    /// Recovery progress per partition; nil if the partition is in sync or not owned.
    private var progress: [ReconciledPeers?]
    /// Number of partitions that are still recovering.
    package private(set) var remaining = 0

    /// The peers that one partition was reconciled with, as bit masks over its owner list.
    private struct ReconciledPeers {
        var reconciled: UInt64 = 0
        /// The peers in `reconciled` that were not themselves recovering when their data was
        /// copied.
        var inSync: UInt64 = 0
    }

    /// Pass `isRecovering: false` for a node whose data is intact; all its partitions start in
    /// sync.
    package init(node: NodeID, topology: Topology, isRecovering: Bool) {
        self.node = node
        self.topology = topology
        progress = Array(repeating: nil, count: Partition.count)
        guard isRecovering, needed > 0 else { return }
        for partition in topology.partitions(ownedBy: node) { set(partition, ReconciledPeers()) }
    }

    /// Whether this node's replies for the partition count towards quorums.
    package func isInSync(_ partition: Partition) -> Bool {
        remaining == 0 || progress[Int(partition.number)] == nil
    }

    /// Records that all of the peer's data for the partition has been merged locally.
    package mutating func recordReconciled(
        _ partition: Partition, with peer: NodeID, isPeerInSync: Bool
    ) {
        guard peer != node, var peers = progress[Int(partition.number)],
            let ownerIndex = ownerIndex(of: peer, in: partition)
        else { return }
        peers.reconciled |= 1 << UInt64(ownerIndex)
        if isPeerInSync { peers.inSync |= 1 << UInt64(ownerIndex) }
        updateProgress(partition, peers)
    }

    /// Restarts recovery of a partition that has lost data.
    package mutating func restartRecovery(_ partition: Partition) {
        guard topology.isOwner(node, of: partition), needed > 0 else { return }
        set(partition, ReconciledPeers())
    }

    /// Returns up to `limit` exchanges to run next, ordered by partition and then by preference.
    /// Unreachable peers are skipped, since any RF − W + 1 other owners suffice.
    package func pending(limit: Int, isReachable: (NodeID) -> Bool) -> [Exchange] {
        var exchanges: [Exchange] = []
        for partition in Partition.all {
            guard exchanges.count < limit else { break }
            guard let known = progress[Int(partition.number)] else { continue }
            let peers = topology.owners(of: partition).enumerated().filter { ownerIndex, peer in
                peer != node && known.inSync & 1 << UInt64(ownerIndex) == 0 && isReachable(peer)
            }
            // Retry peers that were recovering at the last exchange; they may be in sync by now.
            let retries = peers.filter { known.reconciled & 1 << UInt64($0.offset) != 0 }
            let untried = peers.filter { known.reconciled & 1 << UInt64($0.offset) == 0 }
            let missing = min(needed - known.inSync.nonzeroBitCount, limit - exchanges.count)
            exchanges += (untried + retries).prefix(missing).map {
                Exchange(partition: partition, peer: $0.element)
            }
        }
        return exchanges
    }

    /// Switches to a new topology. Newly owned partitions start recovering, partitions no longer
    /// owned are dropped, and the rest keep their progress with the owners that remain.
    package mutating func adopt(_ next: Topology) {
        let old = (topology: topology, progress: progress)
        topology = next
        for partition in Partition.all {
            set(partition, nil)
            guard next.isOwner(node, of: partition), needed > 0 else { continue }
            guard old.topology.isOwner(node, of: partition) else {
                set(partition, ReconciledPeers())
                continue
            }
            guard let peers = old.progress[Int(partition.number)] else { continue }
            var retained = ReconciledPeers()
            for (ownerIndex, peer) in old.topology.owners(of: partition).enumerated() {
                guard let newIndex = self.ownerIndex(of: peer, in: partition) else { continue }
                retained.reconciled |=
                    (peers.reconciled >> UInt64(ownerIndex) & 1) << UInt64(newIndex)
                retained.inSync |= (peers.inSync >> UInt64(ownerIndex) & 1) << UInt64(newIndex)
            }
            updateProgress(partition, retained)
        }
    }

    /// Number of other owners to reconcile with: RF − W + 1, capped at the number of other owners.
    private var needed: Int {
        let owners = topology.ownersPerPartition
        return min(owners - Consistency.quorum.repliesNeeded(of: owners) + 1, owners - 1)
    }

    /// Stores the progress. Recovery of the partition is complete once it has been reconciled with
    /// enough in-sync peers, or with all peers.
    private mutating func updateProgress(_ partition: Partition, _ peers: ReconciledPeers) {
        let isDone =
            peers.inSync.nonzeroBitCount >= needed
            || peers.reconciled.nonzeroBitCount == topology.ownersPerPartition - 1
        set(partition, isDone ? nil : peers)
    }

    private mutating func set(_ partition: Partition, _ peers: ReconciledPeers?) {
        let index = Int(partition.number)
        remaining += (peers == nil ? 0 : 1) - (progress[index] == nil ? 0 : 1)
        progress[index] = peers
    }

    private func ownerIndex(of peer: NodeID, in partition: Partition) -> Int? {
        topology.owners(of: partition).firstIndex(of: peer)
    }
}
