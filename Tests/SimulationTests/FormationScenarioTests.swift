import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

@Suite("Scenarios in which a cluster forms before all nodes have started", .long)
struct FormationScenarioTests {
    private static func simulator(_ nodes: Int, expecting expected: Int) -> Simulator {
        let simulator = Simulator(.scripted(nodes: nodes), options: SimulationOptions())
        for machine in simulator.machines {
            machine.configuration.expectedNodes = expected
            machine.configuration.seeds = simulator.addresses
        }
        return simulator
    }

    private static func advance(_ milliseconds: Int64, _ simulator: Simulator) {
        simulator.run(until: simulator.now + milliseconds * 1_000_000)
    }

    private static func members(_ simulator: Simulator, seenBy machine: Int) -> Int? {
        guard simulator.machines[machine].isRecovered else { return nil }
        return simulator.machines[machine].process?.node.topology?.members.count
    }

    @Test("nodes beyond the expected count that start slightly later become members (P5)")
    func late() {
        let simulator = Self.simulator(5, expecting: 3)
        for index in 0..<5 {
            simulator.start(index)
            Self.advance(700, simulator)
        }
        Self.advance(10_000, simulator)
        for index in 0..<5 { #expect(Self.members(simulator, seenBy: index) == 5) }
    }

    @Test("enough nodes form no cluster until the initial members are among them (P5)")
    func initialMembers() {
        let simulator = Self.simulator(5, expecting: 2)
        let names = simulator.machines.prefix(2).map(\.configuration.name)
        for machine in simulator.machines { machine.configuration.initialMembers = names }
        for index in 1..<5 { simulator.start(index) }
        Self.advance(10_000, simulator)
        for machine in simulator.machines.dropFirst() {
            #expect(machine.process?.node.notReadyReason?.contains("\(names[0]) to form") == true)
        }
        simulator.start(0)
        Self.advance(10_000, simulator)
        for index in 0..<5 { #expect(Self.members(simulator, seenBy: index) == 5) }
    }

    @Test("a node that starts with a clock days ahead joins once the clock is corrected (S1)")
    func futureBootEpoch() {
        let simulator = Self.simulator(3, expecting: 2)
        for index in 0..<2 { simulator.start(index) }
        Self.advance(10_000, simulator)
        simulator.machines[2].setClock(ahead: .seconds(3 * 86_400))
        simulator.start(2)
        Self.advance(5000, simulator)
        simulator.machines[2].setClock(ahead: .zero)
        Self.advance(40_000, simulator)
        for index in 0..<3 { #expect(Self.members(simulator, seenBy: index) == 3) }
    }

    @Test("a third node joins a two-node cluster and recovers its data first (P5, R5)")
    func last() {
        let simulator = Self.simulator(3, expecting: 2)
        for index in 0..<2 { simulator.start(index) }
        Self.advance(10_000, simulator)
        for index in 0..<2 { #expect(Self.members(simulator, seenBy: index) == 2) }
        func call(_ kind: HistoryChecker.Kind, at machine: Int) {
            simulator.call(
                .init(kind, "k", .quorum, usesMinVersion: false), of: simulator.calls.count % 3,
                at: simulator.machines[machine])
            Self.advance(1000, simulator)
        }
        call(.set(value: [1], expiry: nil), at: 0)
        simulator.start(2)
        Self.advance(20_000, simulator)
        for index in 0..<3 { #expect(Self.members(simulator, seenBy: index) == 3) }
        // The new node now serves the data written before it joined.
        simulator.crash(0)
        Self.advance(5000, simulator)
        simulator.isFinalPhase = true
        call(.get, at: 2)
        #expect(simulator.finalEntries["k"]??.value == [1])
        call(.set(value: [2], expiry: nil), at: 2)
        call(.get, at: 1)
        #expect(simulator.finalEntries["k"]??.value == [2])
        #expect(simulator.checker.violations == [])
    }
}
