import GrepvineDistCore
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

/// A simulated four-node cluster for hand-written fault scenarios. Three of the nodes own the key
/// `k`.
struct KeyScenario {
    let simulator: Simulator
    let owners: [Int]
    /// Index of the node that does not own `k`.
    let nonOwner: Int

    /// - Parameter configure: Adjusts the configuration of the machine with the given index.
    init(
        _ plan: SimulationPlan, bug: NodeConfiguration.PlantedBug? = nil,
        configure: (Int, inout NodeConfiguration) -> Void = { _, _ in }
    ) throws {
        var options = SimulationOptions()
        options.plantedBug = bug
        let simulator = Simulator(plan, options: options)
        self.simulator = simulator
        for machine in simulator.machines {
            configure(machine.index, &machine.configuration)
            simulator.start(machine.index)
        }
        simulator.run(until: simulator.now + 5_000_000_000)
        let known = simulator.machines[0].process.flatMap { $0.node.topology }
        let owners = try #require(known).owners(of: Partition(of: "k")).compactMap { owner in
            simulator.machines.firstIndex { $0.id == owner }
        }
        self.owners = owners
        nonOwner = try #require((0..<4).first { !owners.contains($0) })
    }

    func advance(_ milliseconds: Int64) {
        simulator.run(until: simulator.now + milliseconds * 1_000_000)
    }

    func call(
        _ kind: HistoryChecker.Kind, _ key: GrepvineKey = "k",
        _ level: GrepvineConsistency = .quorum,
        at machine: Int, usesMinVersion: Bool = false
    ) {
        let client = simulator.calls.count % simulator.clients.count
        simulator.call(
            .init(kind, key, level, usesMinVersion: usesMinVersion), of: client,
            at: simulator.machines[machine])
    }

    func cut(off machine: Int) {
        for index in 0..<4 where index != machine {
            simulator.network.block(from: index, to: machine)
            simulator.network.block(from: machine, to: index)
        }
    }

    /// Crashes a machine for good, and waits until the others have declared it dead.
    func lose(_ machine: Int) {
        simulator.machines[machine].isInService = false
        simulator.crash(machine)
        advance(10_000)
    }

    /// Loses a machine, and starts the removal of its node.
    func remove(_ machine: Int) {
        lose(machine)
        simulator.submit(.remove([simulator.machines[machine].name], force: false))
        advance(100)
    }

    func node<Result>(_ machine: Int, _ inspect: (Node) -> Result) -> Result? {
        simulator.machines[machine].process.map { inspect($0.node) }
    }

    /// Returns the version of `key` that the machine stores, if any.
    func version(_ machine: Int, _ key: GrepvineKey = "k") -> GrepvineVersion? {
        simulator.machines[machine].process.flatMap { process in
            key.bytes.withUnsafeBytes { bytes in
                let hash = process.node.store.hash(of: bytes, partition: Partition(of: key))
                return process.node.store.find(bytes, hash)?.version
            }
        }
    }
}
