import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Reading a collection page by page while a transaction on another node changes it")
struct PinnedChunkTests {
    /// Sends a page request to the proposer and returns its reply.
    private static func page(
        of root: CollectionPageRequest.Root?, maxBytes: Int, in cluster: ThreeNodeCluster
    ) -> CommandReply? {
        let proposer = cluster.nodes[1]
        let read = QueuedCommand(
            CollectionPageRequest(root: root, cursor: 0, maxBytes: maxBytes).command,
            for: .client(RequestID(session: 77, number: 1)),
            until: proposer.now.instant + .seconds(5))
        proposer.node.effects = []
        proposer.change {
            $0.atomicCommands.proposer.propose(read, on: GrepvineKey("h"), $0.context, $0.replica)
        }
        proposer.node.endBatch()
        _ = cluster.exchange()
        for case .reply(.atomic(let reply, _), _) in proposer.effects { return reply }
        return nil
    }

    @Test(
        "the reader gets its pages, or starts again if the pin came too late",
        arguments: [true, false])
    func replacedChunk(isInTime: Bool) throws {
        let cluster = ThreeNodeCluster()
        let fields = (0..<200).flatMap { ["f\($0)", String(repeating: "x", count: 1000)] }
        #expect(cluster.call([["HSET", "h"] + fields]).reply == ":200\r\n")
        let first = Self.page(of: nil, maxBytes: 20_000, in: cluster).flatMap { CollectionPage($0) }
        let root = try #require(first?.root)
        if !isInTime {
            cluster.nodes[0].node.replica.pinnedChunks = PinnedCollectionChunks()
        }
        let block = [["MULTI"], ["HSET", "h", "f7", "new"], ["SET", "k", "v"], ["EXEC"]]
        #expect(cluster.call(block).reply.hasSuffix(":0\r\n+OK\r\n"))
        let reply = try #require(
            Self.page(of: .init(root.contentType, root.value), maxBytes: 1 << 20, in: cluster))
        #expect((reply == CollectionPage.staleRoot) == !isInTime)
    }
}
