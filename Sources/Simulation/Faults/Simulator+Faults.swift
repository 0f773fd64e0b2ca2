import GrepvineDistCore

/// The current state of one fault schedule during a run.
struct ActiveFault {
    let course: Plan.Course
    /// The action that heals the active fault; nil between faults.
    var cure: Cure?

    /// The action that ends an injected fault.
    enum Cure {
        case unblock([(source: Int, target: Int)])
        case calm
        case start(Int)
        case resume(Int)
        case setClock(Int)
        case nothing
    }
}

/// Injects and heals faults, like a Jepsen nemesis.
extension Simulator {
    func beginFaults() {
        faults = plan.courses.map { ActiveFault(course: $0) }
        for index in faults.indices { scheduleFault(index, within: faults[index].course.interval) }
        guard plan.keepsRecords else { return }
        for _ in 0..<2 {
            let time = Int64.random(in: 0...plan.faultyTime.wholeNanoseconds, using: &dice)
            queue.add(.blackout, at: now + time)
        }
    }

    private func scheduleFault(_ index: Int, within longest: Duration) {
        let wait = Int64.random(
            in: 1_000_000...max(2_000_000, longest.wholeNanoseconds), using: &dice)
        queue.add(.fault(index), at: now + wait)
    }

    /// Heals the schedule's active fault, or injects the next one if none is active.
    func turn(_ index: Int) {
        guard areFaultsOn else { return }
        let course = faults[index].course
        if let cure = faults[index].cure {
            faults[index].cure = nil
            apply(cure)
            scheduleFault(index, within: course.interval * 2)
        } else if let cure = begin(course.fault) {
            counts[course.fault, default: 0] += 1
            faults[index].cure = cure
            scheduleFault(index, within: course.longest)
        } else {
            scheduleFault(index, within: course.interval)
        }
    }

    /// Injects a fault and returns the action that heals it, or nil if the fault cannot be injected
    /// now.
    private func begin(_ fault: Plan.Fault) -> ActiveFault.Cure? {
        switch fault {
        case .partition: partition()
        case .oneWay: blockOneWay()
        case .lossy:
            disturb { conditions, dice in
                conditions.loss = Double.random(in: 0...0.3, using: &dice)
                conditions.duplication = Double.random(in: 0...0.1, using: &dice)
                conditions.reordering = Double.random(in: 0...0.2, using: &dice)
            }
        case .slow:
            disturb { conditions, dice in
                conditions.slowness = Double.random(in: 0...0.3, using: &dice)
                conditions.reordering = Double.random(in: 0...0.3, using: &dice)
                conditions.longDelay = .milliseconds(Int64.random(in: 20...2_000, using: &dice))
            }
        case .crash: crashOne()
        case .pause: pauseOne()
        case .clock: stepClock()
        case .reset: resetOne()
        }
    }

    private func partition() -> ActiveFault.Cure? {
        guard machines.count > 1 else { return nil }
        let shuffled = machines.indices.shuffled(using: &dice)
        let size = Int.random(in: 1..<machines.count, using: &dice)
        var ways: [(source: Int, target: Int)] = []
        for left in shuffled[..<size] {
            for right in shuffled[size...] { ways += [(left, right), (right, left)] }
        }
        note { "partition: \(shuffled[..<size].sorted()) | \(shuffled[size...].sorted())" }
        return block(ways)
    }

    private func blockOneWay() -> ActiveFault.Cure? {
        var ways: [(source: Int, target: Int)] = []
        for _ in 0..<Int.random(in: 1...machines.count, using: &dice) {
            let source = Int.random(in: 0..<machines.count, using: &dice)
            let target = Int.random(in: 0..<machines.count, using: &dice)
            if source != target { ways.append((source, target)) }
        }
        note { "one-way: \(ways.map { "\($0.source)→\($0.target)" })" }
        return ways.isEmpty ? nil : block(ways)
    }

    private func block(_ ways: [(source: Int, target: Int)]) -> ActiveFault.Cure {
        for way in ways { network.block(from: way.source, to: way.target) }
        return .unblock(ways)
    }

    private func disturb(
        _ change: (inout SimulatedNetwork.Conditions, inout SeededGenerator) -> Void
    ) -> ActiveFault.Cure? {
        change(&network.conditions, &dice)
        note { "network: \(network.conditions)" }
        return .calm
    }

    /// Crashes a random node, but only while all other nodes are up and recovered. A QUORUM write
    /// is stored on W = 2 of RF = 3 owners, possibly only in memory, so it survives the loss of W −
    /// 1 = 1 of them at a time. A second crash before the first node has recovered (R5) could
    /// destroy the only remaining copy.
    private func crashOne() -> ActiveFault.Cure? {
        let victim = Int.random(in: 0..<machines.count, using: &dice)
        guard machines.count > 1, machines[victim].process != nil,
            machines.allSatisfy({ $0.index == victim || $0.isWhole })
        else { return nil }
        crash(victim)
        if plan.keepsRecords { machines[victim].records?.losePower(&dice) }
        return .start(victim)
    }

    private func pauseOne() -> ActiveFault.Cure? {
        let victim = Int.random(in: 0..<machines.count, using: &dice)
        guard machines[victim].process != nil, !machines[victim].isPaused else { return nil }
        machines[victim].isPaused = true
        note { "pause n\(victim)" }
        return .resume(victim)
    }

    private func stepClock() -> ActiveFault.Cure? {
        let victim = Int.random(in: 0..<machines.count, using: &dice)
        if !plan.isClockWild, machines.count > 2, Bool.random(using: &dice) {
            return spoilClock(machines[victim])
        }
        let widest: Int64 = plan.isClockWild ? 10_000 : 400
        let ahead = Duration.milliseconds(Int64.random(in: -widest...widest, using: &dice))
        machines[victim].setClock(ahead: ahead)
        note { "clock of n\(victim) is \(ahead) ahead" }
        return .nothing
    }

    /// Makes one clock drift, or offsets it by up to three days, until the fault is healed.
    private func spoilClock(_ machine: Machine) -> ActiveFault.Cure {
        let sign: Int64 = Bool.random(using: &dice) ? 1 : -1
        if Int.random(in: 0..<4, using: &dice) == 0 {
            machine.drift = (Double.random(in: -0.5...1, using: &dice), now)
            note { "clock of n\(machine.index) drifts by \(machine.drift.rate) s per second" }
        } else {
            let hours = [0, 1, 2, 24, 72].randomElement(using: &dice) ?? 0
            let rest = Int64.random(in: 1...60, using: &dice)
            machine.setClock(ahead: .seconds(sign * (Int64(hours) * 3600 + rest)))
            note { "clock of n\(machine.index) is \(machine.skew) ahead" }
        }
        return .setClock(machine.index)
    }

    private func resetOne() -> ActiveFault.Cure? {
        let open = machines.compactMap(\.process).flatMap { process in
            process.links.sorted { $0.key < $1.key }.compactMap(\.value.connection)
        }
        guard let connection = open.randomElement(using: &dice) else { return nil }
        note { "reset of \(connection.caller.machine)→\(connection.callee.machine)" }
        sever(connection)
        return .nothing
    }

    private func apply(_ cure: ActiveFault.Cure) {
        switch cure {
        case .unblock(let ways):
            note { "unblock: \(ways.map { "\($0.source)→\($0.target)" })" }
            for way in ways { network.unblock(from: way.source, to: way.target) }
        case .calm:
            note { "network restored" }
            network.conditions = SimulatedNetwork.Conditions()
        case .start(let machine): if machines[machine].process == nil { start(machine) }
        case .resume(let machine): resume(machine)
        case .setClock(let machine):
            note { "clock of n\(machine) is corrected" }
            machines[machine].setClock(ahead: .zero)
        case .nothing: break
        }
    }

    /// Ends fault injection: heals the network, corrects the clocks to within 50 ms, and resumes or
    /// restarts all nodes.
    func endFaults() {
        note { "faults end" }
        areFaultsOn = false
        network.heal()
        for index in faults.indices { faults[index].cure = nil }
        for machine in machines {
            machine.setClock(ahead: .milliseconds(Int64.random(in: -50...50, using: &dice)))
            if machine.isPaused { resume(machine.index) }
            if machine.process == nil { start(machine.index) }
        }
    }
}
