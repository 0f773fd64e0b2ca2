import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("A node that learns of its removal before gossip has described its peers")
struct RemovedMemberTests {
    @Test(
        "a member of a cache joins again, and any other stops (M7)",
        arguments: [NodeEviction.s3fifo, .noeviction], [2, 3])
    func removal(_ eviction: NodeEviction, owners: Int) throws {
        let cluster = ThreeNodeCluster(owners: owners) { $0.limits.eviction = eviction }
        let node = cluster.nodes[0].node
        node.formation.updateMetadata(node.context, node.replica)
        #expect(!node.context.areMembersDisposable)
        var draft = TopologyDraft(try #require(node.topology))
        draft.remove(node.id)
        draft.replan()
        node.adopt(draft.build())
        let rejoins = node.effects.contains { if case .rejoin = $0 { true } else { false } }
        #expect(rejoins == (eviction == .s3fifo))
    }
}
