import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineNodeCore
import GrepvineStorage

/// The schedule of one kind of fault, and whether such a fault is currently active in the run.
struct FaultScheduleState {
    let schedule: SimulationPlan.FaultSchedule
    /// The action that heals the active fault; nil between faults.
    var healAction: HealAction?

    /// The action that ends an injected fault.
    enum HealAction {
        case unblock([(source: Int, target: Int)])
        case restoreNetwork
        case start(Int)
        case resume(Int)
        case setClock(Int)
        case nothing
    }
}

/// Injects and heals faults, like a Jepsen nemesis.
extension Simulator {
    func beginFaults() {
        network.bandwidth = plan.bandwidth
        faults = plan.faultSchedules.map { FaultScheduleState(schedule: $0) }
        for index in faults.indices {
            scheduleFault(index, within: faults[index].schedule.interval)
        }
        if plan.splitsCache { queue.add(.shiftPartition, at: now + Self.second) }
        guard plan.isPersistent else { return }
        for _ in 0..<2 {
            let time = Int64.random(
                in: 0...plan.faultPhaseDuration.wholeNanoseconds, using: &random)
            queue.add(.blackout, at: now + time)
        }
        guard plan.hasFailedSyncs else { return }
        for _ in 0..<4 {
            let time = Int64.random(
                in: 0...plan.faultPhaseDuration.wholeNanoseconds, using: &random)
            queue.add(.syncFailure(machine: random.pick(machines).index), at: now + time)
        }
    }

    private func scheduleFault(_ index: Int, within maxDelay: Duration) {
        let wait = Int64.random(
            in: 1_000_000...max(2_000_000, maxDelay.wholeNanoseconds), using: &random)
        queue.add(.fault(index), at: now + wait)
    }

    /// Heals the schedule's active fault, or injects the next one if none is active.
    func toggleFault(_ index: Int) {
        guard areFaultsEnabled else { return }
        let schedule = faults[index].schedule
        if let healAction = faults[index].healAction {
            faults[index].healAction = nil
            apply(healAction)
            scheduleFault(index, within: schedule.interval * 2)
        } else if let healAction = inject(schedule.fault) {
            faultCounts[schedule.fault, default: 0] += 1
            faults[index].healAction = healAction
            scheduleFault(index, within: schedule.maxDuration)
        } else {
            scheduleFault(index, within: schedule.interval)
        }
    }

    /// Injects a fault and returns the action that heals it, or nil if the fault cannot be injected
    /// now.
    private func inject(_ fault: SimulationPlan.Fault) -> FaultScheduleState.HealAction? {
        switch fault {
        case .partition: partition()
        case .oneWay: blockOneWay()
        case .lossy, .slow: degradeNetwork(isLossy: fault == .lossy)
        case .crash: crashOne()
        case .pause: pauseOne()
        case .clock: stepClock()
        case .reset: resetOne()
        }
    }

    private func degradeNetwork(isLossy: Bool) -> FaultScheduleState.HealAction {
        if isLossy {
            network.conditions.loss = .random(in: 0...0.3, using: &random)
            network.conditions.duplication = .random(in: 0...0.1, using: &random)
            network.conditions.reordering = .random(in: 0...0.2, using: &random)
        } else {
            network.conditions.longDelayProbability = .random(in: 0...0.3, using: &random)
            network.conditions.reordering = .random(in: 0...0.3, using: &random)
            let delay = Int64.random(in: 20...2_000, using: &random)
            network.conditions.longDelay = .milliseconds(delay)
        }
        log { "network: \(network.conditions)" }
        return .restoreNetwork
    }

    /// The machines that are in service or still running.
    private var faultTargets: [Int] {
        machines.filter { $0.isInService || $0.process != nil }.map(\.index)
    }

    private func partition() -> FaultScheduleState.HealAction? {
        guard faultTargets.count > 1 else { return nil }
        let shuffled = faultTargets.shuffled(using: &random)
        let size = Int.random(in: 1..<shuffled.count, using: &random)
        var links: [(source: Int, target: Int)] = []
        for left in shuffled[..<size] {
            for right in shuffled[size...] { links += [(left, right), (right, left)] }
        }
        log { "partition: \(shuffled[..<size].sorted()) | \(shuffled[size...].sorted())" }
        return block(links)
    }

    private func blockOneWay() -> FaultScheduleState.HealAction? {
        var links: [(source: Int, target: Int)] = []
        for _ in 0..<Int.random(in: 1...faultTargets.count, using: &random) {
            let source = random.pick(faultTargets)
            let target = random.pick(faultTargets)
            if source != target { links.append((source, target)) }
        }
        log { "one-way: \(links.map { "\($0.source)→\($0.target)" })" }
        return links.isEmpty ? nil : block(links)
    }

    func block(_ links: [(source: Int, target: Int)]) -> FaultScheduleState.HealAction {
        for link in links { network.block(from: link.source, to: link.target) }
        return .unblock(links)
    }

    /// Crashes a random node, but only while all other nodes are up and recovered. A QUORUM write
    /// is stored on W = 2 of RF = 3 owners, possibly only in memory, so it survives the loss of W −
    /// 1 = 1 of them at a time. A second crash before the first node has recovered (rule R5) could
    /// destroy the only remaining copy. While a change of the topology leaves a single copy, only
    /// nodes with a log crash, and they lose nothing.
    private func crashOne() -> FaultScheduleState.HealAction? {
        let victim = random.pick(faultTargets)
        let mayLoseData = canLoseReplica
        guard mayLoseData || plan.topologyScript != nil && plan.isPersistent,
            machines[victim].process != nil, areOthersRecovered(than: machines[victim])
        else { return nil }
        crash(victim)
        if mayLoseData || plan.isSynced { machines[victim].wal?.losePower(&random) }
        return .start(victim)
    }

    private func pauseOne() -> FaultScheduleState.HealAction? {
        let victim = random.pick(faultTargets)
        guard machines[victim].process != nil, !machines[victim].isPaused else { return nil }
        machines[victim].isPaused = true
        log { "pause n\(victim)" }
        return .resume(victim)
    }

    private func stepClock() -> FaultScheduleState.HealAction? {
        let victim = random.pick(faultTargets)
        // The right clocks must outvote the wrong one, whatever members leave meanwhile.
        let minMembers = plan.topologyScript?.minMembers ?? plan.nodes
        if !plan.hasLargeClockSkew, minMembers > 2, Bool.random(using: &random) {
            return corruptClock(machines[victim])
        }
        let maxSkew: Int64 = plan.hasLargeClockSkew ? 10_000 : 400
        let ahead = Duration.milliseconds(Int64.random(in: -maxSkew...maxSkew, using: &random))
        machines[victim].setClock(ahead: ahead)
        log { "clock of n\(victim) is \(ahead) ahead" }
        return .nothing
    }

    /// Sets all clocks to one time, which is some seconds further behind after each blackout.
    func rewindClocks() {
        let behind = Int64(min(blackouts, 2)) * 5_000 - Int64.random(in: 0...2_000, using: &random)
        for machine in machines { machine.setClock(ahead: .milliseconds(-behind)) }
        log { "all clocks are \(behind) ms behind" }
        count("blackout that moves the clocks back")
    }

    /// Makes one clock drift, or offsets it by up to three days, until the fault is healed.
    private func corruptClock(_ machine: SimulatedMachine) -> FaultScheduleState.HealAction {
        // The choices are drawn even if the clock is spared, so that later draws stay the same.
        let isSpared = couldSetClusterTime(machine)
        let sign: Int64 = Bool.random(using: &random) ? 1 : -1
        if Int.random(in: 0..<4, using: &random) == 0 {
            let rate = Double.random(in: -0.5...1, using: &random)
            guard !isSpared else { return .nothing }
            machine.drift = (rate, now)
            log { "clock of n\(machine.index) drifts by \(machine.drift.rate) s per second" }
        } else {
            let hours = [0, 1, 2, 24, 72].randomElement(using: &random) ?? 0
            let rest = Int64.random(in: 1...60, using: &random)
            guard !isSpared else { return .nothing }
            machine.setClock(ahead: .seconds(sign * (Int64(hours) * 3600 + rest)))
            log { "clock of n\(machine.index) is \(machine.skew) ahead" }
        }
        return .setClock(machine.index)
    }

    /// Whether the cluster has yet to agree on a time after a blackout, and no majority of clocks
    /// agrees without this machine's. Any clock may then set the time (docs/design/membership.md).
    private func couldSetClusterTime(_ machine: SimulatedMachine) -> Bool {
        let members = machinesInService
        let majority = members.count / 2 + 1
        guard blackouts > 0,
            members.count(where: { $0.process?.node.context.time.isKnown == true }) < majority
        else { return false }
        let errors = members.filter { $0.index != machine.index }.map { $0.clockError(at: now) }
        return !errors.contains { earliest in
            errors.count { $0 >= earliest && $0 - earliest <= ClusterTime.tolerance } >= majority
        }
    }

    private func resetOne() -> FaultScheduleState.HealAction? {
        guard let connection = connections.randomElement(using: &random) else { return nil }
        log { "reset of \(connection.caller.machine)→\(connection.callee.machine)" }
        sever(connection)
        return .nothing
    }

    func apply(_ healAction: FaultScheduleState.HealAction) {
        switch healAction {
        case .unblock(let links):
            log { "unblock: \(links.map { "\($0.source)→\($0.target)" })" }
            for link in links { network.unblock(from: link.source, to: link.target) }
        case .restoreNetwork:
            log { "network restored" }
            network.conditions = SimulatedNetwork.Conditions()
        case .start(let machine): restartIfDown(machine)
        case .resume(let machine): resume(machine)
        case .setClock(let machine):
            log { "clock of n\(machine) is corrected" }
            machines[machine].setClock(ahead: .zero)
        case .nothing: break
        }
    }

    /// Ends fault injection: heals the network, corrects the clocks to within 50 ms, and resumes or
    /// restarts all nodes that are in service.
    func endFaults() {
        log { "faults end" }
        areFaultsEnabled = false
        network.heal()
        for index in faults.indices { faults[index].healAction = nil }
        for machine in machines {
            machine.setClock(ahead: .milliseconds(Int64.random(in: -50...50, using: &random)))
            if machine.isPaused { resume(machine.index) }
            restartIfDown(machine.index)
        }
    }
}

/// Links with limited bandwidth.
extension Simulator {
    /// The interval in nanoseconds at which a receiver reads the part of a frame that has arrived.
    private static let readInterval: Int64 = 20_000_000
    /// The bytes per second of all links during the last transfer of a run.
    private static let slowBandwidth = 64 << 10

    /// Puts a frame on its link, and schedules the arrival of its parts. Returns when its last byte
    /// leaves, or nil if the frame is dropped.
    func transmit(_ size: Int, on connection: SimulatedConnection, toCallee: Bool) -> Int64? {
        guard toCallee, network.bandwidth != nil else { return now }
        let source = connection.caller.machine
        let target = connection.callee.machine
        // Clients can send more than a link carries. A node then drops frames at its outbox.
        if areFaultsEnabled, network.idleTime(from: source, to: target) > now + 2 * Self.second {
            count("frame dropped on a slow link")
            return nil
        }
        let time = network.occupy(from: source, to: target, bytes: size, at: now)
        let first = (time.lowerBound / Self.readInterval + 1) * Self.readInterval
        for read in stride(from: first, to: time.upperBound, by: Int(Self.readInterval)) {
            queue.add(.partialFrame(connection), at: read)
        }
        return time.upperBound
    }

    func receivePartialFrame(on connection: SimulatedConnection) {
        // A restarted machine resets the connection at the first packet.
        let callee = machines[connection.callee.machine]
        if connection.isCallerOpen, callee.boot != connection.callee.boot { reset(connection) }
        guard connection.isCalleeOpen, case .peer(let peer) = connection.rpc.state else { return }
        drive(connection.callee.machine, boot: connection.callee.boot) { node, moment in
            node.now = moment
            node.context.recordPartialFrame(from: peer)
        }
    }

    /// Restarts an owner that lacks a value which its links need two operation timeouts to carry.
    /// Recovery, a hint or anti-entropy must deliver the value, and come to an end (rule A4).
    func checkSlowTransfer() {
        let key: GrepvineKey = "large"
        guard plan.bandwidth != nil, plan.memoryLimit == nil, violations.isEmpty,
            let topology = machinesInService[0].process?.node.topology,
            case let owners = topology.owners(of: Partition(of: key)).compactMap(machine(of:)),
            owners.count >= 3
        else { return }
        let writer = owners[0]
        let victim = owners[1]
        let missesWrite = plan.isPersistent || random.oneIn(2)
        if missesWrite { crash(victim.index) }
        let size = Self.slowBandwidth * Int(plan.operationTimeout.wholeMilliseconds) / 500
        let request = Request.set(
            key, value: Array(repeating: 46, count: size), .bytes, .never, nil)
        let id = RequestID(session: SimulatedOperator.session, number: 0)
        drive(writer.index) { $0.handle(.request(request, id, deadline: nil), at: $1) }
        run(until: now + Self.second)
        crash(victim.index)
        network.bandwidth = Self.slowBandwidth
        start(victim.index)
        guard writer.process?.node.store.find(key) != nil else { return }
        count("large value on a slow link")
        wait(until: "a large value to cross a slow link (A4)", atMost: 120) { _ in
            victim.isRecovered && victim.process?.node.store.find(key) != nil
                && writer.process?.node.pendingWork.hints == 0
        }
    }
}
