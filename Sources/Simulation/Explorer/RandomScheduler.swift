import GrepvineDistCore
import GrepvineReplication

/// Chooses the steps of one run from a seed.
///
/// A run uses only a few kinds of operation and of fault, so that they meet often (swarm testing,
/// Groce et al., 2012). Links have very different speeds, which change now and then, so that a
/// frame can stay in flight while whole operations pass it.
struct RandomScheduler {
    /// A schedule without steps.
    private(set) var settings = Schedule()
    private var random: SeededGenerator
    private var kinds: [KeyOperation.Kind] = []
    private var keys = [0]
    private var remainingOperations = 10
    private var remainingSteps = 250
    private var concurrency = 0
    /// The odds of each link to deliver the next frame.
    private var speeds: [Int] = []
    /// The faults of this run, each with the number of steps in which it occurs about once.
    private var faults: [(fault: Fault, rarity: Int)] = []

    private enum Fault { case drop, reorder, wait, timeout, reconnect, crash, move }

    init(seed: UInt64, kinds allowed: [KeyOperation.Kind]) {
        random = SeededGenerator(seed: seed)
        settings.nodes = random.oneIn(3) ? 4 : 3
        settings.replicas = random.oneIn(12) ? 2 : 3
        let options: [(Schedule.Option, Int)] = [
            (.disks, 8), (.skew, 3), (.unbatched, 6), (.repair, 12), (.contention, 50), (.idle, 50),
        ]
        for (option, rarity) in options where random.oneIn(rarity) {
            settings.options.insert(option)
        }
        // Plain writes beside the other kinds are the hard part of the protocol.
        if allowed.contains(.set), !random.oneIn(4) { kinds = [.set] }
        for _ in 0..<random.pick([2, 2, 3, 4]) { kinds.append(random.pick(allowed)) }
        if kinds.contains(.pop) { kinds.append(.push) }
        if !Set(kinds).isDisjoint(with: [.mget, .mset, .multi, .watch]) { keys = [0, 0, 1] }
        concurrency = random.pick([2, 3, 3, 4, 6])
        let crashRuns = settings.options.contains(.disks) ? 1 : 40
        let odds: [(Fault, runs: Int, steps: Int)] = [
            (.drop, 4, 15), (.reorder, 4, 5), (.wait, 2, 12), (.timeout, 5, 30),
            (.reconnect, 8, 30),
            (.crash, crashRuns, 40), (.move, 8, 8),
        ]
        for (fault, runs, steps) in odds where random.oneIn(runs) { faults.append((fault, steps)) }
        for _ in 0..<3 { settings.calm.append(operation()) }
    }

    private mutating func operation() -> KeyOperation {
        let kind = random.pick(kinds)
        return KeyOperation(
            kind: kind, key: random.pick(keys),
            node: .random(in: 0..<settings.nodes, using: &random),
            level: kind.hasLevel && random.oneIn(16) ? .all : .quorum)
    }

    /// Returns the next step, or nil when the faults should end.
    mutating func next(in run: ScheduleRun) -> Schedule.Step? {
        let (cluster, links) = (run.cluster, run.cluster.links)
        remainingSteps -= 1
        guard remainingSteps > 0, remainingOperations + run.openCalls > 0 else { return nil }
        if speeds.isEmpty || random.oneIn(20) {
            speeds = links.map { _ in random.pick([1, 30, 900]) }
        }
        let busy = links.indices.filter { !cluster.isIdle(links[$0]) }
        for (fault, rarity) in faults where random.oneIn(rarity) {
            if let step = step(for: fault, on: busy.map { links[$0] }, cluster) { return step }
        }
        if let down = cluster.processes.firstIndex(where: { $0 == nil }), random.oneIn(25) {
            return .restart(down)
        }
        let mayStart = remainingOperations > 0 && run.openCalls < concurrency
        let total = busy.reduce(mayStart ? 100 : 0) { $0 + speeds[$1] }
        guard total > 0 else { return .wait(min(100, cluster.nextTimer - cluster.now)) }
        var choice = Int.random(in: 0..<total, using: &random)
        for index in busy {
            choice -= speeds[index]
            if choice < 0 { return .deliver(links[index], cluster.pending(on: links[index])[0]) }
        }
        remainingOperations -= 1
        return .start(operation())
    }

    private mutating func step(for fault: Fault, on busy: [Link], _ cluster: SmallCluster)
        -> Schedule.Step?
    {
        guard let link = busy.randomElement(using: &random) else { return nil }
        switch fault {
        case .drop: return .drop(link, random.pick(cluster.pending(on: link)))
        case .reorder: return .deliver(link, random.pick(cluster.pending(on: link)))
        case .wait: return .wait(random.pick([1, 3, 10]))
        case .timeout: return .wait(SmallCluster.retry * random.pick([1, 1, 3]))
        case .reconnect: return .reconnect(link)
        case .crash: return .crash(link.source)
        case .move: return .move(link.source)
        }
    }
}
