import GrepvineDistCore
import Testing

@testable import GrepvineGossip

@Suite("Nodes of another cluster with the same name")
struct StrangerTests {
    private static let otherID = NodeID(high: 8, low: 8)

    private static var otherMetadata: MemberMetadata {
        var metadata = MemberMetadata()
        metadata.clusterID = otherID
        return metadata
    }

    /// Forms a cluster of the nodes 0 to 2, and another one with the same IDs in which node 2 has
    /// the address of the first one's. The first has that address as a seed if `isSeed` is true.
    private func meet(isSeed: Bool, isPinned: Bool = true) -> TestNetwork {
        var network = TestNetwork(seed: 1)
        network.form(3, seeds: isSeed ? 3 : 2)
        for index in 0..<2 where isPinned {
            network.with(index) { node, _, _ in node.pin((0..<3).map(TestNetwork.id)) }
        }
        network.run(for: .seconds(15))
        network.crash(2)
        network.clearEvents()
        for (index, identity) in [(3, 0), (4, 1), (2, 2)] {
            network.start(
                index, seeds: [3, 4], bootEpoch: 9, metadata: Self.otherMetadata, identity: identity
            )
        }
        network.run(for: .seconds(40))
        return network
    }

    @Test("a stranger with the ID of a member changes no member and no boot epoch (P5)")
    func sameIDs() {
        let network = meet(isSeed: true)
        for index in 0..<5 {
            let members = network.nodes[index]?.members ?? []
            #expect(members.map(\.bootEpoch) == Array(repeating: index < 2 ? 1 : 9, count: 3))
            let verdicts = (network.effects[index] ?? []).filter {
                if case .changed = $0 { false } else { $0 != .strangerSeen }
            }
            #expect(verdicts == [])
        }
        #expect(network.liveness(of: 2, at: 0) == .dead)
    }

    @Test("both sides know of each other, and which seed leads there", arguments: [true, false])
    func report(isSeed: Bool) {
        let network = meet(isSeed: isSeed)
        let strangers = network.nodes[0]?.strangers ?? []
        #expect(strangers.map(\.clusterID) == [Self.otherID])
        #expect(strangers.map(\.theirs.size) == [3])
        #expect(strangers.map(\.seed) == [isSeed ? TestNetwork.address(2) : nil])
        #expect(network.nodes[2]?.strangers.map(\.theirs.size) == [2, 2])
    }

    @Test("a stranger is forgotten when it no longer answers")
    func expiry() {
        var network = meet(isSeed: true)
        network.crash(2)
        network.run(for: .seconds(11))
        #expect(network.nodes[0]?.strangers == [])
        #expect(network.nodes[0]?.unreachableSeeds == [TestNetwork.address(2)])
    }

    @Test("a former member is not probed once a stranger has its address")
    func formerMember() {
        var network = meet(isSeed: false, isPinned: false)
        let before = network.nodes[2]?.statistics.sent.counts.last
        #expect(before?.packets ?? 0 > 0)
        network.run(for: .seconds(100))
        #expect(network.nodes[2]?.statistics.sent.counts.last == before)
        #expect(network.nodes.values.allSatisfy { $0.strangers.isEmpty })
    }

    @Test("a node without a cluster carries no member into the one that it follows (P5)")
    func follow() {
        var network = TestNetwork(seed: 2)
        network.form(2)
        // An empty node of another deployment has the ID of a member.
        network.start(3, seeds: [], bootEpoch: 9, metadata: MemberMetadata(), identity: 1)
        network.start(2, seeds: [0, 3], metadata: MemberMetadata())
        network.run(for: .seconds(5))
        #expect(network.nodes[2]?.member(TestNetwork.id(1))?.bootEpoch == 9)
        #expect(network.nodes[0]?.member(TestNetwork.id(2)) == nil)
        network.with(2) { node, now, _ in node.follow(TestNetwork.clusterID, now: now) }
        #expect(network.run(until: .seconds(5)) { $0.agree([0, 1, 2]) } != nil)
        for index in 0..<3 {
            #expect(network.nodes[index]?.member(TestNetwork.id(1))?.bootEpoch == 1)
        }
    }

    @Test("a node without a cluster keeps asking a seed that has answered", arguments: [0, 1])
    func loadBalancer(responder: Int) {
        var network = TestNetwork(seed: 3)
        network.start(1, seeds: [], metadata: MemberMetadata())
        network.start(2, seeds: [])
        network.forwards[9] = responder
        network.start(0, seeds: [9], metadata: MemberMetadata())
        network.run(for: .seconds(20))
        #expect(network.nodes[0]?.unreachableSeeds == [])
        network.forwards[9] = 2
        network.run(for: .seconds(6))
        #expect(network.nodes[0]?.strangers.map(\.seed) == [TestNetwork.address(9)])
    }

    /// A member that has just started cannot judge yet. For one probe interval it accepts no new
    /// address for a member that it has not heard from. Until it has the topology, it learns of
    /// other nodes without one only from members. Counter-example: C restarts, and hears from a
    /// second A before the real one. It gossips the higher boot epoch, and everyone follows. The
    /// real A must raise its epoch and recover, beside C. With two of three owners recovering, a
    /// cache starts empty.
    @Test("a member that has just restarted does not follow the duplicate of another (S1)")
    func duplicateBesideRestart() {
        var network = TestNetwork(seed: 4)
        network.form(3)
        network.run(for: .seconds(15))
        network.crash(2)
        let remembered = (0..<2).map {
            MembershipUpdate(
                id: TestNetwork.id($0), name: "node\($0)", address: TestNetwork.address($0),
                state: MemberState(bootEpoch: 0, incarnation: 0, liveness: .dead))
        }
        network.start(3, seeds: [2], bootEpoch: 5, identity: 1)
        network.start(2, seeds: [], bootEpoch: 2, remembered: remembered)
        network.run(for: .seconds(8))
        #expect(network.effects[3]?.contains(.displaced(by: TestNetwork.address(1))) == true)
        for index in 0..<3 {
            #expect(network.nodes[index]?.member(TestNetwork.id(1))?.bootEpoch == 1)
        }
    }
}
