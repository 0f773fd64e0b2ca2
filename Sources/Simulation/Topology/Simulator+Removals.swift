import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication

/// The operator's steps that destroy machines or cut them off.
extension Simulator {
    static func removesAutomatically(_ topology: Topology) -> Bool {
        topology.settings.values["auto-remove-after"] ?? "never" != "never"
    }

    /// Takes machines out of service if the cluster can afford to lose them, and returns whether it
    /// did.
    func destroy(_ victims: [SimulatedMachine]) -> Bool {
        guard victims.allSatisfy(areOthersRecovered), canLoseReplica else { return false }
        for machine in victims {
            machine.isInService = false
            crash(machine.index)
        }
        return true
    }

    func beginStaleness(of count: Int) {
        clusterOperator.subjects = Array(machinesInService.shuffled(using: &random).prefix(count))
        selectiveLosses += clusterOperator.subjects.map {
            SelectiveLoss(kind: .incomingWrites, machine: $0.index, end: now + 4 * Self.second)
        }
        clusterOperator.pausedUntil = now + Self.second / 2
    }

    /// Destroys the step's machines, and spares those of the previous step. Returns whether it did.
    func beginRemovals(of step: TopologyScript.Step) -> Bool {
        let candidates = machinesInService.shuffled(using: &random).filter { machine in
            !clusterOperator.subjects.contains { $0 === machine }
        }
        let victims = Array(candidates.prefix(step.victims))
        guard destroy(victims) else { return false }
        clusterOperator.subjects = victims
        if step == .removeBesideAbsentMember, let absent = candidates.last {
            clusterOperator.absentMember = (absent, cutOff(absent))
        }
        return true
    }

    /// Requests the removals of a step. Returns false if none is left to request or wait for.
    func continueRemovals(of step: TopologyScript.Step, in topology: Topology) -> Bool {
        guard step.victims > 0 else { return false }
        let names = clusterOperator.subjects.filter { topology.member($0.id) != nil }.map(\.name)
        guard !names.isEmpty else { return tryRemovingAbsentMember(in: topology) }
        guard step != .automaticRemoval else { return true }
        // An owner that began to recover after the destruction waits for the destroyed ones.
        let force =
            clusterOperator.wasWarnedOfDataLoss
            && machinesInService.contains { $0.process?.node.replica.recoveringCount ?? 0 > 0 }
        submit(.remove(step == .removeTwo(inTurn: true) ? [names[0]] : names, force: force))
        return true
    }

    /// Asks for the removal of the absent member until it is refused as unsafe, and gives the
    /// cluster the time to remove the member by itself. Returns false once it is reconnected.
    private func tryRemovingAbsentMember(in topology: Topology) -> Bool {
        guard let (machine, heal) = clusterOperator.absentMember else { return false }
        if areFaultsEnabled, machine.isInService, !clusterOperator.wasWarnedOfDataLoss {
            submit(.remove([machine.name], force: false))
            return true
        }
        if clusterOperator.wasWarnedOfDataLoss { count("refused second removal") }
        let delay = Self.removesAutomatically(topology) ? TopologyScript.autoRemoveAfter : .zero
        (clusterOperator.absentMember, clusterOperator.wasWarnedOfDataLoss) = (nil, false)
        queue.add(.heal(heal), at: now + delay.wholeNanoseconds)
        return false
    }

    func beginOutage() {
        let members = machinesInService.shuffled(using: &random)
        let end = now + TopologyScript.autoRemoveAfter.wholeNanoseconds + 5 * Self.second
        for machine in members.dropFirst() {
            queue.add(.heal(cutOff(machine)), at: end)
        }
        queue.add(.heal(cutOff(members[0])), at: end + Self.second)
        clusterOperator.pausedUntil = end + 3 * Self.second
    }

    /// Does nothing after the faults have ended, because nothing is healed from then on.
    private func cutOff(_ machine: SimulatedMachine) -> FaultScheduleState.HealAction {
        guard areFaultsEnabled else { return block([]) }
        log { "\(machine.name) is cut off" }
        let peers = machines.map(\.index).filter { $0 != machine.index }
        return block(peers.flatMap { [(machine.index, $0), ($0, machine.index)] })
    }
}
