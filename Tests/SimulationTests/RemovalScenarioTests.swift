import GrepvineDistCore
import GrepvineGossip
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

@Suite("Scenarios with a dead member", .long)
struct RemovalScenarioTests {
    @Test(
        "the topology keeps a dead member, unless automatic removal is on (P2)",
        arguments: [false, true])
    func failureDetection(removes: Bool) throws {
        let scenario = try KeyScenario(.scripted(nodes: 4)) { _, configuration in
            if removes { configuration.rebalance.autoRemoveAfter = .after(.seconds(1)) }
        }
        let lost = scenario.simulator.machines[scenario.owners[0]]
        let observer = scenario.nonOwner
        let before = try #require(scenario.node(observer) { $0.topology })
        scenario.lose(lost.index)
        let liveness = scenario.node(observer) { $0.context.gossip.member(lost.id)?.liveness }
        let after = try #require(scenario.node(observer) { $0.topology })
        #expect(liveness == .dead)
        #expect((after == before) == !removes)
        #expect((after?.member(lost.id) == nil) == removes)
    }

    @Test("no owner denies a version that a removed owner may have held (M6)")
    func history() throws {
        let scenario = try KeyScenario(.scripted(nodes: 4))
        func version() -> GrepvineVersion {
            GrepvineVersion(clock: HybridTimestamp(scenario.simulator.wall), origin: 2)
        }
        func denials(of version: GrepvineVersion, by machines: [Int]) -> Int {
            machines.count { machine in
                scenario.node(machine) {
                    $0.replica.hasAccepted(version, on: "k", Partition(of: "k"), $0.context)
                        == false
                } == true
            }
        }
        let old = version()
        let survivors = Array(scenario.owners.dropFirst())
        #expect(denials(of: old, by: survivors) == 2)
        scenario.remove(scenario.owners[0])
        scenario.simulator.wait(until: "the end of the plan", atMost: 60) { simulator in
            simulator.machines.allSatisfy { $0.process?.node.topology?.plan == nil }
        }
        scenario.advance(1_000)
        let owners = survivors + [scenario.nonOwner]
        #expect(scenario.simulator.violations == [])
        #expect(denials(of: old, by: owners) == 0)
        #expect(denials(of: version(), by: owners) == 3)
    }
}
