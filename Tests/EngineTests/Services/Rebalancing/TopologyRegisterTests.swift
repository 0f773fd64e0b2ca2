import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("The topology register")
struct TopologyRegisterTests {
    private let cluster = ThreeNodeCluster()
    private let base: Topology

    /// Gives the cluster a topology that shows that all members support the register.
    init() throws {
        var draft = TopologyDraft(try #require(cluster.nodes[0].topology))
        draft.settings.version = 1
        let topology = draft.build()
        base = topology
        for test in cluster.nodes { test.change { $0.adopt(topology) } }
        _ = cluster.exchange()
    }

    /// For each node, the proposer of the topology that it has adopted; nil while it has `base`.
    private var decisions: [Int?] {
        cluster.nodes.map { $0.topology?.settings.values["proposer"].flatMap(Int.init) }
    }

    private func votes(at index: Int) -> RegisterVotes? { cluster.nodes[index].node.context.votes }

    private func propose(at index: Int) {
        var draft = TopologyDraft(base)
        draft.settings.values["proposer"] = "\(index)"
        cluster.nodes[index].change { $0.register.propose(draft.build(), $0.context) }
    }

    private func run(seconds: Int) {
        for _ in 0..<seconds * 10 {
            _ = cluster.exchange()
            cluster.advance(.milliseconds(100))
        }
        _ = cluster.exchange()
    }

    /// Lets the first two nodes accept the first one's proposal, and cuts that node off before it
    /// learns of the majority.
    private func acceptWithoutLearning() throws {
        cluster.isolated = [2]
        propose(at: 0)
        for link in [(1, 0), (0, 1), (1, 0)] {
            cluster.delayed = link
            _ = cluster.exchange()
        }
        cluster.isolated = [0]
        cluster.delayed = nil
        _ = cluster.exchange()
        try #require(votes(at: 0)?.accepted != nil && votes(at: 1)?.accepted != nil)
        try #require(decisions == [nil, nil, nil])
    }

    @Test(
        "a proposal is decided only by a majority of the council (P3)",
        arguments: [([], [0, 0, 0]), ([2], [0, 0, nil]), ([1, 2], [nil, nil, nil])]
            as [(Set<Int>, [Int?])])
    func majority(isolated: Set<Int>, expected: [Int?]) {
        cluster.isolated = isolated
        propose(at: 0)
        _ = cluster.exchange()
        #expect(decisions == expected)
    }

    @Test(
        "competing proposers decide on one topology (P3)", .long, arguments: 0..<16 as Range<UInt64>
    )
    func competition(seed: UInt64) {
        var generator = SeededGenerator(testSeed: seed)
        let links = [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)]
        for _ in 0..<12 {
            let proposer = Int.random(in: 0..<3, using: &generator)
            if decisions[proposer] == nil { propose(at: proposer) }
            // One node is cut off, and the other two get through one round trip at most.
            let link = links[Int.random(in: links.indices, using: &generator)]
            cluster.isolated = [3 - link.0 - link.1]
            cluster.delayed = link
            _ = cluster.exchange()
        }
        cluster.isolated = []
        cluster.delayed = nil
        for index in [0, 1, 2, 0, 1, 2] where decisions[index] == nil {
            propose(at: index)
            _ = cluster.exchange()
        }
        #expect(decisions[0] != nil && Set(decisions).count == 1, "\(decisions)")
    }

    @Test("an accepted topology is completed after its proposer has failed (P3)")
    func failedProposer() throws {
        try acceptWithoutLearning()
        run(seconds: 3)
        #expect(decisions == [nil, 0, 0])
        #expect(votes(at: 1) == RegisterVotes(), "the next epoch starts without votes")
    }

    @Test("a later proposer completes an accepted topology instead of its own (P3)")
    func laterProposer() throws {
        try acceptWithoutLearning()
        // The first ballot may be too low.
        for _ in 0..<2 where decisions[2] == nil {
            propose(at: 2)
            _ = cluster.exchange()
        }
        #expect(decisions == [nil, 0, 0])
    }

    @Test("a vote is persisted")
    func persistence() throws {
        try acceptWithoutLearning()
        let states = cluster.nodes[1].effects.compactMap { effect -> PersistedNodeState? in
            if case .persist(let state) = effect { state } else { nil }
        }
        #expect(states.last?.votes == votes(at: 1))
    }

    /// Counter-example: A and B accept a topology, and A adopts it. B restarts without its votes.
    /// With C, it accepts another topology for the same epoch.
    @Test("a node that lost its votes does not vote until it has read the register (M4)")
    func lostVotes() throws {
        try acceptWithoutLearning()
        cluster.nodes[1].change { $0.register.forgetVotes($0.context) }
        for _ in 0..<2 {
            propose(at: 2)
            run(seconds: 4)
        }
        #expect(decisions == [nil, nil, nil])
        #expect(votes(at: 1) == nil, "only the first node knows what was accepted")
        cluster.isolated = []
        run(seconds: 12)
        #expect(decisions == [0, 0, 0])
        let isVerified = cluster.nodes[1].node.context.topologyVerifiedAt != nil
        #expect(votes(at: 1) == RegisterVotes() && isVerified)
    }

    @Test("a council that has lost all votes can decide again once all members have replied")
    func allVotesLost() {
        for test in cluster.nodes { test.change { $0.register.forgetVotes($0.context) } }
        run(seconds: 4)
        #expect(votes(at: 0) == nil, "a round of the previous boot may still be running")
        run(seconds: 3)
        propose(at: 2)
        _ = cluster.exchange()
        #expect(decisions == [2, 2, 2])
    }
}
