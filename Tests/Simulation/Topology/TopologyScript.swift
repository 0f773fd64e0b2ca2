import GrepvineDistCore

/// The changes of the topology that the simulated operator makes in one run, in order.
package struct TopologyScript: Equatable, Sendable {
    /// A kind of script.
    package enum Scenario: String, CaseIterable, Sendable {
        case oneToThree = "1 → 3"
        case threeToOne = "3 → 1"
        case joinThenLeave = "away and back by join and leave"
        case leaveThenRejoin = "away and back by leave and rejoin"
        case mixed = "mixed changes"
        case planned = "planned changes without faults"
        case plannedInCache = "planned changes of a cache without faults"
        case twoOfFiveReplicas = "removal of two of five replicas"
        case secondRemoval = "second removal"
        case automaticRemoval = "automatic removal"
        case redeployedCache = "redeployed cache"
        case damagedCache = "cache that loses two machines"
    }

    /// One change. The operator chooses its machines when it begins, and skips a change that the
    /// cluster has too few members for.
    package enum Step: Hashable, Sendable {
        /// Starts this number of spare machines together.
        case join(Int)
        /// Starts the machine of the previous step again.
        case rejoin
        case leave
        /// Makes the machine of the previous step leave.
        case leaveAgain
        /// Shuts this number of a cache's machines down together, so that they leave.
        case stop(Int)
        /// Shuts the machine with this index down as SIGTERM does, and starts it again.
        case restart(Int)
        /// Destroys a machine and removes its member.
        case remove
        /// Destroys two machines, and removes their members with one request or with two.
        case removeTwo(inTurn: Bool)
        /// Destroys a machine while another is cut off, and removes its member. The cluster must
        /// keep the second member, which is then reconnected.
        case removeBesideAbsentMember
        /// Makes this number of machines miss all writes, until the next step has removed others.
        case staleReplicas(Int)
        case enableAutomaticRemoval
        /// Destroys a machine and waits until the cluster has removed its member.
        case automaticRemoval
        /// Destroys two machines of a cache, and waits until it has removed their members.
        case loseTwo
        /// Starts a spare machine, and makes another one leave while it joins.
        case replace
        /// Cuts all links for longer than `autoRemoveAfter`, and restores those of one machine
        /// last.
        case outage
        case setReplicas(Int)
        /// Changes the weight of one member.
        case setWeight(UInt16)
        /// Begins a join or a leave, and aborts it when this percentage of its moves is left.
        case abortedJoin(percentLeft: Int)
        case abortedLeave(percentLeft: Int)
    }

    /// The setting of scripts with automatic removal. It exceeds the longest time that gossip needs
    /// to find a member again.
    static let autoRemoveAfter = Duration.seconds(8)

    package let scenario: Scenario
    /// The number of machines that form the cluster.
    package let founders: Int
    package let steps: [Step]

    init(_ random: inout SeededGenerator) {
        let fixed: [Scenario] = [.oneToThree, .threeToOne, .joinThenLeave, .leaveThenRejoin]
        scenario = random.oneIn(2) ? .mixed : random.pick(fixed)
        switch scenario {
        case .oneToThree:
            founders = 1
            steps = random.oneIn(2) ? [.join(2)] : [.join(1), .join(1)]
        case .threeToOne:
            founders = 3
            steps = [.setReplicas(1), .leave, .leave]
        case .joinThenLeave:
            founders = 3
            steps = [.join(1), .leaveAgain]
        case .leaveThenRejoin:
            founders = 4
            steps = [.leave, .rejoin]
        default:
            founders = random.oneIn(3) ? 3 : 4
            let first = Self.randomStep(canShrink: founders > 3, &random)
            steps = random.oneIn(2) ? [first] : [first, Self.randomStep(canShrink: true, &random)]
        }
    }

    /// Creates a script with several removals, or with automatic ones.
    init(removalsFrom random: inout SeededGenerator) {
        scenario = random.pick([.twoOfFiveReplicas, .secondRemoval, .automaticRemoval])
        founders = scenario == .twoOfFiveReplicas && random.oneIn(3) ? 6 : 5
        switch scenario {
        case .twoOfFiveReplicas:
            let next: [Step] = random.pick([[], [], [.join(1)], [.setReplicas(3)]])
            steps = [.staleReplicas(2), .removeTwo(inTurn: random.oneIn(2))] + next
        case .secondRemoval: steps = [.staleReplicas(1), .removeBesideAbsentMember]
        default:
            let last: Step = random.pick([.outage, .automaticRemoval, .removeBesideAbsentMember])
            steps = [.enableAutomaticRemoval, last]
        }
    }

    /// Creates a script for disposable members, which only start, stop and fail.
    init(cacheFrom random: inout SeededGenerator) {
        scenario = random.pick([.redeployedCache, .damagedCache])
        if scenario == .damagedCache {
            founders = 5
            steps = [.staleReplicas(2), .loseTwo]
        } else {
            founders = 3
            steps = random.pick([[.replace, .replace], [.leave, .leave, .join(2)]])
        }
    }

    /// Creates a script in which members only join and leave.
    init(plannedFrom random: inout SeededGenerator) {
        scenario = .planned
        founders = random.pick([3, 3, 4])
        steps = random.pick([
            [.join(1), .leave], [.join(2), .leave], [.join(1), .leave, .join(1)],
        ])
    }

    /// The scripts that shrink a cluster, restart its nodes, change its settings or abort a plan.
    package static let plannedChanges: [TopologyScript] = {
        let restarts = (0..<3).map(Step.restart)
        let ofCaches: [(Int, [Step])] = [
            (3, restarts), (3, [.stop(1), .stop(1), .join(2)]), (5, [.stop(2)]), (3, [.replace]),
        ]
        let others: [(Int, [Step])] = [
            (3, restarts), (3, [2, 1, 3].map(Step.setReplicas)),
            (3, [.setReplicas(1), .leave, .leave]), (5, [5, 3].map(Step.setReplicas)),
            (4, [.setWeight(300)]), (3, [.abortedJoin(percentLeft: 50)]),
            (4, [.abortedLeave(percentLeft: 50)]),
        ]
        return ofCaches.map { TopologyScript(.plannedInCache, founders: $0, $1) }
            + others.map { TopologyScript(.planned, founders: $0, $1) }
    }()

    private init(_ scenario: Scenario, founders: Int, _ steps: [Step]) {
        self.scenario = scenario
        self.founders = founders
        self.steps = steps
    }

    /// Whether the cluster must cope without any administrative command.
    var isUnattended: Bool { scenario == .redeployedCache || scenario == .damagedCache }

    /// Creates a script with a single join.
    init(founders: Int, joining: Int) {
        scenario = .mixed
        self.founders = founders
        steps = [.join(joining)]
    }

    private static func randomStep(canShrink: Bool, _ random: inout SeededGenerator) -> Step {
        let percent = Int.random(in: 20...100, using: &random)
        let steps: [Step] = [
            .join(random.oneIn(3) ? 2 : 1), .abortedJoin(percentLeft: percent),
            .setReplicas(random.pick([1, 2, 2, 4])),
        ]
        let shrinking: [Step] = [.leave, .remove, .remove, .abortedLeave(percentLeft: percent)]
        return random.pick(canShrink ? steps + shrinking : steps)
    }

    /// The number of machines that start later.
    var spares: Int { steps.reduce(0) { $0 + $1.spares } }

    /// Whether a partition may move back to a node that has given it up.
    var mayReturnPartitions: Bool { steps.count > 1 || steps.contains { $0.abortPercent != nil } }

    /// The fewest members that the cluster has at any time.
    var minMembers: Int {
        [.oneToThree, .threeToOne, .redeployedCache, .planned, .plannedInCache].contains(scenario)
            ? 1 : 3
    }
}

extension TopologyScript.Step {
    /// The number of spare machines that the step starts.
    var spares: Int {
        switch self {
        case .join(let count): count
        case .abortedJoin, .replace: 1
        default: 0
        }
    }

    /// The number of machines that the step destroys.
    var victims: Int {
        switch self {
        case .remove, .removeBesideAbsentMember, .automaticRemoval: 1
        case .removeTwo, .loseTwo: 2
        default: 0
        }
    }

    /// The percentage of moves that are left when the operator aborts; nil if it does not.
    var abortPercent: Int? {
        switch self {
        case .abortedJoin(let percent), .abortedLeave(let percent): percent
        default: nil
        }
    }
}
