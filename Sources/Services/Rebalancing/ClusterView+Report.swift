import GrepvineDistCore
import GrepvineNodeCore

/// Answers operators' questions about the cluster.
extension ClusterView {
    /// Reports the current topology, what holds up its plan, and why the candidates wait.
    func report(autoJoin: Bool) -> TopologyReport {
        var report = report(of: topology)
        report.obstacles = obstacles + stalledRecoveries
        guard !candidates.isEmpty else { return report }
        let (admission, reason) = admission(autoJoin: autoJoin)
        report.waiting = candidates.map {
            TopologyReport.WaitingNode(
                name: $0.name, address: $0.address, admission: admission, reason: reason)
        }
        return report
    }

    /// Reports the topology that would start a change.
    ///
    /// - Throws: The failure with which the change would be refused.
    func report(after change: TopologyChange) throws(GrepvineError) -> TopologyReport {
        guard let next = try topology(after: change) else { return report(of: topology) }
        if next.epoch == topology.epoch + 1 { try requireCouncilMajority() }
        return report(of: next)
    }

    private func report(of topology: Topology) -> TopologyReport {
        let members = topology.members.map { member in
            TopologyReport.MemberState(
                name: name(of: member), condition: condition(of: member.id),
                dataBytes: reports[member.id]?.dataBytes,
                receivedBytes: reports[member.id]?.receivedBytes ?? 0)
        }
        var report = TopologyReport(topology: topology, members: members)
        report.partitionBytes = perPartition { $0.dataBytes + $0.savedBytes }
        return report
    }

    /// Describes the members that cannot finish their recovery for lack of space.
    private var stalledRecoveries: [String] {
        topology.members.filter {
            condition(of: $0.id) == .recovering
                && reports[$0.id]?.flags.contains(.isOutOfSpace) == true
        }.map { "\(name(of: $0)) is recovering, but \(ReplicaRecovery.spaceAdvice)" }
    }

    private func condition(of node: NodeID) -> TopologyReport.Condition {
        if downFor[node] != nil { return .dead }
        guard reachable.contains(node) || candidates.contains(where: { $0.id == node }) else {
            return .unreachable
        }
        return recovering.contains(node) ? .recovering : .up
    }

    private func admission(autoJoin: Bool) -> (TopologyReport.WaitingNode.Admission, String) {
        guard allowsNewPlan else {
            return (autoJoin ? .automatic : .manual, "another rebalance is in progress")
        }
        do throws(GrepvineError) {
            _ = try report(after: .join)
        } catch {
            return (.refused, error.message)
        }
        return autoJoin
            ? (.automatic, "about to be admitted")
            : (.manual, "auto-join is off; admit it with grepvine topology apply")
    }

    /// The members that hold up moves of the current plan, because they are not up or are full.
    var blockers: [(id: NodeID, isOutOfSpace: Bool)] {
        guard topology.plan != nil else { return [] }
        var needed = Set<NodeID>()
        var receivers = Set<NodeID>()
        for partition in Partition.all {
            guard let move = topology.move(of: partition) ?? topology.nextMove(of: partition)
            else { continue }
            let owners = topology.establishedOwners(of: partition)
            receivers.formUnion(
                move.destination.map { [$0] } ?? owners.filter { $0 != move.source })
            if let destination = move.destination, !reachable.contains(destination) {
                needed.insert(destination)
            } else if !isAvailable(move, of: partition, excluding: recovering) {
                needed.formUnion(owners)
            }
        }
        return topology.members.map(\.id).compactMap { id in
            if needed.contains(id), condition(of: id) != .up { return (id, false) }
            let isFull =
                receivers.contains(id) && reports[id]?.flags.contains(.isOutOfSpace) == true
            return isFull ? (id, true) : nil
        }
    }

    /// The reasons why moves of the current plan cannot proceed, each with a remedy.
    private var obstacles: [String] {
        var reasons = blockers.compactMap { id, isOutOfSpace in
            topology.member(id).map { isOutOfSpace ? lackOfSpace(on: $0) : absence(of: $0) }
        }
        if topology.plan != nil, !hasCouncilMajority {
            reasons.insert(
                "the council has no majority: \(names(of: missingVoters)) cannot vote; restart"
                    + " them, or remove those that are lost for good with --force", at: 0)
        }
        return reasons
    }

    private func lackOfSpace(on member: Member) -> String {
        "\(name(of: member)) is out of memory or disk space; add a node, delete keys, or restart it"
            + " with more space"
    }

    private func absence(of member: Member) -> String {
        let condition = condition(of: member.id)
        let state = "\(name(of: member)) is \(condition.rawValue)"
        guard condition == .dead else {
            return state + (condition == .unreachable ? "; check its process and the network" : "")
        }
        let unit = unitName(of: member)
        let removed = Set((try? members(named: [unit]) { downFor[$0] != nil }) ?? [member.id])
        guard partitionsAtRisk(without: removed).isEmpty else {
            return state + "; restart it, or give up the writes that only it has with grepvine"
                + " remove --force \(unit)"
        }
        return state + "; restart it, or run grepvine remove \(unit)"
    }

    /// Returns the reasons why the named members must not be stopped together now; none if every
    /// partition keeps a quorum of owners that are in sync, and the council keeps a majority.
    ///
    /// - Throws: A failure if a name is not that of a member or of its process.
    func reasonsNotToStop(_ names: [String]) throws(GrepvineError) -> [String] {
        let stopped = Set(try members(named: names))
        func isServing(_ node: NodeID) -> Bool {
            !stopped.contains(node) && condition(of: node) == .up
        }
        let lost = topology.partitionsWithoutQuorum(among: isServing)
        var reasons: [String] = []
        if !lost.isEmpty {
            let others = Set(lost.flatMap(topology.owners)).subtracting(stopped)
            let causes = topology.members.filter { others.contains($0.id) && !isServing($0.id) }
                .map { "\(name(of: $0)) is \(condition(of: $0.id).rawValue)" }
            reasons.append(
                "\(lost.count) of the \(Partition.count) partitions would have too few owners for"
                    + " QUORUM" + (causes.isEmpty ? "" : ": \(causes.sorted().shortList)"))
        }
        let voters = topology.council.filter {
            !stopped.contains($0) && !missingVoters.contains($0)
        }
        if voters.count * 2 <= topology.council.count {
            reasons.append(
                "the council would have no majority: \(voters.count) of its"
                    + " \(topology.council.count.counted("member")) could vote")
        }
        return reasons
    }
}
