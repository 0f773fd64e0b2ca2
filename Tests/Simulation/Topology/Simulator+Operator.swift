import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineNodeCore
import GrepvineSessions
import GrepvineStorage

/// The simulated operator: starts and destroys machines, and requests changes of the topology.
extension Simulator {
    /// Runs the fault phase of a plan with a script. The faults end early if the script does;
    /// otherwise the script must finish without them, while the clients keep running.
    func runScript(_ script: TopologyScript) {
        let earliest = now + 4 * Self.second
        let latest = now + plan.faultPhaseDuration.wholeNanoseconds
        queue.add(.operate, at: now + Int64.random(in: 0...Self.second, using: &random))
        while now < latest, now < earliest || !clusterOperator.steps.isEmpty {
            run(until: now + Self.second / 4)
        }
        endFaults()
        deleteBallast()
        // Ending the faults corrects the clocks. A cluster that began as a single node may then
        // reject writes for a minute (docs/design/membership.md), and moves wait for abandoned
        // promises.
        wait(until: "the operator's script to end", atMost: 90) { $0.clusterOperator.steps.isEmpty }
        if clusterOperator.steps.isEmpty { count("script: \(script.scenario.rawValue)") }
    }

    /// Advances the current step, and schedules the operator's next turn.
    func operate() {
        guard let step = clusterOperator.steps.first else { return }
        queue.add(.operate, at: now + Int64.random(in: 5_000_000...60_000_000, using: &random))
        if let (index, boot) = clusterOperator.awaited {
            guard machines[index].boot != boot || machines[index].process == nil else { return }
            clusterOperator.awaited = nil
        }
        guard let topology = topologies.latest, clusterOperator.pausedUntil <= now else { return }
        guard clusterOperator.hasBegunStep else { return begin(step, in: topology) }
        if continueRemovals(of: step, in: topology) { return }
        if case .restart = step, continueRestart() { return }
        if step == .replace, topology.member(clusterOperator.subjects[1].id) != nil,
            topology.member(clusterOperator.subjects[0].id)?.state == .active
        {
            submit(.leave([clusterOperator.subjects[0].name]))
        } else if let plan = topology.plan {
            guard let percent = step.abortPercent, !plan.isRollback,
                topology.remainingMoves * 100 <= plan.moveCount * percent
            else { return }
            submit(.abort)
        } else if hasTakenEffect(step, in: topology) {
            end(step)
        } else if let change = change(for: step) {
            submit(change)
        }
    }

    private func begin(_ step: TopologyScript.Step, in topology: Topology) {
        // A founder that has not joined yet could still form a second cluster with the spares.
        guard topology.plan == nil,
            topology.epoch > 1 || machinesInService.allSatisfy({ $0.process?.node.topology != nil })
        else { return }
        for machine in machines {
            machine.configuration.expectedNodes = nil
            machine.configuration.seeds = addresses
        }
        let minMembers =
            plan.topologyScript?.isUnattended == true
            ? 1 : max(topology.replicas, plan.topologyScript?.minMembers ?? 1)
        switch step {
        case .replace:
            let spare = machines[clusterOperator.nextSpare]
            clusterOperator.nextSpare += 1
            clusterOperator.subjects = [random.pick(machinesInService), spare]
            commission(spare)
        case .join, .abortedJoin:
            let first = clusterOperator.nextSpare
            clusterOperator.nextSpare += step.spares
            clusterOperator.subjects = Array(machines[first..<first + step.spares])
            for machine in clusterOperator.subjects { commission(machine) }
        case .rejoin:
            guard restartFormerMember(clusterOperator.subjects[0], in: topology) else { return }
        case .removeTwo, .removeBesideAbsentMember, .automaticRemoval, .loseTwo:
            guard beginRemovals(of: step) else { return }
        case .stop(let count):
            clusterOperator.subjects = machinesInService.shuffled(using: &random).suffix(count)
            for machine in clusterOperator.subjects { shutDown(machine) }
        case .restart(let index):
            guard machinesInService.allSatisfy(\.isReady) else { return }
            clusterOperator.subjects = [machines[index]]
            clusterOperator.stoppedBoot = machines[index].boot
            shutDown(machines[index])
        case .setWeight: clusterOperator.subjects = [random.pick(machinesInService)]
        case .staleReplicas(let count): beginStaleness(of: count)
        case .outage: beginOutage()
        case .leave, .abortedLeave, .remove:
            guard topology.members.count > minMembers, step != .remove || topology.replicas > 1
            else {
                clusterOperator.steps.removeFirst()
                return
            }
            let machine = random.pick(machinesInService)
            clusterOperator.subjects = [machine]
            if step == .remove, !destroy([machine]) { return }
        case .setReplicas(let replicas) where replicas > topology.members.count:
            clusterOperator.steps.removeFirst()
            return
        case .leaveAgain, .setReplicas, .enableAutomaticRemoval: break
        }
        clusterOperator.hasBegunStep = true
        clusterOperator.hasAborted = false
        log { "operator begins \(step) with \(clusterOperator.subjects.map(\.name))" }
    }

    private func commission(_ machine: SimulatedMachine) {
        machine.isInService = true
        start(machine.index)
    }

    /// Does what the server does on SIGTERM. A disposable member leaves. Any other announces its
    /// exit once it has answered its Redis clients, and remains a member.
    private func shutDown(_ machine: SimulatedMachine) {
        guard let process = machine.process else { return }
        guard process.node.context.areMembersDisposable else {
            process.redisDrain = RedisDrain(of: process.node)
            process.redisDrain?.begin(in: process.sessions)
            return
        }
        drive(machine.index) { node, moment in
            node.now = moment
            node.announceStop()
        }
    }

    /// Ends the process that a restart has shut down, and starts the next. Returns false once that
    /// one runs.
    private func continueRestart() -> Bool {
        let machine = clusterOperator.subjects[0]
        guard machine.boot == clusterOperator.stoppedBoot else { return false }
        guard let process = machine.process else {
            commission(machine)
            return true
        }
        guard process.hasDrained, !process.node.hasRequestsInFlight else { return true }
        process.isStopping = true
        process.node.now = moment(machine)
        process.redisDrain?.end(in: process.sessions)
        writeCheckpoint(of: machine, leavesFiles: false)
        drainEffects(machine)
        return true
    }

    /// Starts a machine that has left, once it has stopped and all members know that it has left.
    /// Returns whether it did.
    private func restartFormerMember(_ machine: SimulatedMachine, in topology: Topology) -> Bool {
        guard machine.process == nil,
            machinesInService.allSatisfy({ $0.process?.node.topology?.epoch == topology.epoch })
        else { return false }
        // A node that missed the end of its own plan can only join with an empty data directory.
        if machine.persistedState?.topology?.member(machine.id) != nil || random.oneIn(3) {
            machine.persistedState = nil
            machine.wal = machine.wal.map { SimulatedDisk(isSynced: $0.isSynced) }
        }
        commission(machine)
        return true
    }

    private func hasTakenEffect(_ step: TopologyScript.Step, in topology: Topology) -> Bool {
        let subjects = clusterOperator.subjects
        return switch step {
        case _ where clusterOperator.hasAborted: true
        case .join, .rejoin, .abortedJoin: subjects.allSatisfy { topology.member($0.id) != nil }
        case .leave, .leaveAgain, .abortedLeave, .remove, .removeTwo, .removeBesideAbsentMember,
            .automaticRemoval, .loseTwo, .stop:
            subjects.allSatisfy { topology.member($0.id) == nil }
        case .restart: subjects[0].isReady
        case .setWeight(let weight): topology.member(subjects[0].id)?.weight == weight
        case .replace: topology.member(subjects[0].id) == nil
        case .staleReplicas, .outage: true
        case .enableAutomaticRemoval: Self.removesAutomatically(topology)
        case .setReplicas(let replicas): topology.replicas == replicas
        }
    }

    /// The request that starts a step; nil if the step needs none, or is a removal.
    private func change(for step: TopologyScript.Step) -> TopologyChange? {
        let names = clusterOperator.subjects.map(\.name)
        return switch step {
        case .leave, .leaveAgain, .abortedLeave: .leave(names)
        case .enableAutomaticRemoval:
            .set(
                name: "auto-remove-after",
                value: "\(TopologyScript.autoRemoveAfter.wholeMilliseconds)ms")
        case .setReplicas(let replicas): .set(name: "replicas", value: "\(replicas)")
        case .setWeight(let weight): .set(name: "weight.\(names[0])", value: "\(weight)")
        default: nil
        }
    }

    private func end(_ step: TopologyScript.Step) {
        log { "operator ends \(step)" }
        clusterOperator.steps.removeFirst()
        clusterOperator.hasBegunStep = false
        guard !clusterOperator.hasAborted else { return count("abort") }
        switch step {
        case .join, .rejoin, .abortedJoin:
            count(clusterOperator.subjects.count > 1 ? "join of several nodes" : "join")
        case .leave, .leaveAgain, .abortedLeave, .stop: count("leave")
        case .restart: count("restart in place")
        case .setWeight: count("change of a weight")
        case .replace: count("leave during a join")
        case .loseTwo: count("loss of two disposable members")
        case .setReplicas: count("change of replicas")
        case .staleReplicas, .enableAutomaticRemoval: break
        case .outage: count("outage with automatic removal")
        case .remove, .removeTwo, .removeBesideAbsentMember, .automaticRemoval:
            count(step == .automaticRemoval ? "automatic removal" : "removal")
            // A removed node that comes back with its old state must halt.
            let machine = clusterOperator.subjects[0]
            if machine.hasDisk, random.oneIn(2) { start(machine.index) }
        }
    }

    func submit(_ change: TopologyChange) {
        let running = machinesInService.filter {
            $0.process != nil && !$0.isPaused && $0 !== clusterOperator.absentMember?.machine
        }
        guard clusterOperator.nextRequestAt <= now, !running.isEmpty else { return }
        let machine = random.pick(running)
        log { "operator requests \(change) at \(machine.name)" }
        clusterOperator.requestCount += 1
        clusterOperator.awaited = (machine.index, machine.boot)
        let id = RequestID(session: SimulatedOperator.session, number: clusterOperator.requestCount)
        drive(machine.index) { node, moment in
            node.now = moment
            node.submit(change, id)
            node.endBatch()
        }
    }

    func handleOperatorReply(_ response: Response) {
        clusterOperator.awaited = nil
        clusterOperator.wasWarnedOfDataLoss = false
        guard case .failure(let failure) = response else { return log { "operator ← accepted" } }
        log { "operator ← \(failure)" }
        count("failed request of the operator")
        clusterOperator.wasWarnedOfDataLoss = failure.code == .dataLoss
        clusterOperator.nextRequestAt = now + Self.second / 5
        // Under `volatile-s3fifo` the keys without an expiry must fit into the remaining nodes.
        // The operator gives up a final leave if the stores confirm the refusal.
        guard failure.code == .overloaded, plan.evictsOnlyExpiring, !plan.evictsBallast,
            !areFaultsEnabled, clusterOperator.steps == [.leave]
        else { return }
        let sizes = machinesInService.compactMap { $0.process?.node.store.dataBytes }
        let limits = machinesInService.filter { $0 !== clusterOperator.subjects.first }
            .compactMap { $0.process?.node.store.maxUsedBytes }
        let evictable = machinesInService.compactMap {
            $0.process?.node.store.evictableBytes(onlyExpiring: true)
        }
        guard sizes.reduce(0, +) - evictable.reduce(0, +) > limits.reduce(0, +) else { return }
        log { "operator gives up the leave" }
        count("leave refused for lack of space")
        clusterOperator.steps = []
        clusterOperator.hasBegunStep = false
    }
}

/// The operator's steps that destroy machines or cut them off.
extension Simulator {
    private static func removesAutomatically(_ topology: Topology) -> Bool {
        topology.settings.values["auto-remove-after"] ?? "auto" != "auto"
    }

    /// Takes machines out of service if the cluster can afford to lose them, and returns whether it
    /// did.
    private func destroy(_ victims: [SimulatedMachine]) -> Bool {
        guard victims.allSatisfy(areOthersRecovered), canLoseReplica else { return false }
        for machine in victims {
            machine.isInService = false
            crash(machine.index)
        }
        return true
    }

    private func beginStaleness(of count: Int) {
        clusterOperator.subjects = Array(machinesInService.shuffled(using: &random).prefix(count))
        selectiveLosses += clusterOperator.subjects.map {
            SelectiveLoss(kind: .incomingWrites, machine: $0.index, end: now + 4 * Self.second)
        }
        clusterOperator.pausedUntil = now + Self.second / 2
    }

    /// Destroys the step's machines, and spares those of the previous step. Returns whether it did.
    private func beginRemovals(of step: TopologyScript.Step) -> Bool {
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
    private func continueRemovals(of step: TopologyScript.Step, in topology: Topology) -> Bool {
        guard step.victims > 0 else { return false }
        let names = clusterOperator.subjects.filter { topology.member($0.id) != nil }.map(\.name)
        guard !names.isEmpty else { return tryRemovingAbsentMember(in: topology) }
        guard step != .automaticRemoval, step != .loseTwo else { return true }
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
        clusterOperator.absentMember = nil
        clusterOperator.wasWarnedOfDataLoss = false
        queue.add(.heal(heal), at: now + delay.wholeNanoseconds)
        return false
    }

    private func beginOutage() {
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
