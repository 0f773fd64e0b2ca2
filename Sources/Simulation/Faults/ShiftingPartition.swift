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

extension Simulator {
    /// Changes the sides, may restart some machines, and schedules the next change.
    func shiftPartition() {
        guard areFaultsEnabled else { return }
        let longest = ShiftingPartition.autoRemoveAfter.wholeNanoseconds * random.pick([1, 4, 4])
        queue.add(.shiftPartition, at: now + Int64.random(in: 0...longest, using: &random))
        let old = shiftingPartition.side
        let side = nextSide(after: old)
        let others = machines.indices.filter { !side.contains($0) }
        log { "partition: \(side.sorted()) | \(others)" }
        apply(shiftingPartition.healAction)
        let links = side.sorted().flatMap { one in others.flatMap { [(one, $0), ($0, one)] } }
        shiftingPartition = ShiftingPartition(side: side, healAction: block(links))
        let groups = [[], [], side.symmetricDifference(old).sorted(), others, [random.pick(others)]]
        for index in random.pick(groups) {
            count("restart in a split cache")
            crash(index)
            start(index)
        }
    }

    /// Splits a whole network. Otherwise heals it, or moves one machine to the other side.
    private func nextSide(after side: Set<Int>) -> Set<Int> {
        let shuffled = machines.indices.shuffled(using: &random)
        guard !side.isEmpty else { return Set(shuffled.prefix(machines.count / 2)) }
        let next = side.symmetricDifference([shuffled[0]])
        return random.oneIn(3) || next.count == machines.count ? [] : next
    }
}
