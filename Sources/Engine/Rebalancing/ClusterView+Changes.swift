import GrepvineDistCore

/// Validates the changes that operators request, and drafts their topologies.
extension ClusterView {
    /// Returns the topology that starts the change; nil if there is nothing left to do.
    ///
    /// - Throws: A definite failure that says why the change is not possible now.
    func topology(after change: TopologyChange) throws(Failure) -> Topology? {
        var outdated = outdated
        if case .remove(let names, _) = change {
            let removed = try members(named: names)
            outdated.removeAll { removed.contains($0.id) }
        }
        try requireUpgraded(outdated)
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

    func requireUpgraded(_ outdated: [Member]) throws(Failure) {
        guard outdated.isEmpty else {
            throw Self.refusal(
                "\(names(of: outdated.map(\.id))) may run an older release; the topology and the"
                    + " cluster settings can change once all members are upgraded and running")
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

    func requireNoPlan() throws(Failure) {
        guard topology.plan != nil else { return }
        throw Self.refusal(
            "a rebalance is in progress, with \(topology.remainingMoves) moves left; wait for it"
                + " (grepvine topology --wait) or abort it (grepvine topology abort)", .conflict)
    }

    private func admitting() throws(Failure) -> Topology? {
        guard !candidates.isEmpty else {
            if topology.members.contains(where: { $0.state == .joining }) { return nil }
            throw Self.refusal("no node is waiting to join")
        }
        try requireNoPlan()
        var draft = TopologyDraft(topology)
        for var candidate in candidates {
            candidate.state = .joining
            draft.members.append(candidate)
        }
        return try planned(draft)
    }

    private func draining(_ ids: [NodeID]) throws(Failure) -> Topology? {
        guard !ids.allSatisfy({ topology.member($0)?.state == .leaving }) else { return nil }
        try requireNoPlan()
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

    private func removing(_ ids: [NodeID], force: Bool) throws(Failure) -> Topology {
        let live = ids.filter { downFor[$0] == nil }
        guard live.isEmpty else {
            throw Self.refusal(
                "\(names(of: live)) has not been declared dead; use grepvine leave for a live"
                    + " member"
            )
        }
        var draft = TopologyDraft(topology)
        for id in ids { draft.remove(id) }
        // An owner that is recovering may be waiting for the very members that are removed.
        let lost = Partition.all.count { partition in
            let owners = draft.owners[Int(partition.number)]
            return owners.allSatisfy(recovering.contains)
                && owners.count < topology.establishedOwners(of: partition).count
        }
        guard lost == 0 || force else {
            throw Self.refusal(
                "\(lost) of the \(Partition.count) partitions have no other owner with their data;"
                    + " restart one of"
                    + " their owners, or give up their data with --force", .dataLoss)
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

    /// The number of epochs that a topology skips if it was not decided by the council. It then
    /// outranks any that the lost members have decided without telling the others.
    static let forcedEpochGap: UInt64 = 1000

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

    private func aborting() throws(Failure) -> Topology? {
        guard let plan = topology.plan else { throw Self.refusal("no rebalance is in progress") }
        guard !plan.isRollback else { return nil }
        var draft = TopologyDraft(topology)
        draft.rollBack()
        guard draft.members != topology.members || draft.replicas != topology.replicas,
            Self.processCount(staying: draft.members) > 0
        else { throw Self.refusal("the removal of a member cannot be aborted") }
        if draft.replicas != topology.replicas
            || draft.members.map(\.weight) != topology.members.map(\.weight)
        {
            draft.settings = nextSettings
        }
        return draft.build()
    }

    /// Completes a draft with a plan, and checks that the receivers have the space for it.
    func planned(_ draft: TopologyDraft) throws(Failure) -> Topology {
        var draft = draft
        draft.replan()
        let next = draft.build()
        let partitionBytes = partitionBytes
        var gains: [NodeID: Int] = [:]
        for partition in Partition.all {
            for owner in next.targetOwners(of: partition) where !next.isOwner(owner, of: partition)
            {
                gains[owner, default: 0] += partitionBytes
            }
        }
        for member in next.members {
            guard let gain = gains[member.id], let report = reports[member.id],
                let capacity = report.capacityBytes, report.dataBytes + gain > capacity
            else { continue }
            throw Self.refusal(
                "\(name(of: member)) would hold about \(report.dataBytes + gain) bytes, and has"
                    + " space for \(capacity) (--max-memory, or the free space of its disk)",
                .overloaded)
        }
        return next
    }

    /// The number of processes that keep their partitions.
    static func processCount(staying members: [Member]) -> Int {
        let staying = members.filter { $0.state != .leaving }
        return Set(staying.map { $0.process.isEmpty ? $0.id.description : $0.process }).count
    }
}
