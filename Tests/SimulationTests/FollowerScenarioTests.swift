import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

@Suite("Simulation runs with followers", .long)
struct FollowerScenarioTests {
    private static let millisecond: Int64 = 1_000_000

    @Test("followers miss nothing at 10,000 writes a second through kills, a cut-off and a join")
    func underLoad() {
        let simulator = Simulator(.scripted(nodes: 3, spares: 1), options: SimulationOptions())
        simulator.areFaultsEnabled = false
        for machine in simulator.machinesInService { simulator.start(machine.index) }
        simulator.wait(until: "the cluster to form", atMost: 30) { $0.quiescenceBlocker() == nil }
        Self.addFollowers(to: simulator)
        simulator.run(until: simulator.now + 50 * Self.millisecond)
        for tick in 0..<2_500 {
            Self.injectFault(into: simulator, atMillisecond: tick)
            for number in tick * 10..<tick * 10 + 10 { Self.write(number, in: simulator) }
            simulator.run(until: simulator.now + Self.millisecond)
        }
        #expect(simulator.topologies.latest?.members.count == 4)
        // The join has 768 moves, and some must have been made under the load.
        #expect((simulator.topologies.latest?.remainingMoves ?? 768) < 768)
        simulator.followers.suspend()
        simulator.wait(until: "convergence", atMost: 90) { $0.quiescenceBlocker() == nil }
        simulator.followers.check(around: {})

        #expect(simulator.violations + simulator.checker.violations == [])
        #expect(simulator.checker.succeeded > 15_000 && simulator.coverage["join"] == 1)
        #expect(simulator.coverage.keys.filter { $0.hasPrefix("gap") } == [])
        #expect(simulator.coverage["older version after a resumption"] == nil)
        #expect(simulator.coverage["resumption of a follower", default: 0] >= 8)
        #expect(simulator.coverage["key compared with a follower", default: 0] > 2_000)
    }

    private static func addFollowers(to simulator: Simulator) {
        var feed = ChangeQuery()
        var grep = ChangeQuery()
        feed.includesValues = true
        grep.grep = GrepQuery("needle")
        for (number, query) in [feed, grep].enumerated() {
            let follower = SimulatedFollower(
                number: number, query: query, maxThinkTime: 5 * millisecond,
                maxUptime: 600 * millisecond, maxAbsence: 300 * millisecond)
            simulator.followers.add(follower, after: 0)
        }
    }

    private static func injectFault(into simulator: Simulator, atMillisecond tick: Int) {
        switch tick {
        case 200, 2_000: simulator.crash(1)
        case 400, 2_200: simulator.start(1)
        case 450: simulator.operate()
        case 1_200: _ = simulator.block([0, 1, 3].flatMap { [($0, 2), (2, $0)] })
        case 1_600: simulator.network.heal()
        default: break
        }
    }

    /// Sets or deletes one of 2,000 keys through a random member.
    private static func write(_ number: Int, in simulator: Simulator) {
        let key = GrepvineKey("doc\(Int.random(in: 0..<2_000, using: &simulator.random))")
        let value = Array("\(number) \(number % 3 == 0 ? "needle" : "hay")".utf8)
        let kind: HistoryChecker.Kind = number % 7 == 0 ? .delete : .set(value: value, expiry: nil)
        let machine = simulator.random.pick(simulator.machines.filter(\.isRecovered))
        simulator.call(.init(kind, key, .quorum), of: 0, at: machine)
    }

    @Test(
        "the simulator detects a feed that repeats or misses changes, or has a needless gap",
        arguments: [
            (.forgottenDeliveries, "in one stream", 2), (.droppedLateChanges, "missed", 22),
            (.silentGaps, "missed", 16), (.needlessGaps, "needless gap", 16),
        ] as [(NodeConfiguration.PlantedBug, String, UInt64)])
    func findsPlantedBug(
        _ bug: NodeConfiguration.PlantedBug, message: String, lastFoundAt known: UInt64
    ) {
        let seeds = SeedSearch.first(100, where: \.hasFollowers)
        #expect(
            SeedSearch.detects(bug, lastFoundAt: known, among: seeds) {
                $0.hasPrefix("follower") && $0.contains(message)
            })
    }

    @Test(
        "a feed reports a gap after a blackout that moves the clocks back, unless it trusts them",
        arguments: [nil, NodeConfiguration.PlantedBug.clockedCompleteness])
    func clockRewind(_ bug: NodeConfiguration.PlantedBug?) {
        var options = SimulationOptions()
        options.plantedBug = bug
        let simulator = Simulator(.scripted(nodes: 3, isPersistent: true), options: options)
        simulator.areFaultsEnabled = false
        for machine in simulator.machines { simulator.start(machine.index) }
        simulator.wait(until: "the cluster to form", atMost: 30) { $0.quiescenceBlocker() == nil }
        Self.addFollowers(to: simulator)
        simulator.run(until: simulator.now + 500 * Self.millisecond)
        simulator.followers.suspend()
        simulator.run(until: simulator.now + 50 * Self.millisecond)
        for number in 1..<20 { Self.write(number, in: simulator) }
        simulator.run(until: simulator.now + 200 * Self.millisecond)
        for machine in simulator.machines {
            simulator.crash(machine.index)
            machine.setClock(ahead: .seconds(-30))
        }
        for machine in simulator.machines { simulator.start(machine.index) }
        simulator.wait(until: "the restart", atMost: 25) { _ in
            simulator.machines.allSatisfy { $0.process?.node.notReadyReason == nil }
        }
        simulator.followers.check(around: {})
        let hasMissed = simulator.violations.contains { $0.contains("missed") }
        #expect(bug == nil ? simulator.violations.isEmpty : hasMissed, "\(simulator.violations)")
    }
}
