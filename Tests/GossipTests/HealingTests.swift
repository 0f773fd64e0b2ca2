import GrepvineDistCore
import GrepvineGossip
import TestSupport
import Testing

@Suite("Automatic recovery of membership")
struct HealingTests {
    @Test("a seed's host name is retried until it resolves, and all its addresses are tried")
    func names() {
        var network = TestNetwork(seed: 1)
        network.names = ["grepvine.example": []]
        for index in 0..<6 { network.start(index, seeds: []) }
        network.run(for: .seconds(20))
        #expect(network.nodes[0]?.isIsolated == true)
        // Most of the resolved addresses have no running node.
        network.names = ["grepvine.example": [3, 20, 21, 22, 0]]
        #expect(network.run(until: .seconds(20)) { $0.agree(Array(0..<6)) } != nil)
    }

    @Test("two groups behind one seed name merge although each already reaches a seed")
    func nameOfTwoIslands() {
        var network = TestNetwork(seed: 2)
        network.names = ["grepvine.example": [0, 1, 2, 3]]
        network.split([0, 1], [2, 3])
        for index in 0..<4 { network.start(index, seeds: []) }
        network.run(for: .seconds(60))
        #expect(network.agree([0, 1]) && network.agree([2, 3]))
        network.heal()
        #expect(network.run(until: .seconds(31)) { $0.agree([0, 1, 2, 3]) } != nil)
    }

    @Test("an isolated node resolves its seed's host name again and follows the new address")
    func nameMoves() {
        var network = TestNetwork(seed: 3)
        network.names = ["grepvine.example": [1]]
        for index in 0..<2 { network.start(index, seeds: []) }
        network.run(for: .seconds(5))
        #expect(network.agree([0, 1]))
        network.crash(1)
        network.run(for: .seconds(60))
        network.names = ["grepvine.example": [2]]
        network.start(2, seeds: [])
        #expect(network.run(until: .seconds(21)) { $0.agree([0, 2]) } != nil)
    }

    @Test(
        "two halves that start during a network partition merge after it heals (S3)", .long,
        arguments: 0..<8)
    func bootedApart(_ seed: Int) {
        let count = 4 + seed
        let all = Array(0..<count)
        let topology = all.map { index in
            MembershipUpdate(
                id: TestNetwork.id(index), name: "node\(index)",
                address: TestNetwork.address(index),
                state: MemberState(bootEpoch: 0, incarnation: 0, liveness: .dead))
        }
        var network = TestNetwork(seed: UInt64(seed))
        network.split(Array(0..<count / 2), Array(count / 2..<count))
        for index in all {
            network.start(index, seeds: [], bootEpoch: 7, remembered: topology)
            network.with(index) { node, _, _ in node.pin(all.map(TestNetwork.id)) }
        }
        network.run(for: .seconds(90))
        #expect(network.agree(Array(0..<count / 2)))
        network.heal()
        #expect(network.run(until: .seconds(30)) { $0.agree(all) } != nil)
        // No refutation was needed: a member that was never heard from is not gossiped as dead.
        #expect(all.allSatisfy { network.nodes[$0]?.member(TestNetwork.id($0))?.incarnation == 0 })
    }

    @Test("implausible membership updates are dropped and counted, and change no state")
    func implausibleUpdates() {
        var network = TestNetwork(seed: 6)
        network.form(3)
        network.with(0) { node, _, _ in node.maxBootEpoch = 1000 }
        func update(_ subject: Int, _ boot: UInt64, _ incarnation: UInt64) -> MembershipUpdate {
            MembershipUpdate(
                id: TestNetwork.id(subject), name: "x", address: TestNetwork.address(subject),
                state: MemberState(bootEpoch: boot, incarnation: incarnation, liveness: .dead))
        }
        let updates = [
            update(1, 1001, 0), update(0, 1001, 0),
            update(2, 5, GossipLimit.maxIncarnationJump + 1),
            update(9, 1, GossipLimit.maxIncarnationJump + 1), update(9, GossipLimit.maxCounter, 0),
        ]
        network.deliverUpdates(0, updates, from: 1)
        #expect(network.implausibleUpdates(at: 0) == updates.count)
        #expect(network.agree([0, 1, 2]))
        #expect(
            network.effects[0]?.contains { if case .bootEpochBehind = $0 { true } else { false } }
                != true)
    }

    @Test("a node whose incarnation was inflated resets it with a new boot epoch")
    func inflatedIncarnation() {
        var network = TestNetwork(seed: 7)
        network.form(2)
        let update = MembershipUpdate(
            id: TestNetwork.id(0), name: "node0", address: TestNetwork.address(0),
            state: MemberState(
                bootEpoch: 1, incarnation: GossipLimit.maxIncarnationJump, liveness: .suspect))
        network.deliverUpdates(0, [update], from: 1)
        #expect(network.effects[0]?.contains(.bootEpochBehind(known: 1)) == true)
        network.with(0) { node, now, _ in node.adopt(bootEpoch: 2, now: now) }
        #expect(
            network.run(until: .seconds(5)) { network in
                network.nodes[1]?.member(TestNetwork.id(0))?.bootEpoch == 2
                    && network.nodes[1]?.member(TestNetwork.id(0))?.incarnation == 0
            } != nil)
    }
}
