import GrepvineDistCore
import GrepvineReplication

/// Decides whether dead members can be removed without losing a write (docs/design/topology.md).
extension ClusterView {
    /// The number of epochs that a topology skips if it was not decided by the council. It then
    /// outranks any that the lost members have decided without telling the others.
    static let forcedEpochGap: UInt64 = 1000

    func removing(_ ids: [NodeID], force: Bool) throws(Failure) -> Topology {
        let live = ids.filter { downFor[$0] == nil }
        guard live.isEmpty else {
            throw Self.refusal(
                "\(names(of: live)) has not been declared dead; use grepvine leave for a live"
                    + " member"
            )
        }
        if !force { try requireOtherCopies(without: Set(ids)) }
        var draft = TopologyDraft(topology)
        for id in ids { draft.remove(id) }
        for partition in Partition.all where plantedBugs.contains(.forgottenRemovals) {
            draft.begin(.catchUp, of: partition)
            draft.finishMove(of: partition)
        }
        // Members that were leaving stay if the others can no longer hold all replicas.
        if Self.processCount(staying: draft.members) < topology.replicas {
            for index in draft.members.indices where draft.members[index].state == .leaving {
                draft.members[index].state = .active
            }
        }
        guard force else { return try planned(draft) }
        draft.replan()
        return hasCouncilMajority ? draft.build() : try bypassingCouncil(draft)
    }

    /// Whether the reachable members can change the topology, and have every acknowledged write.
    var canRemoveUnreachableMembers: Bool {
        let absent = Set(topology.members.map(\.id)).subtracting(reachable)
        return absent.isEmpty || hasCouncilMajority && partitionsAtRisk(without: absent).isEmpty
    }

    /// The members that have been down for `duration`, if the reachable members have every
    /// acknowledged write and can restore all replicas. Otherwise none.
    func removableMembers(downFor duration: Duration) -> [Member] {
        let dead = topology.members.filter { downFor[$0.id].map { $0 >= duration } ?? false }
        let live = topology.members.filter { reachable.contains($0.id) }
        guard !dead.isEmpty, Self.processCount(staying: live) >= topology.replicas,
            canRemoveUnreachableMembers
        else { return [] }
        return dead
    }

    /// The partitions in which only the `removed` members may have a write that was acknowledged at
    /// QUORUM (rule M5). Other dead members count as having their data, because they may return.
    func partitionsAtRisk(without removed: Set<NodeID>) -> [Partition] {
        Partition.all.filter { partition in
            topology.establishedOwners(of: partition).contains(where: removed.contains)
                && intactOwners(of: partition, without: removed)
                    <= topology.maxStaleOwners(of: partition)
        }
    }

    /// The number of remaining owners that have not lost their records of the partition.
    private func intactOwners(of partition: Partition, without removed: Set<NodeID>) -> Int {
        topology.establishedOwners(of: partition).count { owner in
            guard !removed.contains(owner) else { return false }
            guard let report = reports[owner] else { return !recovering.contains(owner) }
            // A member without a topology has restarted without its state.
            return report.epoch > 0 && !report.recovering.contains(partition)
        }
    }

    private func requireOtherCopies(without removed: Set<NodeID>) throws(Failure) {
        let atRisk = partitionsAtRisk(without: removed)
        guard !atRisk.isEmpty else { return }
        let lost = atRisk.count { intactOwners(of: $0, without: removed) == 0 }
        let reason =
            lost > 0
            ? "\(lost) of the \(Partition.count) partitions have no other owner with their data"
            : "in \(atRisk.count) of the \(Partition.count) partitions, only"
                + " \(names(of: removed.sorted())) may have some writes that were acknowledged at"
                + " QUORUM"
        let council = hasCouncilMajority ? "" : ", and a majority of the council is missing"
        throw Self.refusal(
            reason + council + "; restart the dead members, or give up that data with --force",
            .dataLoss)
    }

    private func bypassingCouncil(_ draft: TopologyDraft) throws(Failure) -> Topology {
        let unsure = draft.members.map(\.id).filter {
            !reachable.contains($0) || reports[$0]?.epoch != topology.epoch
        }
        guard unsure.isEmpty else {
            throw Self.refusal(
                "the council has no majority, so all remaining members must be running and in"
                    + " epoch \(topology.epoch); restart or also remove \(names(of: unsure))",
                .unavailable)
        }
        return draft.build(epoch: topology.epoch + Self.forcedEpochGap)
    }
}
