import GrepvineDistCore
import GrepvineReplication

/// Validates the changes that operators request, and drafts their topologies.
extension ClusterView {
    /// Returns the topology that starts the change; nil if there is nothing left to do.
    ///
    /// - Throws: A definite failure that says why the change is not possible now.
    func topology(after change: TopologyChange) throws(Failure) -> Topology? {
        switch change {
        case .join: return try admitting()
        case .leave(let names): return try draining(try members(named: names))
        case .remove(let names, let force):
            return try removing(try members(named: names), force: force)
        case .abort: return try aborting()
        case .set(let name, let value): return try setting(name, to: value)
        case .rule(let prefix, let rule): return try setting(rule, for: prefix)
        }
    }

    static func refusal(_ reason: String, _ code: Failure.Code = .badRequest) -> Failure {
        Failure(code, reason + "; nothing was changed")
    }

    /// Looks up members by name. The nodes of one process can only be named together.
    func members(named names: [String]) throws(Failure) -> [NodeID] {
        guard !names.isEmpty else { throw Self.refusal("no member was named") }
        var ids: Set<NodeID> = []
        for name in names {
            let found = topology.members.filter { self.name(of: $0) == name || $0.process == name }
            guard !name.isEmpty, let first = found.first else {
                let known = self.names(of: topology.members.map(\.id))
                throw Self.refusal("no member is named \"\(name)\" (the members are \(known))")
            }
            let siblings = topology.members.filter {
                !$0.process.isEmpty && $0.process == first.process
            }
            guard siblings.count <= found.count else {
                throw Self.refusal(
                    "\(name) is one of \(siblings.count) nodes of the process \(first.process);"
                        + " name the process instead")
            }
            ids.formUnion(found.map(\.id))
        }
        return ids.sorted()
    }

    /// Whether a change may start: no plan is in progress, or one is held up for as long as nothing
    /// changes. The new plan then includes the moves that are left.
    var allowsNewPlan: Bool {
        guard topology.plan != nil else { return true }
        return !plantedBugs.contains(.blockedJoins)
            && blockers.contains { $0.isOutOfSpace || downFor[$0.id] != nil }
    }

    func requireNoRunningPlan() throws(Failure) {
        guard !allowsNewPlan else { return }
        throw Self.refusal(
            "a rebalance is in progress, with \(topology.remainingMoves) moves left; wait for it"
                + " (grepvine topology --wait) or abort it (grepvine topology abort)", .conflict)
    }

    private func admitting() throws(Failure) -> Topology? {
        guard !candidates.isEmpty else {
            if topology.members.contains(where: { $0.state == .joining }) { return nil }
            throw Self.refusal("no node is waiting to join")
        }
        try requireNoRunningPlan()
        var draft = TopologyDraft(topology)
        for var candidate in candidates {
            candidate.state = .joining
            draft.members.append(candidate)
        }
        return try planned(draft)
    }

    private func draining(_ ids: [NodeID]) throws(Failure) -> Topology? {
        guard !ids.allSatisfy({ topology.member($0)?.state == .leaving }) else { return nil }
        try requireNoRunningPlan()
        let unreachable = ids.filter { !reachable.contains($0) }
        guard unreachable.isEmpty else {
            throw Self.refusal(
                "\(names(of: unreachable)) is unreachable; use grepvine remove for a dead member",
                .unavailable)
        }
        var draft = TopologyDraft(topology)
        for index in draft.members.indices where ids.contains(draft.members[index].id) {
            draft.members[index].state = .leaving
        }
        let left = Self.processCount(staying: draft.members)
        guard left >= topology.replicas else {
            let advice =
                left == 0 ? "" : "; add a node, or run grepvine config set replicas \(left)"
            throw Self.refusal(
                "without \(names(of: ids)) the cluster could keep \(left) of the"
                    + " \(topology.replicas) replicas of each key\(advice)")
        }
        return try planned(draft)
    }

    private func aborting() throws(Failure) -> Topology? {
        guard let plan = topology.plan else { throw Self.refusal("no rebalance is in progress") }
        guard !plan.isRollback else {
            guard blockers.contains(where: \.isOutOfSpace) else { return nil }
            throw Self.refusal(
                "the rebalance is being rolled back already, and waits for space; add a node",
                .conflict)
        }
        var draft = TopologyDraft(topology)
        draft.rollBack()
        guard draft.members != topology.members || draft.replicas != topology.replicas else {
            throw Self.refusal("the removal of a member cannot be aborted")
        }
        let left = Self.processCount(staying: draft.members)
        guard left >= plan.originCopies else {
            throw Self.refusal(
                "members were removed since the rebalance began, and after a rollback the cluster"
                    + " could keep \(left) of the \(plan.originCopies) replicas of each key")
        }
        if draft.replicas != topology.replicas
            || draft.members.map(\.weight) != topology.members.map(\.weight)
        {
            draft.settings = nextSettings
        }
        return try requiringSpace(draft.build())
    }

    /// Completes a draft with a plan, and checks that the receivers have the space for it.
    func planned(_ draft: TopologyDraft) throws(Failure) -> Topology {
        var draft = draft
        draft.replan()
        return try requiringSpace(draft.build())
    }

    /// Returns `next` if its plan fits, or lacks less space than the plan that it replaces.
    private func requiringSpace(_ next: Topology) throws(Failure) -> Topology {
        guard let fullest = fullestReceiver(in: next),
            fullest.load > max(1, fullestReceiver(in: topology)?.load ?? 0)
        else { return next }
        throw Self.refusal(
            "\(name(of: fullest.member)) would hold about \(fullest.bytes) bytes, and has space for"
                + " \(fullest.capacity) (--max-memory, or the free space of its disk)", .overloaded)
    }

    /// The expected size of a member at the end of a plan, and its limit.
    private struct ExpectedSize {
        let member: Member
        let bytes: Int
        let capacity: Int

        var load: Double { Double(bytes) / Double(max(1, capacity)) }
    }

    /// Returns the fullest member at the end of the plan of `next`, among those that grow by it.
    private func fullestReceiver(in next: Topology) -> ExpectedSize? {
        var gains: [NodeID: Int] = [:]
        for partition in Partition.all {
            for owner in next.targetOwners(of: partition) { gains[owner, default: 0] += 1 }
            for owner in topology.owners(of: partition) { gains[owner, default: 0] -= 1 }
        }
        let (stored, saved) = (perPartition(\.dataBytes), perPartition(\.savedBytes))
        return next.members.compactMap { member in
            guard let report = reports[member.id], let capacity = report.capacityBytes else {
                return nil
            }
            let gain = gains[member.id, default: 0] - report.copied.count
            guard gain > 0 else { return nil }
            // Values arrive uncompressed, and can shrink as much as they did on their senders.
            let growth = gain * stored + min(gain * saved, report.maxUncompressedBytes)
            return ExpectedSize(
                member: member, bytes: report.dataBytes + growth, capacity: capacity)
        }.max { $0.load < $1.load }
    }

    /// The number of processes that keep their partitions.
    static func processCount(staying members: [Member]) -> Int {
        let staying = members.filter { $0.state != .leaving }
        return Set(staying.map { $0.process.isEmpty ? $0.id.description : $0.process }).count
    }
}
