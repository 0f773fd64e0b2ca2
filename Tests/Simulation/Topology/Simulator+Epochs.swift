import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineStorage

/// Follows the topologies that nodes adopt, and provokes races with the moves of busy keys.
extension Simulator {
    /// The machines that are members or are about to join.
    var machinesInService: [SimulatedMachine] { machines.filter(\.isInService) }

    /// Whether a machine has this epoch or a later one, in memory or on disk.
    private func isKnown(epoch: UInt64) -> Bool {
        machines.contains { machine in
            let stored = machine.hasDisk ? machine.persistedState?.topology?.epoch : nil
            return max(machine.process?.epoch ?? 0, stored ?? 0) >= epoch
        }
    }

    /// Observes the state that a node persists, as it does for every topology that it adopts.
    func observe(
        _ state: PersistedNodeState, of machine: SimulatedMachine, _ process: SimulatedProcess
    ) {
        process.isVoter = state.votes != nil
        if let proposal = state.votes?.accepted {
            topologies.recordVote(of: machine.id, for: proposal)
        }
        guard plan.topologyScript != nil, let new = state.topology, new.epoch != process.epoch
        else { return }
        checkHistory(of: machine, process, in: new)
        // A sole voter that restarts without its state loses the epochs that only it had adopted.
        if !isKnown(epoch: new.epoch) { topologies.forgetSoleDecisions(replacedBy: new) }
        process.epoch = new.epoch
        if process.node.store.keyChanges.journal == nil, new.plan != nil {
            followers.markUnproven(machine.index)
        }
        log { "\(machine.name) adopts epoch \(new.epoch)" }
        recordDecision(new, learnedBy: machine)
    }

    /// Checks a topology that the council has decided, and reacts to it if it is new.
    private func recordDecision(_ new: Topology, learnedBy machine: SimulatedMachine) {
        let old = topologies.latest
        if !topologies.record(new) {
            violations.append(
                "\(machine.name) adopted a second topology for epoch \(new.epoch) (P3)")
        }
        guard new.epoch > old?.epoch ?? 0 else { return }
        log { describe(new) }
        guard let old else { return }
        if new.plan?.isRollback == true { clusterOperator.hasAborted = true }
        checkFinishedMoves(from: old, to: new)
        checkHandovers(from: old, to: new)
        checkRemovals(from: old, to: new)
        if areFaultsEnabled, new.plan != nil { beginSelectiveLosses() }
        for other in machines where old.member(other.id) != nil && new.member(other.id) == nil {
            other.isInService = false
            // A node without a topology does not know that it has left, and would join again.
            if other !== machine, other.process?.node.topology == nil { crash(other.index) }
        }
        let moved = busyKeys.filter { new.changedAt(Partition(of: $0)) > old.epoch }
        guard !moved.isEmpty else { return }
        rushClients()
        if areFaultsEnabled, random.oneIn(2) { delayEpoch(adoptedBy: machine) }
    }

    /// The keys that clients use most.
    var busyKeys: [GrepvineKey] {
        let ledger = CoordinationWorkloads.lists + [CoordinationWorkloads.queue]
        let redis = RedisWorkload.registerKeys.map { $0[0] } + redis.collections.map { $0.keys[0] }
        return workload.keys.prefix(plan.hotKeys) + (plan.hasLedger ? ledger : [])
            + (plan.hasRedisClients ? redis.map { GrepvineKey($0) } : [])
    }

    private func describe(_ topology: Topology) -> String {
        let members = topology.members.map {
            $0.state == .active ? $0.name : "\($0.name) (\($0.state))"
        }
        let keys = busyKeys.map { key in
            let partition = Partition(of: key)
            let owners = topology.owners(of: partition).compactMap { topology.member($0)?.name }
            return "\(key) on \(owners.joined(separator: " "))"
                + (topology.isJoint(partition) ? " (joint)" : "")
        }
        return "epoch \(topology.epoch): \(members.sorted().joined(separator: " "));"
            + " \(topology.remainingMoves) moves left, \(topology.rebalance.moves.count) joint;"
            + " \(keys.joined(separator: ", "))"
    }

    /// Wakes the idle clients, and shortens their pauses for a moment.
    private func rushClients() {
        guard areClientsEnabled else { return }
        rushEndsAt = now + 30_000_000
        for client in clients { queue.add(.client(client.number), at: now) }
        for client in redisClients.dropFirst() {
            queue.add(.redis(.next(client: client.number)), at: now)
        }
    }

    /// The longest pause of a client in nanoseconds, given the usual one.
    func maxPause(usually usual: Int64) -> Int64 {
        now < rushEndsAt ? min(usual, 2_000_000) : usual
    }

    /// Makes another node learn of the newest epoch late: it is paused, or hears nothing while it
    /// keeps sending requests.
    private func delayEpoch(adoptedBy first: SimulatedMachine) {
        let others = machinesInService.filter { $0 !== first && $0.process != nil && !$0.isPaused }
        guard let victim = others.randomElement(using: &random) else { return }
        count("delayed epoch")
        let end = now + Int64.random(in: 2...random.pick([20, 300]), using: &random) * 1_000_000
        if random.oneIn(3) {
            log { "pause \(victim.name)" }
            victim.isPaused = true
            queue.add(.heal(.resume(victim.index)), at: end)
        } else {
            log { "\(victim.name) hears nothing" }
            let links = machines.filter { $0 !== victim }.map {
                (source: $0.index, target: victim.index)
            }
            queue.add(.heal(block(links)), at: end)
        }
    }

    /// Whether all members but one are running and have recovered, and in a run with a script can
    /// also vote on the next topology.
    func areOthersRecovered(than victim: SimulatedMachine) -> Bool {
        machinesInService.allSatisfy { machine in
            guard machine !== victim else { return true }
            guard let topology = topologies.latest else { return machine.isRecovered }
            return topology.member(machine.id) == nil
                || machine.isRecovered && machine.process?.isVoter == true
        }
    }

    /// Whether every acknowledged write has a second copy, now and until the current plan ends.
    var canLoseReplica: Bool {
        guard let topology = topologies.latest else { return plan.nodes > 1 }
        return !clusterOperator.isRestoringReplicas && topology.replicas > 1
            && topology.members.count { $0.state != .leaving } > 1
            && Partition.all.allSatisfy { topology.establishedOwners(of: $0).count > 1 }
    }

    /// Handles a node's request to stop, which only a node that is no longer a member may make.
    ///
    /// - Parameter haltReason: Why the node halts; nil for a graceful shutdown.
    func requestStop(of machine: SimulatedMachine, _ process: SimulatedProcess, haltReason: String?)
    {
        // A member that completes the proposal of its own removal learns of the decision before any
        // other node, and never adopts it.
        if let chosen = topologies.chosen, chosen.member(machine.id) == nil {
            recordDecision(chosen, learnedBy: machine)
        }
        guard !machine.isInService else {
            return violations.append(
                "\(machine.name) halted: \(haltReason ?? "it shut down although it is a member")")
        }
        guard !process.isStopping else { return }
        process.isStopping = true
        count(haltReason == nil ? "shutdown after a leave" : "halt of a removed node")
        log { "\(machine.name) stops: \(haltReason ?? "it has left")" }
        guard haltReason == nil else { return }
        process.node.handle(.leaving, at: moment(machine))
        writeCheckpoint(of: machine, leavesFiles: false)
    }

    func countRareEvents(of process: SimulatedProcess) {
        let rerouted = Int(process.node.metrics.rebalance.reroutedRequests)
        if rerouted > 0 { count("rerouted request", times: rerouted) }
        let grouped = Int(process.node.metrics.transactionsGrouped)
        if grouped > 0 { count("grouped transaction", times: grouped) }
    }
}
