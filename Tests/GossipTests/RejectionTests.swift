import GrepvineDistCore
import GrepvineGossip
import Testing

@Suite("Rejected gossip")
struct RejectionTests {
    @Test(
        "both sides reject a cluster name mismatch with both names, and do not loop",
        arguments: [("red", "blue"), ("a", String(repeating: "z", count: 64))])
    func wrongCluster(mine: String, theirs: String) {
        var network = TestNetwork(seed: 1)
        network.start(0, seeds: [], cluster: mine)
        network.start(1, seeds: [0], cluster: theirs)
        network.run(for: .seconds(1))
        let here = GossipRejection.wrongCluster(
            mine: mine, theirs: theirs, from: TestNetwork.address(1))
        let there = GossipRejection.wrongCluster(
            mine: theirs, theirs: mine, from: TestNetwork.address(0))
        #expect(network.effects[0]?.contains(.rejected(here)) == true)
        #expect(network.effects[1]?.contains(.rejected(there)) == true)
        network.run(for: .seconds(10))
        // Each of about six contact attempts costs one request and one rejection.
        #expect(network.sent <= 16)
        #expect(network.nodes[0]?.members.count == 1)
        #expect(network.nodes[1]?.members.count == 1)
        #expect(network.nodes[0]?.statistics.wrongCluster ?? 0 > 0)
    }

    @Test("an excessive incarnation jump, for a peer or the local node, is dropped and reported")
    func implausible() {
        var network = TestNetwork(seed: 2)
        network.form(3)
        for subject in [0, 1] {
            let update = MembershipUpdate(
                id: TestNetwork.id(subject), name: "node\(subject)",
                address: TestNetwork.address(subject),
                state: MemberState(
                    bootEpoch: 1, incarnation: GossipLimit.maxIncarnationJump + 1, liveness: .dead))
            network.deliverUpdates(0, [update], from: 2)
            #expect(network.liveness(of: subject, at: 0) == .alive)
        }
        #expect(network.implausibleUpdates(at: 0) == 2)
        #expect(network.nodes[0]?.member(TestNetwork.id(0))?.incarnation == 0)
    }

    @Test(
        "a node refutes a suspicion with an incarnation one higher than the suspected one",
        arguments: [0, 5, 1 << 20])
    func refutation(_ claimed: UInt64) {
        var network = TestNetwork(seed: 3)
        network.form(3)
        let update = MembershipUpdate(
            id: TestNetwork.id(0), name: "node0", address: TestNetwork.address(0),
            state: MemberState(bootEpoch: 1, incarnation: claimed, liveness: .suspect),
            accusers: [TestNetwork.id(2)])
        network.deliverUpdates(0, [update], from: 2)
        #expect(network.nodes[0]?.member(TestNetwork.id(0))?.incarnation == claimed + 1)
    }

    @Test("a full member table evicts dead members but never live ones")
    func tableIsBounded() {
        var configuration = GossipConfiguration.lan
        configuration.maxMembers = 5
        var network = TestNetwork(seed: 4, configuration: configuration)
        network.start(0, seeds: [])
        func update(_ index: Int, _ liveness: MemberStatus.Liveness) -> MembershipUpdate {
            MembershipUpdate(
                id: TestNetwork.id(index), name: "n", address: TestNetwork.address(index),
                state: MemberState(bootEpoch: 1, incarnation: 0, liveness: liveness))
        }
        network.deliverUpdates(
            0, [update(1, .dead), update(2, .alive), update(3, .alive)], from: 9)
        network.deliverUpdates(
            0, [update(4, .alive), update(5, .alive), update(6, .alive)], from: 9)
        let known = network.nodes[0]?.members.map(\.id).sorted()
        #expect(known == [0, 2, 3, 4, 5].map(TestNetwork.id).sorted())
        let full = GossipRejection.tableFull(TestNetwork.id(6), from: TestNetwork.address(9))
        #expect(network.effects[0]?.contains(.rejected(full)) == true)
    }
}
