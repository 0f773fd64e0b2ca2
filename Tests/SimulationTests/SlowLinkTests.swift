import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

/// Scenarios in which a link needs six seconds for one value, and the operation timeout is four.
@Suite("Transfers over slow links (A4)", .long)
struct SlowLinkTests {
    private static let bandwidth = 64 << 10
    private static let value = Array(repeating: UInt8(46), count: 6 * bandwidth)

    private static func metrics(_ scenario: KeyScenario, _ count: (NodeMetrics) -> UInt64) -> Int {
        scenario.simulator.machines.compactMap(\.process).reduce(0) {
            $0 + Int(count($1.node.metrics))
        }
    }

    private static func converge(_ simulator: Simulator) {
        simulator.wait(until: "convergence", atMost: 120) { $0.quiescenceBlocker() == nil }
        #expect(simulator.violations == [])
    }

    private static func scenario(hintMemory: Int? = nil) throws -> KeyScenario {
        let scenario = try KeyScenario(.scripted(nodes: 4, hintMemory: hintMemory))
        scenario.simulator.areFaultsEnabled = false
        return scenario
    }

    /// Stores the value while the last owner is cut off, and reconnects it over slow links.
    private static func missWrite(_ scenario: KeyScenario) {
        scenario.cut(off: scenario.owners[2])
        scenario.call(.set(value: value, expiry: nil), at: scenario.owners[0])
        scenario.advance(5_000)
        scenario.simulator.network.heal()
        scenario.simulator.network.bandwidth = bandwidth
    }

    @Test("a join sends each value once")
    func join() {
        let simulator = Simulator(.scripted(nodes: 1, spares: 1), options: SimulationOptions())
        simulator.areFaultsEnabled = false
        simulator.start(0)
        simulator.run(until: simulator.now + Simulator.second)
        for key in ["a", "b", "c"] as [GrepvineKey] {
            let operation = HistoryChecker.Operation(
                .set(value: Self.value + key.bytes, expiry: nil), key, .all)
            simulator.call(operation, of: 0, at: simulator.machines[0])
        }
        simulator.network.bandwidth = Self.bandwidth
        simulator.operate()
        simulator.wait(until: "the join", atMost: 120) { $0.clusterOperator.steps.isEmpty }
        Self.converge(simulator)
        let sent = simulator.machines[0].process?.node.metrics.rebalance.sentBytes ?? 0
        #expect(Int(sent) / Self.value.count == 3)
    }

    @Test("a joining node keeps to the cluster's rebalance-concurrency from its first request")
    func concurrency() {
        let simulator = Simulator(.scripted(nodes: 1, spares: 1), options: SimulationOptions())
        simulator.machines[0].configuration.rebalance.concurrency = 1
        simulator.areFaultsEnabled = false
        simulator.start(0)
        simulator.operate()
        let end = simulator.now + 10 * Simulator.second
        var pulls = 0
        while pulls == 0, simulator.now < end, let next = simulator.queue.nextTime {
            simulator.run(until: next)
            pulls = simulator.machines[1].process?.node.recovery.transfer.inFlight.count ?? 0
        }
        #expect(pulls == 1)
    }

    @Test("recovery gets a value at most once from each owner")
    func recovery() throws {
        let scenario = try Self.scenario()
        scenario.call(.set(value: Self.value, expiry: nil), "k", .all, at: scenario.owners[0])
        scenario.advance(500)
        scenario.simulator.crash(scenario.owners[2])
        scenario.simulator.network.bandwidth = Self.bandwidth
        scenario.simulator.start(scenario.owners[2])
        Self.converge(scenario.simulator)
        #expect((1...2).contains(Self.metrics(scenario) { $0.syncBytes } / Self.value.count))
    }

    @Test("a hint is acknowledged")
    func hint() throws {
        let scenario = try Self.scenario()
        Self.missWrite(scenario)
        #expect(scenario.node(scenario.owners[0]) { $0.pendingWork.hints } == 1)
        Self.converge(scenario.simulator)
    }

    @Test("anti-entropy gets a value at most once from each owner")
    func antiEntropy() throws {
        let scenario = try Self.scenario(hintMemory: 0)
        Self.missWrite(scenario)
        Self.converge(scenario.simulator)
        let sent = Self.metrics(scenario) { $0.antiEntropy.sentBytes }
        #expect((1...2).contains(sent / Self.value.count))
    }

    @Test("a read or write is not sent again while it is in transit", arguments: [true, false])
    func retries(isWrite: Bool) throws {
        let scenario = try Self.scenario()
        let set = HistoryChecker.Kind.set(value: Self.value, expiry: nil)
        if !isWrite { scenario.call(set, "k", .all, at: scenario.nonOwner) }
        scenario.advance(500)
        // One copy takes a second, which is ten retry intervals.
        scenario.simulator.network.bandwidth = Self.value.count
        let start = scenario.simulator.now
        let succeeded = scenario.simulator.checker.succeeded
        scenario.call(isWrite ? set : .get, at: scenario.nonOwner)
        scenario.advance(1_900)
        #expect(scenario.simulator.checker.succeeded == succeeded + 1)
        for owner in scenario.owners {
            let (from, to) = isWrite ? (scenario.nonOwner, owner) : (owner, scenario.nonOwner)
            let idleTime = scenario.simulator.network.idleTime(from: from, to: to)
            #expect(idleTime < start + 3 * Simulator.second)
        }
    }

    @Test("a read for the change feed outlasts its deadline while the value is in transit")
    func feedRead() throws {
        let scenario = try Self.scenario()
        scenario.call(.set(value: Self.value, expiry: nil), "k", .all, at: scenario.nonOwner)
        scenario.advance(500)
        scenario.simulator.network.bandwidth = Self.bandwidth
        scenario.simulator.drive(scenario.nonOwner) { node, moment in
            node.now = moment
            let read = QuorumReadRequest(
                "k", level: .one, for: .feed(0), until: moment.instant + .milliseconds(200))
            node.reads.begin(read, node.context, node.replica)
        }
        scenario.advance(5_000)
        #expect(scenario.node(scenario.nonOwner) { $0.reads.count } == 1)
        scenario.advance(2_000)
        #expect(scenario.node(scenario.nonOwner) { $0.reads.count } == 0)
    }

    @Test("a grep waits for a batch that is in transit")
    func grep() throws {
        let scenario = try KeyScenario(.scripted(nodes: 4)) {
            $1.timeouts.grep = .seconds(30)
            $1.timeouts.grepHedge = .seconds(30)
        }
        scenario.simulator.areFaultsEnabled = false
        scenario.call(.set(value: Self.value, expiry: nil), "k", .all, at: scenario.nonOwner)
        scenario.advance(500)
        scenario.simulator.network.bandwidth = Self.bandwidth
        let machine = scenario.simulator.machines[scenario.nonOwner]
        scenario.simulator.grep(GrepQuery("^"), of: 0, at: machine)
        scenario.advance(9_500)
        guard case .grep(let grep) = scenario.simulator.calls.last?.purpose else {
            Issue.record("the last call is not a grep")
            return
        }
        #expect(grep.summary?.isComplete == true && grep.hits.count == 1)
    }

    @Test(
        "the simulator detects fixed deadlines, and a recovery that full memory stops",
        arguments: [
            (.fixedDeadlines, "(A4)", 1), (.unreservedRecovery, "(R5)", 57),
        ] as [(NodeConfiguration.PlantedBug, String, UInt64)])
    func findsPlantedBug(
        _ bug: NodeConfiguration.PlantedBug, message: String, lastFoundAt known: UInt64
    ) {
        var options = SimulationOptions()
        options.plantedBug = bug
        let seeds = (1...1_000 as ClosedRange<UInt64>).filter {
            let plan = SimulationPlan(seed: $0)
            if bug == .fixedDeadlines { return plan.bandwidth != nil && plan.memoryLimit == nil }
            return plan.restartsFullNode
        }
        let found = ([known] + seeds).first { seed in
            Simulation.run(seed: seed, options: options).violations.contains {
                $0.contains(message)
            }
        }
        #expect(found != nil)
    }
}
