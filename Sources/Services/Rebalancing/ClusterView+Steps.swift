import GrepvineDistCore
import GrepvineReplication

/// The moves that one epoch of a plan begins, finishes and cancels.
struct RebalanceStep {
    var begun: [(partition: Partition, move: PartitionMove)] = []
    var finished: [Partition] = []
    var cancelled: [Partition] = []

    /// The most partitions that are in their joint phase at once.
    static let maxJointPartitions = 256
    /// The number of moves that justify an epoch while more are about to become ready. Each epoch
    /// costs every node a write to its state file.
    static let batchSize = 64

    var isEmpty: Bool { begun.isEmpty && finished.isEmpty && cancelled.isEmpty }

    func applied(to topology: Topology) -> Topology {
        var draft = TopologyDraft(topology)
        for partition in cancelled { draft.cancelMove(of: partition) }
        for partition in finished { draft.finishMove(of: partition) }
        for (partition, move) in begun { draft.begin(move, of: partition) }
        return draft.build()
    }
}

/// Decides how a plan continues, from the receivers' reports.
extension ClusterView {
    /// Returns the moves that are ready to change their phase.
    ///
    /// - Parameter overdueEpoch: Joint phases that began in this epoch or earlier have lasted too
    ///   long, and are cancelled.
    func nextStep(overdueEpoch: UInt64) -> RebalanceStep {
        var step = RebalanceStep()
        for (partition, move) in topology.rebalance.moves.sorted(by: { $0.key < $1.key }) {
            let receivers = topology.receivers(of: partition)
            if receivers.allSatisfy({
                report(of: $0, for: partition)?.caughtUp.contains(partition) ?? false
            }) {
                step.finished.append(partition)
            } else if !isAvailable(move, of: partition)
                || topology.changedAt(partition) <= overdueEpoch
            {
                step.cancelled.append(partition)
            }
        }
        let remaining = topology.rebalance.moves.count - step.finished.count - step.cancelled.count
        var candidates = candidatesForJointPhase
        while remaining + step.begun.count < RebalanceStep.maxJointPartitions,
            let partition = candidates.popFirst()
        {
            guard let move = topology.nextMove(of: partition), isReady(move, of: partition) else {
                continue
            }
            step.begun.append((partition, move))
        }
        return step
    }

    /// The partitions that a node has copied, and those whose next move may need no copy.
    private var candidatesForJointPhase: PartitionSet {
        let targetWidth = topology.targetOwners(of: Partition(number: 0)).count
        let others = Partition.all.filter {
            topology.owners.range(of: $0).count > targetWidth
                || topology.rebalance.staleOwners[$0] != nil
        }
        return reports.values.reduce(into: PartitionSet(others)) { $0.formUnion($1.copied) }
    }

    /// A node's report, if it was made under the partition's current owners.
    private func report(of node: NodeID, for partition: Partition) -> RebalanceReport? {
        guard let report = reports[node], reachable.contains(node),
            (topology.changedAt(partition)...topology.epoch).contains(report.epoch)
        else { return nil }
        return report
    }

    private func isReady(_ move: PartitionMove, of partition: Partition) -> Bool {
        if let destination = move.destination,
            report(of: destination, for: partition)?.copied.contains(partition) != true
        {
            return false
        }
        return isAvailable(move, of: partition, excluding: recovering)
    }

    /// Whether enough nodes are up for a joint quorum and for the catch-up.
    func isAvailable(
        _ move: PartitionMove, of partition: Partition, excluding unfit: Set<NodeID> = []
    ) -> Bool {
        let owners = topology.establishedOwners(of: partition)
        let count = owners.count { reachable.contains($0) && !unfit.contains($0) }
        guard let destination = move.destination else { return count == owners.count }
        return reachable.contains(destination) && count >= topology.establishedQuorum(of: partition)
    }

    /// Whether the next epoch should wait for more moves to become ready. It should not if a joint
    /// phase may have to be cancelled.
    var expectsLargerStep: Bool {
        let current = reachable.compactMap { reports[$0] }
        let needsCancellation =
            reachable.count < topology.members.count
            && topology.rebalance.moves.contains { !isAvailable($1, of: $0) }
        let copied = current.reduce(0) { $0 + ($1.epoch == topology.epoch ? $1.copied.count : 0) }
        let hasRoom = topology.rebalance.moves.count < RebalanceStep.maxJointPartitions
        return !needsCancellation && current.contains { $0.flags.contains(.isReceiving) }
            && (copied < RebalanceStep.batchSize || !hasRoom)
    }

}
