package import GrepvineDistCore
import GrepvineGossip
import GrepvineNodeCore

/// What one node knows about the members and the nodes that want to join, as the input for
/// planning changes of the topology.
package struct ClusterView {
    package let topology: Topology
    /// The members that this node reaches, including itself.
    package var reachable: Set<NodeID> = []
    /// The members that are still recovering lost data.
    var recovering: Set<NodeID> = []
    /// For each member that gossip has declared dead or departed, how long ago that was. A member
    /// to which a majority of the council cannot connect is as good as dead (rule S4).
    var downFor: [NodeID: Duration] = [:]
    /// The members in `downFor` that have announced their exit, or that they were stopping.
    var exited: Set<NodeID> = []
    /// The latest report of each node, including this one.
    var reports: [NodeID: RebalanceReport] = [:]
    /// The nodes that wait to be admitted, sorted by ID.
    var candidates: [Member] = []
    /// The current names of members that have changed theirs since they joined.
    private var renamed: [NodeID: String] = [:]
    /// The flags of the members that have reported them, until the cluster has settings.
    var flagValues: [NodeID: [String: String]] = [:]
    /// Whether the cluster is a cache that may lose any key.
    var isDisposable = false
    /// Whether the members may remove others without a majority of the council.
    var mayBypassCouncil = false
    /// A timestamp above every version that the dead members have assigned.
    var resetLimit = HybridTimestamp(rawValue: 1)
    var plantedBugs = PlantedBugs()

    init(_ topology: Topology) { self.topology = topology }

    init(_ topology: Topology, reports: [NodeID: RebalanceReport], _ context: NodeContext) {
        self.topology = topology
        self.reports = reports
        plantedBugs = context.configuration.plantedBugs
        isDisposable = context.areMembersDisposable
        mayBypassCouncil = isDisposable && context.configuration.rebalance.autoRemoveQuorum == .any
        let latest = max(context.clock.latest.wall, context.now.wall)
        resetLimit = HybridTimestamp(latest + .milliseconds(1)).partialLimit(round: topology.epoch)
        for member in topology.members {
            let seen = context.gossip.member(member.id)
            if let seen, seen.name != member.name { renamed[member.id] = seen.name }
            if seen?.metadata.recovering ?? 0 > 0 { recovering.insert(member.id) }
            if topology.settings.version == 0 {
                flagValues[member.id] = context.flagValues(of: member.id)
            }
            if context.isReachable(member.id) {
                reachable.insert(member.id)
            } else if let seen, !seen.liveness.isLive {
                downFor[member.id] = context.now.instant - seen.since
                if seen.liveness == .left || reports[member.id]?.flags.contains(.isStopping) == true
                {
                    exited.insert(member.id)
                }
            } else if let since = context.unconnectableSince(member.id),
                Self.isUnconnectable(member.id, by: topology.council, reports, context)
            {
                downFor[member.id] = context.now.instant - since
            }
        }
        for (id, report) in reports.sorted(by: { $0.key < $1.key })
        where report.flags.contains(.wantsToJoin) && context.isReachable(id) {
            guard let seen = context.gossip.member(id), seen.liveness == .alive,
                seen.metadataVersion > 0, seen.metadata.clusterID == NodeID.none,
                !(topology.members + candidates).contains(where: {
                    $0.id == id || name(of: $0) == seen.name
                })
            else { continue }
            candidates.append(Member(seen))
        }
    }

    /// Whether a majority of the council reports that it cannot connect to a member.
    private static func isUnconnectable(
        _ member: NodeID, by council: [NodeID], _ reports: [NodeID: RebalanceReport],
        _ context: NodeContext
    ) -> Bool {
        let count = council.count {
            context.isReachable($0) && reports[$0]?.unconnectable.contains(member) == true
        }
        return count * 2 > council.count
    }

    package func name(of member: Member) -> String { renamed[member.id] ?? member.name }

    /// The name by which commands refer to the member: that of its process, if it has several
    /// nodes.
    func unitName(of member: Member) -> String {
        member.process.isEmpty ? name(of: member) : member.process
    }

    func names(of ids: [NodeID]) -> String {
        ids.compactMap(topology.member).map(name).sorted().shortList
    }

    /// The members of the council that cannot vote, because they are unreachable or have restarted
    /// without their state.
    var missingVoters: [NodeID] {
        topology.council.filter {
            !reachable.contains($0) || reports[$0]?.flags.contains(.isVoter) == false
        }
    }

    package var hasCouncilMajority: Bool { missingVoters.count * 2 < topology.council.count }

    /// The fewest processes to which the cluster may shrink.
    var minProcessCount: Int { isDisposable ? 1 : topology.replicas }

    /// The bytes that the members have received for the current plan. One that is out of space
    /// does not count, because it receives the same pages again and again.
    package var storedBytesOfPlan: Int {
        guard let plan = topology.plan else { return 0 }
        return reports.values.filter { $0.epoch >= plan.epoch && !$0.flags.contains(.isOutOfSpace) }
            .reduce(0) { $0 + $1.receivedBytes }
    }

    /// Returns the average of a reported size for one replica of a partition.
    func perPartition(_ size: (RebalanceReport) -> Int) -> Int {
        var bytes = 0
        var partitions = 0
        for member in topology.members {
            guard let report = reports[member.id] else { continue }
            bytes += size(report)
            partitions += topology.partitions(ownedBy: member.id).count + report.copied.count
        }
        return bytes / max(1, partitions)
    }
}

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

    /// Whether the reachable members have no write in flight from before the catch-ups of the moves
    /// that a step finishes.
    func areWritesDrained(before step: RebalanceStep) -> Bool {
        let receivers = Set(step.finished.flatMap(topology.receivers))
        guard let latest = receivers.compactMap({ reports[$0]?.caughtUpAt }).max() else {
            return true
        }
        return reachable.allSatisfy { reports[$0].map { $0.drainedTo >= latest } ?? false }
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

/// Decides whether dead members can be removed without losing a write (docs/design/topology.md).
extension ClusterView {
    /// The number of epochs that a topology skips if it was not decided by the council. It then
    /// outranks any that the lost members have decided without telling the others.
    static let forcedEpochGap: UInt64 = 1000

    func removing(_ ids: [NodeID], force: Bool) throws(GrepvineError) -> Topology {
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
        for partition in isDisposable ? partitionsAtRisk(without: Set(ids)) : [] {
            draft.reset(partition, upTo: resetLimit)
        }
        for partition in Partition.all where plantedBugs.contains(.forgottenRemovals) {
            draft.begin(.catchUp, of: partition)
            draft.finishMove(of: partition)
        }
        // Members that were leaving stay if the others can no longer hold all replicas.
        if Self.processCount(staying: draft.members) < minProcessCount {
            for index in draft.members.indices where draft.members[index].state == .leaving {
                draft.members[index].state = .active
            }
        }
        guard force else { return try planned(draft) }
        draft.replan()
        return hasCouncilMajority ? draft.build() : try bypassingCouncil(draft)
    }

    /// Whether the reachable members can change the topology, and have every acknowledged write
    /// that the cluster must keep.
    var canRemoveUnreachableMembers: Bool {
        let absent = Set(topology.members.map(\.id)).subtracting(reachable)
        return absent.isEmpty || mayBypassCouncil
            || hasCouncilMajority && (isDisposable || partitionsAtRisk(without: absent).isEmpty)
    }

    /// The members that have been down for `duration`, if `canRemoveUnreachableMembers` holds and
    /// enough members remain. Otherwise none.
    func removableMembers(downFor duration: Duration) -> [Member] {
        let dead = topology.members.filter { downFor[$0.id].map { $0 >= duration } ?? false }
        let live = topology.members.filter { reachable.contains($0.id) }
        guard !dead.isEmpty, Self.processCount(staying: live) >= minProcessCount,
            canRemoveUnreachableMembers
        else { return [] }
        return dead
    }

    /// The dead members of a cache during a leave, which cannot wait for the usual delay. They must
    /// have no write alone, or be known to have exited.
    var membersDelayingLeave: [Member] {
        guard isDisposable, !downFor.isEmpty, hasCouncilMajority,
            topology.members.contains(where: { $0.state == .leaving }),
            exited.count == downFor.count || partitionsAtRisk(without: Set(downFor.keys)).isEmpty
        else { return [] }
        return removableMembers(downFor: .zero)
    }

    /// The names of the processes that are stopping and not leaving yet, as many as may leave.
    var stoppingProcesses: [String] {
        let stopping = topology.members.filter {
            $0.state != .leaving && reachable.contains($0.id)
                && reports[$0.id]?.flags.contains(.isStopping) == true
        }
        guard !stopping.isEmpty, hasCouncilMajority, outlastsStoppingMembers else { return [] }
        let spare = max(0, Self.processCount(staying: topology.members) - minProcessCount)
        return Array(Set(stopping.map(unitName)).sorted().prefix(spare))
    }

    /// Whether a council majority and a quorum of owners can outlast the members that are stopping.
    /// Otherwise the whole cluster is shutting down, and a handover would save nothing.
    package var outlastsStoppingMembers: Bool {
        let staying = (topology.members + candidates).filter {
            downFor[$0.id] == nil && reports[$0.id]?.flags.contains(.isStopping) != true
        }
        let council = topology.council
        return Self.processCount(staying: staying) * 2 > minProcessCount
            && council.count { downFor[$0] == nil } * 2 > council.count
    }

    /// Whether partitions are moving or about to, so that a member which cannot leave is still
    /// needed as a source, or can leave later.
    package var isChanging: Bool { !candidates.isEmpty || !allowsNewPlan }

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

    private func requireOtherCopies(without removed: Set<NodeID>) throws(GrepvineError) {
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

    private func bypassingCouncil(_ draft: TopologyDraft) throws(GrepvineError) -> Topology {
        let unsure = draft.members.map(\.id).filter {
            !reachable.contains($0) || reports[$0]?.epoch != topology.epoch
        }
        guard unsure.isEmpty else {
            throw Self.refusal(
                "the council has no majority, so all remaining members must be running and in"
                    + " epoch \(topology.epoch); restart or also remove \(names(of: unsure))",
                .unavailable)
        }
        let next = draft.build(epoch: topology.epoch + Self.forcedEpochGap)
        guard mayBypassCouncil else { return next }
        // The removed members may continue too, so the survivors become a cluster of their own.
        let fork = Topology(
            cluster: next.cluster, clusterID: NodeID(high: next.clusterID.high, low: next.digest),
            epoch: next.epoch, replicas: next.replicas, members: next.members, owners: next.owners,
            rebalance: next.rebalance, settings: next.settings)
        guard let fork else {
            invariantFailure("a new ID made epoch \(next.epoch) inconsistent")
        }
        return fork
    }
}
