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

    /// The peers that one partition was reconciled with.
    private struct ReconciledPeers {
        var reconciled: Set<NodeID> = []
        /// The peers in `reconciled` that were not themselves recovering when their data was
        /// copied.
        var inSync: Set<NodeID> = []
        /// How many copies from each peer did not count.
        var incompleteCopies: [NodeID: Int] = [:]
    }

    /// Pass `isRecovering: false` for a node whose data is intact; all its partitions start in
    /// sync.
    package init(node: NodeID, topology: Topology, isRecovering: Bool) {
        self.node = node
        self.topology = topology
        progress = Array(repeating: nil, count: Partition.count)
        guard isRecovering else { return }
        for partition in topology.partitions(ownedBy: node) { restartRecovery(partition) }
    }

    /// Whether this node's replies for the partition count towards quorums.
    package func isInSync(_ partition: Partition) -> Bool {
        remaining == 0 || progress[Int(partition.number)] == nil
    }

    /// Records that all of the peer's data for the partition has been merged locally.
    ///
    /// - Returns: True if that ends the recovery, although too few peers were in sync to have every
    ///   acknowledged write.
    @discardableResult
    package mutating func recordReconciled(
        _ partition: Partition, with peer: NodeID, isPeerInSync: Bool
    ) -> Bool {
        guard var peers = progress[Int(partition.number)], sources(of: partition).contains(peer)
        else { return false }
        peers.reconciled.insert(peer)
        if isPeerInSync { peers.inSync.insert(peer) }
        updateProgress(partition, peers)
        let others = topology.establishedOwners(of: partition).count { $0 != node }
        invariant(
            !isInSync(partition) || peers.reconciled.count >= others
                || peers.inSync.count > topology.maxStaleOwners(of: partition), rule: "R5",
            "\(partition) has recovered from only \(peers.inSync.count) of \(others) owners")
        invariant(
            peer != topology.move(of: partition)?.destination, rule: "M4",
            "\(partition) recovers from the destination of its move")
        return isInSync(partition) && peers.inSync.count < needed(for: partition)
    }

    /// Records a copy that may lack records, so that the other peers are tried first.
    mutating func recordIncompleteCopy(_ partition: Partition, from peer: NodeID) {
        progress[Int(partition.number)]?.incompleteCopies[peer, default: 0] += 1
    }

    /// Restarts recovery of a partition that has lost data.
    package mutating func restartRecovery(_ partition: Partition) {
        if topology.isOwner(node, of: partition) { updateProgress(partition, ReconciledPeers()) }
    }

    /// Returns up to `limit` exchanges to run next, ordered by partition and then by preference.
    /// Unreachable peers are skipped, since any RF − W + 1 other owners suffice.
    package func pending(limit: Int, isReachable: (NodeID) -> Bool) -> [Exchange] {
        var exchanges: [Exchange] = []
        for partition in Partition.all {
            guard exchanges.count < limit else { break }
            guard let known = progress[Int(partition.number)] else { continue }
            let peers = sources(of: partition).filter {
                !known.inSync.contains($0) && isReachable($0)
            }
            // Retry peers that were recovering at the last exchange; they may be in sync by now.
            let retries = peers.filter(known.reconciled.contains)
            let untried = peers.filter { !known.reconciled.contains($0) }
                .sorted { known.incompleteCopies[$0] ?? 0 < known.incompleteCopies[$1] ?? 0 }
            let missing = min(needed(for: partition) - known.inSync.count, limit - exchanges.count)
            exchanges += (untried + retries).prefix(missing).map {
                Exchange(partition: partition, peer: $0)
            }
        }
        return exchanges
    }

    /// Switches to a new topology. A newly owned partition starts recovering unless it is in
    /// `copied`, and recovery starts again for a partition whose owners have changed (rule M4).
    package mutating func adopt(_ next: Topology, copied: PartitionSet = PartitionSet()) {
        let old = topology
        topology = next
        for partition in Partition.all {
            if !next.isOwner(node, of: partition) {
                set(partition, nil)
            } else if !old.isOwner(node, of: partition) {
                if !copied.contains(partition) { restartRecovery(partition) }
            } else if !isInSync(partition), next.changedAt(partition) > old.epoch {
                restartRecovery(partition)
            }
        }
        costlyInvariant(
            remaining == progress.count { $0 != nil }, rule: "R5",
            "\(remaining) is not the number of recovering partitions")
    }

    /// The owners to recover from. The destination of a move may still lack writes (rule M4).
    private func sources(of partition: Partition) -> [NodeID] {
        topology.establishedOwners(of: partition).filter { $0 != node }
    }

    /// Number of other owners to reconcile with: RF − W + 1, also after owners were removed.
    private func needed(for partition: Partition) -> Int {
        topology.maxStaleOwners(of: partition) + 1
    }

    /// Stores the progress. Recovery of the partition is complete once it has been reconciled with
    /// enough in-sync peers, or with all peers.
    private mutating func updateProgress(_ partition: Partition, _ peers: ReconciledPeers) {
        let isDone =
            peers.inSync.count >= needed(for: partition)
            || peers.reconciled.count == sources(of: partition).count
        set(partition, isDone ? nil : peers)
    }

    private mutating func set(_ partition: Partition, _ peers: ReconciledPeers?) {
        let index = Int(partition.number)
        remaining += (peers == nil ? 0 : 1) - (progress[index] == nil ? 0 : 1)
        progress[index] = peers
    }
}
