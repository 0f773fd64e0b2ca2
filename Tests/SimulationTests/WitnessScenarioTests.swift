import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineReplication
@testable import GrepvineSimulation

@Suite("Scenarios in which values have a single copy", .long)
struct WitnessScenarioTests {
    @Test("the values of a killed holder miss without an error, and the others stay (E6)")
    func killedHolder() throws {
        let cache = try WitnessScenario()
        cache.simulator.crash(cache.holder.index)
        #expect(cache.held.allSatisfy { cache.read($0) == .miss })
        #expect(cache.others.allSatisfy { cache.read($0) == .hit })
        #expect(cache.violations == [])
    }

    @Test("a value that has missed is back when its paused holder resumes (E6)")
    func pausedHolder() throws {
        let cache = try WitnessScenario()
        cache.holder.isPaused = true
        #expect(cache.read(cache.held[0]) == .miss)
        cache.simulator.resume(cache.holder.index)
        cache.simulator.run(until: cache.simulator.now + Simulator.second)
        #expect(cache.held.allSatisfy { cache.read($0) == .hit })
        #expect(cache.violations == [])
    }

    @Test("the values written just after a holder was cut off keep their copies (E6)")
    func writesAfterCut() throws {
        let cache = try WitnessScenario()
        let simulator = cache.simulator
        let holder = cache.holder.index
        let others = simulator.machinesInService.filter { $0.index != holder }
        _ = simulator.block(others.flatMap { [($0.index, holder), (holder, $0.index)] })
        let keys = (0..<200).map { GrepvineKey("late\($0)") }
        var random = SeededGenerator(seed: 1)
        for key in keys {
            let value = (0..<4000).map { _ in UInt8.random(in: 0...255, using: &random) }
            simulator.call(
                .init(.set(value: value, expiry: nil), key, .quorum), of: 0, at: others[0])
            simulator.run(until: simulator.now + Simulator.second / 1000)
        }
        simulator.run(until: simulator.now + Simulator.second / 10)
        let records = try others.flatMap { machine in
            let node = try #require(machine.process?.node)
            return keys.filter {
                node.topology?.holder(of: Partition(of: $0)) == cache.holder.process?.node.id
            }
            .compactMap { node.store.find($0)?.record }
        }
        #expect(records.count > 10 && !records.contains(where: \.isWitness))
    }

    @Test("no value is demoted in a partition whose holder is behind (E6)")
    func holderBehind() throws {
        let cache = try WitnessScenario()
        let simulator = cache.simulator
        let holder = cache.holder
        let others = simulator.machinesInService.filter { $0.index != holder.index }
        let demotable = { others[0].process?.node.store.demotablePartitions ?? PartitionSet() }
        let partition = Partition(of: cache.held[0])
        #expect(demotable().contains(partition))
        let node = try #require(holder.process?.node)
        node.replica.markBehind(partition, delay: .seconds(3), node.context)
        for number in 0..<8 {
            let value = [UInt8](repeating: UInt8(number), count: 4000)
            let key = GrepvineKey("late\(number)")
            simulator.call(.init(.set(value: value, expiry: nil), key, .all), of: 0, at: others[0])
        }
        simulator.run(until: simulator.now + Simulator.second)
        #expect(!demotable().contains(partition) && !demotable().isEmpty)
        simulator.wait(until: "the holder to catch up", atMost: 60) { _ in
            demotable().contains(partition)
        }
        #expect(cache.violations == [])
    }

    @Test("stalls lose no value, unless a bug is planted (E6)", arguments: [false, true])
    func stalls(hasBug: Bool) throws {
        let cache = try WitnessScenario(bug: hasBug ? .silenceAsLoss : nil)
        for _ in 0..<4 { cache.simulator.checkStall() }
        #expect(cache.violations.isEmpty == !hasBug, "\(cache.violations)")
        #expect(cache.violations.allSatisfy { $0.hasSuffix("(E6)") })
    }

    @Test("a holder that restarts empty evicts the witnesses of its values (E3)")
    func restartedHolder() throws {
        let cache = try WitnessScenario()
        cache.simulator.crash(cache.holder.index)
        cache.simulator.start(cache.holder.index)
        cache.settle()
        #expect(cache.held.allSatisfy { cache.copies(of: $0) == nil })
        #expect(cache.others.allSatisfy { cache.read($0) == .hit })
        #expect(cache.violations == [])
    }

    @Test("a value that has become popular survives its holder (E3)")
    func popularValue() throws {
        let cache = try WitnessScenario()
        cache.simulator.wait(until: "all owners to have the value", atMost: 30) { _ in
            cache.read(cache.held[0]) == .hit
                && cache.copies(of: cache.held[0])?.witnesses.isEmpty == true
        }
        cache.simulator.crash(cache.holder.index)
        #expect(cache.read(cache.held[0]) == .hit && cache.read(cache.held[1]) == .miss)
        #expect(cache.violations == [])
    }

    @Test(
        "a leave from three members to two waits for the values, unless a bug is planted (E5)",
        arguments: [false, true])
    func leave(hasBug: Bool) throws {
        let cache = try WitnessScenario(bug: hasBug ? .abandonedValues : nil)
        let simulator = cache.simulator
        simulator.selectiveLosses = simulator.machines.map {
            SelectiveLoss(
                kind: .values, machine: $0.index, end: simulator.now + 10 * Simulator.second)
        }
        simulator.stop(cache.holder)
        simulator.checkSurvival(of: cache.held + cache.others)
        #expect(cache.violations.count == (hasBug ? cache.held.count : 0), "\(cache.violations)")
        #expect(cache.violations.allSatisfy { $0.hasSuffix("(E5)") })
    }

    @Test("a join and a leave lose no value (E5)", arguments: [false, true])
    func joinThenLeave(stopsNewcomer: Bool) throws {
        let cache = try WitnessScenario(spares: 1)
        let simulator = cache.simulator
        simulator.endFaults()
        simulator.operate()
        simulator.wait(until: "the join", atMost: 90) { $0.clusterOperator.steps.isEmpty }
        cache.settle()
        simulator.stop(stopsNewcomer ? simulator.machines[3] : cache.holder)
        #expect((cache.held + cache.others).allSatisfy { cache.read($0) == .hit })
        #expect(cache.violations == [])
    }

    @Test("all owners get the values back when the setting is turned off")
    func settingOff() throws {
        let cache = try WitnessScenario()
        cache.simulator.submit(.set(name: "witnesses", value: "off"))
        cache.simulator.wait(until: "the witnesses to go", atMost: 30) { simulator in
            simulator.machines.allSatisfy { $0.process?.node.store.hasWitnesses == false }
        }
        cache.simulator.crash(cache.holder.index)
        #expect(cache.held.allSatisfy { cache.read($0) == .hit })
        #expect(cache.violations == [])
    }

    @Test("random runs demote, restore, lose, search and hand over values (E5, E6, G6)")
    func randomRuns() {
        var missing = [
            "demoted value", "restored value", "lost value", "stall of a holder",
            "match with witnesses in a complete grep", "planned stop of a holder",
        ]
        let seeds = (1...10_000 as ClosedRange<UInt64>).lazy.filter {
            SimulationPlan(seed: $0).hasWitnesses
        }
        for seed in seeds.prefix(24) where !missing.isEmpty {
            let report = Simulation.run(seed: seed)
            #expect(report.violations == [], "replay: grepvine-sim --seed \(seed)")
            missing.removeAll { report.coverage[$0] != nil }
        }
        #expect(missing == [])
    }

    @Test("the checker of strings rejects only values that were overwritten or never written")
    func staleStrings() {
        var checker = StaleStringChecker()
        for call in [2, 4] { checker.beginWrite(call, of: 0) }
        checker.acknowledgeWrite(2, of: 0, at: 6)
        checker.beginWrite(8, of: 0)
        checker.acknowledgeWrite(8, of: 0, at: 10)
        let floor = checker.floor(of: 0)
        let valid = [2, 4, 6, 8].filter { checker.fault(ofReading: $0, of: 0, floor: floor) == nil }
        #expect(valid == [4, 8])
    }
}

/// A cache of three members that has only a few values, each on its holder alone.
private struct WitnessScenario {
    enum Result { case hit, miss, error }

    let simulator: Simulator
    let holder: SimulatedMachine
    /// The keys whose values are on `holder`, which are at least two, and the remaining ones.
    let held: [GrepvineKey]
    let others: [GrepvineKey]

    init(spares: Int = 0, bug: NodeConfiguration.PlantedBug? = nil) throws {
        var options = SimulationOptions()
        options.plantedBug = bug
        let simulator = Simulator(
            .scripted(nodes: 3, spares: spares, evictingMemory: 512 << 10), options: options)
        let founders = simulator.machinesInService
        for machine in founders { simulator.start(machine.index) }
        simulator.wait(until: "the cluster to form", atMost: 30) { $0.quiescenceBlocker() == nil }
        let keys = simulator.makeSingleCopies()
        let groups = founders.map { machine in
            keys.filter { simulator.copies(of: $0, seenBy: machine)?.owners[0] == machine.index }
        }
        let index = try #require(groups.firstIndex { $0.count > 1 })
        self.simulator = simulator
        holder = founders[index]
        held = groups[index]
        others = keys.filter { !groups[index].contains($0) }
    }

    var violations: [String] { simulator.checker.violations + simulator.violations }

    private var witness: SimulatedMachine { simulator.machines[holder.index == 0 ? 1 : 0] }

    func copies(of key: GrepvineKey) -> StoredCopies? { simulator.copies(of: key, seenBy: witness) }

    func settle() {
        simulator.wait(until: "the cluster to converge", atMost: 60) {
            $0.quiescenceBlocker() == nil
        }
    }

    /// Reads a key at QUORUM, by default through a member that is not `holder`.
    func read(_ key: GrepvineKey, at machine: SimulatedMachine? = nil) -> Result {
        simulator.isFinalPhase = true
        simulator.finalEntries = [:]
        simulator.call(.init(.get, key, .quorum), of: 0, at: machine ?? witness)
        simulator.wait(until: "the read of \(key)", atMost: 20) { $0.calls.last?.isOver == true }
        guard let entry = simulator.finalEntries[key] else { return .error }
        return entry == nil ? .miss : .hit
    }
}
