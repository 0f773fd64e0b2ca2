import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

@Suite("Recovery of a node whose share exceeds its memory limit (R5)", .long)
struct FullRecoveryScenarioTests {
    private static let keys = (0..<50).map { GrepvineKey("{k}\($0)") }

    /// Stores 200 KiB in one partition, and restarts its last owner with a memory limit.
    private static func restart(withMemory limit: Int) throws -> KeyScenario {
        let scenario = try KeyScenario(.scripted(nodes: 4))
        for key in keys {
            let value = Array(repeating: UInt8(46), count: 4096) + key.bytes
            scenario.call(.set(value: value, expiry: nil), key, .all, at: scenario.nonOwner)
        }
        scenario.advance(500)
        scenario.simulator.crash(scenario.owners[2])
        scenario.simulator.machines[scenario.owners[2]].configuration.limits.maxMemory = limit
        scenario.simulator.start(scenario.owners[2])
        scenario.advance(8_000)
        return scenario
    }

    @Test("a node that is slightly too small recovers all of its records")
    func usesReserve() throws {
        let scenario = try Self.restart(withMemory: 220 << 10)
        #expect(scenario.simulator.machines[scenario.owners[2]].isRecovered)
        #expect(Self.keys.allSatisfy { scenario.version(scenario.owners[2], $0) != nil })
        #expect(
            scenario.node(scenario.owners[2]) { $0.problem?.hasPrefix("memory is full") } == true)
    }

    @Test(
        "a move that has run out of space ends once keys are deleted, unless it is abandoned",
        arguments: [nil, .abandonedMoves] as [NodeConfiguration.PlantedBug?])
    func resumesMove(_ bug: NodeConfiguration.PlantedBug?) {
        var options = SimulationOptions()
        options.plantedBug = bug
        let simulator = Simulator(.scripted(nodes: 1, spares: 1), options: options)
        simulator.areFaultsEnabled = false
        simulator.machines[1].configuration.limits.maxMemory = 128 << 10
        simulator.start(0)
        simulator.operate()
        while simulator.topologies.latest?.plan == nil, simulator.now < 30 * Simulator.second {
            simulator.run(until: simulator.now + Simulator.second / 1000)
        }
        for key in Self.keys {
            let value = Array(repeating: UInt8(46), count: 4096) + key.bytes
            simulator.call(
                .init(.set(value: value, expiry: nil), key, .one), of: 0, at: simulator.machines[0])
        }
        simulator.run(until: simulator.now + 5 * Simulator.second)
        #expect(simulator.topologies.latest?.plan != nil)
        for key in Self.keys {
            simulator.call(.init(.delete, key, .one), of: 0, at: simulator.machines[0])
        }
        simulator.run(until: simulator.now + 5 * Simulator.second)
        #expect((simulator.topologies.latest?.plan == nil) == (bug == nil))
    }

    @Test(
        "a new node completes a removal that has run out of space, unless joins are blocked",
        arguments: [nil, .blockedJoins] as [NodeConfiguration.PlantedBug?])
    func relievesRemoval(_ bug: NodeConfiguration.PlantedBug?) throws {
        var options = SimulationOptions()
        options.plantedBug = bug
        let simulator = Simulator(.scripted(nodes: 4, spares: 1), options: options)
        let small = simulator.machines[0]
        let lost = simulator.machines[3]
        let spare = simulator.machines[4]
        func advance(seconds: Int64) {
            simulator.run(until: simulator.now + seconds * Simulator.second)
        }
        simulator.areFaultsEnabled = false
        small.configuration.limits.maxMemory = 128 << 10
        for index in 0..<4 { simulator.start(index) }
        advance(seconds: 5)
        let topology = try #require(simulator.topologies.latest)
        let tag = try #require(
            (0..<100).first { !topology.isOwner(small.id, of: Partition(of: GrepvineKey("\($0)"))) }
        )
        for key in (0..<50).map({ GrepvineKey("{\(tag)}\($0)") }) {
            let value = Array(repeating: UInt8(46), count: 4096) + key.bytes
            simulator.call(.init(.set(value: value, expiry: nil), key, .all), of: 0, at: lost)
        }
        advance(seconds: 1)
        lost.isInService = false
        simulator.crash(lost.index)
        advance(seconds: 10)
        simulator.submit(.remove([lost.name], force: true))
        advance(seconds: 10)
        let obstacles = small.process?.node.rebalanceObstacles ?? []
        #expect(obstacles.contains { $0.hasPrefix("n0 is out of memory") })

        spare.isInService = true
        spare.configuration.expectedNodes = nil
        simulator.start(spare.index)
        advance(seconds: 20)
        let end = try #require(simulator.topologies.latest)
        #expect((end.member(spare.id) != nil && end.plan == nil) == (bug == nil))
    }

    @Test("a node that is far too small says so, and recovers once keys are deleted")
    func reportsLackOfSpace() throws {
        let scenario = try Self.restart(withMemory: 128 << 10)
        let machine = scenario.simulator.machines[scenario.owners[2]]
        let problem = machine.process?.node.health.problem ?? ""
        #expect(problem.contains("recovering 1 partition") && problem.contains("out of memory"))
        let members = scenario.node(scenario.nonOwner) { $0.members() } ?? []
        #expect(members.map(\.recoveringPartitions).max() == 1)
        #expect(
            scenario.node(scenario.nonOwner) { $0.rebalanceObstacles }
                == ["\(machine.name) is recovering, but \(ReplicaRecovery.spaceAdvice)"])

        for key in Self.keys[..<40] { scenario.call(.delete, key, at: scenario.nonOwner) }
        scenario.advance(8_000)
        #expect(machine.isRecovered)
        #expect(scenario.node(scenario.nonOwner) { $0.rebalanceObstacles } == [])
    }
}
