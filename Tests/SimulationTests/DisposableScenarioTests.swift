import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineReplication
@testable import GrepvineSimulation

@Suite("Scenarios in which a cache splits and heals without an operator", .long)
struct DisposableScenarioTests {
    private func cache(
        _ nodes: Int, _ configure: (Int, inout NodeConfiguration) -> Void = { _, _ in }
    ) -> Simulator {
        let simulator = Simulator(
            .scripted(nodes: nodes, evictingMemory: 512 << 10), options: SimulationOptions())
        for machine in simulator.machines {
            machine.configuration.seeds = simulator.addresses
            machine.configuration.rebalance.autoRemoveAfter = .after(.seconds(3))
            configure(machine.index, &machine.configuration)
            simulator.start(machine.index)
        }
        simulator.awaitMembers(nodes, on: Array(0..<nodes))
        return simulator
    }

    @Test("neither side of a split serves an overwritten value, and the minority rejoins (M7)")
    func split() throws {
        let simulator = cache(5)
        let topology = simulator.machines[0].process?.node.topology
        let owners = try #require(topology).owners(of: Partition(of: "k"))
        let minority = owners.prefix(2).compactMap { simulator.machine(of: $0)?.index }
        let majority = (0..<5).filter { !minority.contains($0) }
        #expect(simulator.write(1, at: minority[0]))
        let heal = simulator.separate(minority)
        #expect(simulator.write(2, at: minority[0]))
        simulator.awaitMembers(3, on: majority)
        #expect(simulator.read(at: majority[0]) == "miss")
        #expect(simulator.write(3, at: majority[0]))
        #expect(simulator.read(at: minority[0]) == "error")
        simulator.apply(heal)
        simulator.awaitMembers(5, on: Array(0..<5))
        #expect(simulator.read(at: minority[0]) == "[3]")
        #expect(simulator.checker.violations == [])
    }

    @Test("owners that restart together do not recover an overwritten value (M7)")
    func restartedQuorum() {
        let simulator = cache(3) { $1.rebalance.autoRemoveAfter = .never }
        #expect(simulator.write(1, at: 0))
        let heal = simulator.separate([2])
        #expect(simulator.write(2, at: 0))
        for index in 0..<2 { simulator.crash(index) }
        simulator.apply(heal)
        for index in 0..<2 { simulator.start(index) }
        simulator.awaitMembers(3, on: [0, 1, 2])
        simulator.wait(until: "the owners to agree", atMost: 30) { $0.quiescenceBlocker() == nil }
        #expect([0, 1, 2].map(simulator.read) == ["miss", "miss", "miss"])
        #expect(simulator.write(3, at: 2) && simulator.violations == [])
    }

    @Test("with the quorum any, both sides continue, and the larger one keeps its data")
    func anyQuorum() {
        let simulator = cache(3) { $1.rebalance.autoRemoveQuorum = .any }
        #expect(simulator.write(1, at: 0))
        let heal = simulator.separate([0])
        simulator.awaitMembers(1, on: [0])
        simulator.awaitMembers(2, on: [1, 2])
        #expect([0, 1].map(simulator.read) == ["miss", "[1]"])
        simulator.apply(heal)
        simulator.awaitMembers(3, on: [0, 1, 2])
        #expect(simulator.read(at: 0) == "[1]")
    }

    @Test(
        "the only seed forms a second cluster, and then joins the first or is not ready (P5)",
        arguments: [Eviction.s3fifo, .noeviction])
    func restartedSeed(_ eviction: Eviction) {
        let simulator = cache(3) { index, configuration in
            configuration.seeds = index == 0 ? [] : [configuration.seeds[0]]
            configuration.expectedNodes = nil
            configuration.limits.eviction = eviction
        }
        #expect(simulator.write(1, at: 0))
        simulator.crash(0)
        simulator.start(0)
        simulator.awaitMembers(1, on: [0])
        if eviction == .s3fifo {
            simulator.awaitMembers(3, on: [0, 1, 2])
        } else {
            simulator.run(until: simulator.now + 10 * Simulator.second)
            let reasons = simulator.machines.map { $0.process?.node.notReadyReason }
            #expect(reasons.map { $0?.contains("second cluster") } == [true, nil, nil])
        }
        #expect(simulator.read(at: 1) == "[1]")
    }
}

extension Simulator {
    fileprivate func awaitMembers(
        _ count: Int, on indexes: [Int], at location: SourceLocation = #_sourceLocation
    ) {
        wait(until: "\(count) members", atMost: 40) { simulator in
            indexes.allSatisfy { index in
                guard let process = simulator.machines[index].process,
                    let topology = process.node.topology
                else { return false }
                return topology.members.count == count && topology.plan == nil
                    && process.node.notReadyReason == nil
            }
        }
        #expect(violations == [], sourceLocation: location)
    }

    fileprivate func separate(_ side: [Int]) -> FaultScheduleState.HealAction {
        let others = machines.indices.filter { !side.contains($0) }
        return block(side.flatMap { one in others.flatMap { [(one, $0), ($0, one)] } })
    }

    private func complete(_ kind: HistoryChecker.Kind, at index: Int) {
        call(.init(kind, "k", .quorum, usesMinVersion: false), of: 0, at: machines[index])
        wait(until: "a reply", atMost: 10) { $0.calls.allSatisfy(\.isOver) }
    }

    fileprivate func write(_ value: UInt8, at index: Int) -> Bool {
        let before = checker.succeeded
        complete(.set(value: [value], expiry: nil), at: index)
        return checker.succeeded > before
    }

    fileprivate func read(at index: Int) -> String {
        (isFinalPhase, finalEntries) = (true, [:])
        defer { isFinalPhase = false }
        complete(.get, at: index)
        guard let entry = finalEntries["k"] else { return "error" }
        return entry.map { "\($0.value)" } ?? "miss"
    }
}
