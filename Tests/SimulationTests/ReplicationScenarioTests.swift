import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import TestSupport
import Testing

@testable import GrepvineSimulation

@Suite("Replication scenarios that random seeds rarely produce", .long)
struct ReplicationScenarioTests {
    private static let millisecond: Int64 = 1_000_000

    private let simulator = Simulator(.scripted(nodes: 4), options: SimulationOptions())

    private func advance(_ milliseconds: Int64) {
        simulator.run(until: simulator.now + milliseconds * Self.millisecond)
    }

    private func block(_ source: Int, _ target: Int) {
        simulator.network.block(from: source, to: target)
    }

    /// Returns the indices of a key's owners and of the one node that does not own it.
    private func placement(of key: GrepvineKey) throws -> (owners: [Int], other: Int) {
        let known = simulator.machines[0].process.flatMap { $0.node.topology }
        let topology = try #require(known)
        let owners = topology.owners(of: Partition(of: key)).compactMap { owner in
            simulator.machines.firstIndex { $0.id == owner }
        }
        let other = try #require((0..<4).first { !owners.contains($0) })
        return (owners, other)
    }

    @Test("a write acked by an owner's previous boot is not lost after its recovery (R5)")
    func ackFromPreviousBoot() throws {
        for machine in simulator.machines { simulator.start(machine.index) }
        advance(5_000)
        let (owners, coordinator) = try placement(of: "k")
        try #require(owners.count == 3)
        // Only the last owner receives the write; it then crashes and loses its memory.
        block(coordinator, owners[0])
        block(coordinator, owners[1])
        simulator.call(
            .init(.set(value: [1], expiry: nil), "k", .quorum), of: 0,
            at: simulator.machines[coordinator])
        advance(50)
        simulator.crash(owners[2])
        block(coordinator, owners[2])
        advance(50)
        simulator.start(owners[2])
        advance(1_500)
        // The owner has recovered from its peers. Only now does one of them receive the write.
        simulator.network.unblock(from: coordinator, to: owners[1])
        advance(130)
        try #require(simulator.checker.succeeded == 1, "the write reached its consistency level")
        // Isolate the owner that has the write. A read must now be correct or fail.
        for index in 0..<4 where index != owners[1] {
            block(index, owners[1])
            block(owners[1], index)
        }
        simulator.call(
            .init(.get, "k", .quorum), of: 1, at: simulator.machines[owners[0]])
        advance(8_000)
        #expect(simulator.checker.completed == 2)
        #expect(simulator.checker.violations == [])
        // After healing, every owner has the write.
        simulator.endFaults()
        advance(15_000)
        #expect(simulator.quiescenceBlocker() == nil)
        simulator.call(
            .init(.get, "k", .quorum), of: 2, at: simulator.machines[owners[2]])
        advance(1_000)
        #expect(simulator.checker.succeeded == 2)
        #expect(simulator.checker.violations == [])
    }

    @Test("hinted handoff alone repairs an owner that was unreachable for minutes (H1, H2)")
    func hints() throws {
        for machine in simulator.machines { simulator.start(machine.index) }
        advance(5_000)
        let (owners, coordinator) = try placement(of: "k")
        let unreachable = owners[2]
        for index in 0..<4 where index != unreachable {
            block(index, unreachable)
            block(unreachable, index)
        }
        simulator.call(
            .init(.set(value: [1], expiry: nil), "k", .quorum), of: 0,
            at: simulator.machines[coordinator])
        advance(10_000)
        // At QUORUM, this write would be a round, and its proposer would keep the hint.
        simulator.call(
            .init(.set(value: [2], expiry: nil), "k", .one), of: 0,
            at: simulator.machines[coordinator])
        advance(110_000)
        #expect(simulator.checker.succeeded == 2)
        let waiting = simulator.machines[coordinator].process.map { $0.node.pendingWork.hints }
        #expect(waiting == 1, "only the newer version is retained as a hint")
        simulator.network.heal()
        var deliveredAfter: Int64?
        for step in 0..<100 where deliveredAfter == nil {
            advance(100)
            let remaining = simulator.machines[coordinator].process.map {
                $0.node.pendingWork.hints
            }
            if remaining == 0 { deliveredAfter = Int64(step) * 100 }
        }
        #expect(deliveredAfter != nil, "the hint was not delivered")
        let repaired = simulator.machines[unreachable].process.map {
            $0.node.metrics.antiEntropy.applied
        }
        #expect(repaired == 0, "anti-entropy had nothing to repair")
        advance(15_000)
        #expect(simulator.quiescenceBlocker() == nil)
        #expect(simulator.checker.violations == [])
    }

    @Test("a read hedges to another owner instead of waiting for a slow one (R3)")
    func hedged() throws {
        for machine in simulator.machines { simulator.start(machine.index) }
        advance(5_000)
        let (owners, coordinator) = try placement(of: "k")
        simulator.call(
            .init(.set(value: [1], expiry: nil), "k", .all), of: 0,
            at: simulator.machines[coordinator])
        advance(1_000)
        // Whichever two owners the coordinator prefers, at least two reads hit the blocked one.
        for unreachable in owners {
            block(unreachable, coordinator)
            let before = simulator.checker.succeeded
            simulator.call(.init(.get, "k", .quorum), of: 1, at: simulator.machines[coordinator])
            advance(60)
            #expect(
                simulator.checker.succeeded == before + 1,
                "the read finishes before any retransmission")
            simulator.network.unblock(from: unreachable, to: coordinator)
            advance(500)
        }
        let hedges = simulator.machines[coordinator].process.map { $0.node.metrics.readHedges }
        #expect(hedges == 2 || hedges == 3)
        #expect(simulator.checker.violations == [])
    }
}
