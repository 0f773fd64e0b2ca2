import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineReplication
@testable import NodeTestSupport

@Suite("Forwarded commands while a key gains its second owner")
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
        #expect(cluster.client.proceed().contains("is not responding"))
        #expect(forwarder.metrics.outcomesRecovered == 0)
    }

    @Test("the only owner does not apply a command that was forwarded in a later epoch (C6)")
    func laterEpoch() {
        cluster.install(cluster.topology(ownedBy: [1, 0]), on: [0])
        #expect(cluster.call([["INCR", "visits"]]).reply == "")
        #expect(cluster.value(of: "visits", at: 1) == nil)
    }
}
