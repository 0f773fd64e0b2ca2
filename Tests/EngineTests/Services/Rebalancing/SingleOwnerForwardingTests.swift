import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Forwarded commands while a key gains or loses its second owner")
struct SingleOwnerForwardingTests {
    /// The second node owns every key, and its frames to the first node are held back.
    private let cluster = ThreeNodeCluster(owners: 1)

    init() { cluster.delayed = (from: 1, to: 0) }

    @Test("a new owner cannot tell that the only earlier owner did not apply a command (C6)")
    func lostReply() {
        let forwarder = cluster.nodes[0]
        #expect(cluster.call([["INCR", "visits"]]).reply == "")
        #expect(cluster.value(of: "visits", at: 1) != nil)
        cluster.install(cluster.topology(ownedBy: [1, 0]), on: [0])
        forwarder.node.handle(.linkDown(cluster.nodes[1].node.id), at: forwarder.now)
        forwarder.advance(.milliseconds(300))
        #expect(cluster.client.proceed().contains("is not responding"))
    }

    @Test("the only owner applies a command from a later epoch once (C6)")
    func laterEpoch() {
        cluster.install(cluster.topology(ownedBy: [1, 0]), on: [0])
        cluster.recordConflict(on: "visits")
        #expect(cluster.call([["INCR", "visits"]]).reply == "")
        let forwarder = cluster.nodes[0]
        forwarder.node.handle(.linkDown(cluster.nodes[1].node.id), at: forwarder.now)
        forwarder.advance(.milliseconds(300))
        #expect(cluster.client.proceed().contains("may have been applied"))
        #expect(cluster.value(of: "visits", at: 1) == "1")
    }

    @Test("a proposer that becomes the only owner during a round applies the command once (C6)")
    func lastOwner() {
        let cluster = ThreeNodeCluster(owners: 2) { $0.limits.allowsOnePhaseRounds = false }
        cluster.delayed = (from: 2, to: 1)
        #expect(cluster.call([["INCR", "visits"]]).reply == "")
        // The promise arrives, and the write is held back.
        cluster.delayed = (from: 1, to: 2)
        #expect(cluster.call([]).reply == "")
        let topology = cluster.topology(ownedBy: [1])
        cluster.nodes[1].change { $0.adopt(topology) }
        for index in [0, 2] { cluster.nodes[index].change { $0.adopt(topology) } }
        cluster.delayed = nil
        cluster.run(for: .seconds(1))
        #expect(cluster.call([]).reply == ":1\r\n")
        #expect(cluster.value(of: "visits", at: 1) == "1")
    }

    @Test("a proposer that becomes the only owner stores nothing that no peer has accepted (C14)")
    func lastOwnerInOnePhase() {
        let cluster = ThreeNodeCluster(owners: 2)
        cluster.delayed = (from: 1, to: 2)
        #expect(cluster.call([["INCR", "visits"]]).reply == "")
        let topology = cluster.topology(ownedBy: [1])
        for index in [1, 0, 2] { cluster.nodes[index].change { $0.adopt(topology) } }
        cluster.delayed = nil
        cluster.run(for: .seconds(2))
        #expect(cluster.call([]).reply.contains("may have been applied"))
        #expect(cluster.call([["INCR", "visits"]]).reply == ":1\r\n")
    }
}
