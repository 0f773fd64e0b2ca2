import GrepvineDistCore
import GrepvineNodeCore

/// Chooses the steps of one run from a seed.
///
/// A run uses only a few kinds of operation and of fault, so that they meet often (swarm testing,
/// Groce et al., 2012). In half of the runs, links keep their order and have very different
/// speeds. The others follow the frames of one request for a while and then turn to another, so
/// that an operation can stop at any step while whole operations pass it.
struct RandomScheduler {
    /// A schedule without steps.
    private(set) var settings = Schedule()
    private var random: SeededGenerator
    private var kinds: [ClientOperation.Kind] = []
    private var keys = [0]
    private var remainingOperations = 10
    private var remainingSteps = 250
    private var concurrency = 0
    private var followsRequests = false
    /// The odds of each link to deliver the next frame.
    private var speeds: [Link: Int] = [:]
    /// The faults of this run, each with the number of steps in which it occurs about once.
    private var faults: [(fault: Fault, rarity: Int)] = []

    private enum Fault { case drop, duplicate, wait, timeout, reconnect, crash, move }

    private static let families: [[ClientOperation.Kind]] = [
        [.set], [.delete, .delete, .delete, .expire, .persist, .keep],
        [.append, .append, .append, .pop, .mget, .mset, .multi, .watch]
            + [.wait, .waitAny, .pipeline, .burst],
    ]

    init(seed: UInt64, kinds allowed: [ClientOperation.Kind]) {
        random = SeededGenerator(seed: seed)
        settings.nodes = random.oneIn(3) ? 4 : 3
        settings.replicas = random.oneIn(12) ? 2 : 3
        let options: [(Schedule.Option, Int)] = [
            (.disks, 8), (.skew, 3), (.prepares, 6), (.repair, 12), (.contention, 50), (.idle, 50),
            (.outage, 20),
        ]
        for (option, rarity) in options where random.oneIn(rarity) {
            settings.options.insert(option)
        }
        // Operations that take different paths are the hard part, so most runs have one of each.
        for family in Self.families + [allowed] where !random.oneIn(family == allowed ? 2 : 6) {
            kinds += family.filter(allowed.contains).shuffled(using: &random).prefix(1)
        }
        if kinds.isEmpty { kinds = allowed }
        if kinds.contains(where: { $0 == .pop || $0.isWait }) { kinds.append(.push) }
        if !Set(kinds).isDisjoint(with: [.mget, .mset, .multi, .watch, .waitAny, .pipeline]) {
            keys = [0, 0, 1]
        }
        concurrency = random.pick([2, 2, 3, 3, 5])
        followsRequests = random.oneIn(2)
        let crashRuns = settings.options.contains(.disks) ? 1 : 100
        let odds: [(Fault, runs: Int, steps: Int)] = [
            (.drop, 4, 15), (.wait, 2, 12), (.timeout, 5, 30),
            (.duplicate, 3, 5), (.reconnect, 8, 30),
            (.crash, crashRuns, 40), (.move, 16, 8),
        ]
        for (fault, runs, steps) in odds where random.oneIn(runs) { faults.append((fault, steps)) }
        for _ in 0..<3 {
            var next = operation()
            if next.kind.isWait { next.kind = .pop }
            settings.calm.append(next)
        }
    }

    private mutating func operation() -> ClientOperation {
        let kind = random.pick(kinds)
        return ClientOperation(
            kind: kind, key: random.pick(keys),
            node: .random(in: 0..<settings.nodes, using: &random),
            level: kind.hasLevel && random.oneIn(16) ? .all : .quorum)
    }

    /// Returns the next step, or nil when the faults should end.
    mutating func next(in run: ScheduleRun) -> Schedule.Step? {
        let cluster = run.cluster
        let frames = run.cluster.pending
        remainingSteps -= 1
        guard remainingSteps > 0, remainingOperations + run.openCalls > 0 else { return nil }
        for (fault, rarity) in faults where !frames.isEmpty && random.oneIn(rarity) {
            let (link, kind, _) = random.pick(frames)
            switch fault {
            case .drop: return .drop(link, kind)
            case .duplicate:
                // A late copy of a refused accept is the hard case.
                let all = cluster.repeatable
                let onlyAccepts = !random.oneIn(3)
                let chosen = all.filter { !onlyAccepts || $0.kind == .acceptBatch }
                guard let (link, kind) = chosen.randomElement(using: &random) else { continue }
                return .duplicate(link, kind)
            case .wait: return .wait(random.pick([1, 3, 10]))
            case .timeout: return .wait(SmallCluster.retry * random.pick([1, 1, 3]))
            case .reconnect: return .reconnect(link)
            case .crash: return .crash(link.source)
            case .move: return .move(link.source)
            }
        }
        if let down = cluster.processes.firstIndex(where: { $0 == nil }), random.oneIn(25) {
            return .restart(down)
        }
        if followsRequests, !random.oneIn(6),
            let frame = frames.filter({ $0.cause == cluster.cause }).randomElement(using: &random)
        {
            return .deliver(frame.link, frame.kind)
        }
        if speeds.isEmpty || random.oneIn(20) {
            for link in cluster.links {
                speeds[link] = followsRequests ? 10 : random.pick([1, 30, 900])
            }
        }
        let mayStart = remainingOperations > 0 && run.openCalls < concurrency
        let odds = frames.indices.map { index in
            let isFirst = index == 0 || frames[index - 1].link != frames[index].link
            return isFirst ? speeds[frames[index].link] ?? 0 : 0
        }
        let total = odds.reduce(mayStart ? 100 : 0, +)
        guard total > 0 else { return .wait(min(100, cluster.nextTimer - cluster.now)) }
        var choice = Int.random(in: 0..<total, using: &random)
        for (frame, share) in zip(frames, odds) {
            choice -= share
            if choice < 0 { return .deliver(frame.link, frame.kind) }
        }
        let next = operation()
        remainingOperations -= min(remainingOperations, next.kind == .burst ? 3 : 1)
        return .start(next)
    }
}
