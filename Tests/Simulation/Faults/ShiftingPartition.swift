import GrepvineDistCore

/// A network partition of a cache whose sides keep changing, while members restart without their
/// state. It lasts for long enough that one side removes the other, whose members keep running
/// (rule M7).
struct ShiftingPartition {
    /// The removal delay of such a run, which is the shortest that a cache allows.
    static let autoRemoveAfter = Duration.seconds(3)

    /// The machines that are cut off from the others.
    fileprivate var side: Set<Int> = []
    fileprivate var healAction = FaultScheduleState.HealAction.nothing
}

extension SimulationPlan {
    /// Whether some splits of the cache are outages of the whole network, as in every other run.
    var hasOutages: Bool { splitsCache && !seed.isMultiple(of: 2) }
}

extension Simulator {
    /// Splits a whole network, heals a split one, or moves one machine to the other side. Machines
    /// may restart at that moment. The next change often comes after the removal delay.
    func shiftPartition() {
        guard areFaultsEnabled else { return }
        let delay = ShiftingPartition.autoRemoveAfter.wholeNanoseconds
        let range = random.oneIn(4) ? 0...delay : delay...3 * delay
        queue.add(.shiftPartition, at: now + Int64.random(in: range, using: &random))
        var side = shiftingPartition.side
        let shuffled = machines.indices.shuffled(using: &random)
        let restarted: [Int]
        if side.isEmpty {
            side = Set(shuffled.prefix(machines.count / 2))
            restarted = random.oneIn(6) ? [random.pick(shuffled)] : []
        } else if random.oneIn(2) || side.count == machines.count - 1 {
            restarted = random.oneIn(2) ? shuffled.filter { !side.contains($0) } : []
            side = []
        } else {
            side.formSymmetricDifference([shuffled[0]])
            restarted = random.oneIn(3) ? [] : [shuffled[0]]
        }
        let others = machines.indices.filter { !side.contains($0) }
        log { "partition: \(side.sorted()) | \(others)" }
        apply(shiftingPartition.healAction)
        var links = side.sorted().flatMap { one in others.flatMap { [(one, $0), ($0, one)] } }
        if plan.hasOutages, !side.isEmpty, random.oneIn(2) {
            log { "outage of the whole network" }
            count("outage of a cache")
            links = shuffled.flatMap { one in shuffled.filter { $0 != one }.map { (one, $0) } }
        }
        shiftingPartition = ShiftingPartition(side: side, healAction: block(links))
        for index in restarted {
            count("restart in a split cache")
            crash(index)
            start(index)
        }
    }
}
