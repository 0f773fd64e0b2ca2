import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("A chunked hash with two proposers")
struct ReplacedChunkTests {
    @Test("a read finds its field when another proposer replaces the chunk meanwhile (C1)")
    func replaced() {
        let cluster = ThreeNodeCluster()
        let fields = (0..<200).flatMap { ["f\($0)", String(repeating: "x", count: 1000)] }
        #expect(cluster.call([["HSET", "h"] + fields]).reply == ":200\r\n")
        // The proposer has read the record that lists the chunks and waits for a second owner.
        let reader = TestRedisClient(cluster.nodes[1])
        cluster.delayed = (from: 2, to: 1)
        #expect(reader.call("HEXISTS", "h", "f7") == "")
        _ = cluster.exchange()
        // Another owner assumes that the proposer has failed and proposes itself.
        let other = cluster.nodes[0]
        let change = QueuedCommand(
            AtomicCommand(["hset", "f7", "new"].map { Array($0.utf8) }), for: .none,
            until: other.now.instant + .seconds(5))
        other.change {
            $0.atomicCommands.proposer.propose(change, on: GrepvineKey("h"), $0.context, $0.replica)
        }
        other.node.endBatch()
        _ = cluster.exchange()
        #expect(reader.proceed() == "")
        cluster.delayed = nil
        _ = cluster.exchange()
        #expect(reader.proceed() == ":1\r\n")
        #expect(cluster.call([["HGET", "h", "f7"]]).reply == "$3\r\nnew\r\n")
    }
}
