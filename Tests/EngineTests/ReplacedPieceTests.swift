import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import NodeTestSupport

@Suite("A long hash under two leaders")
struct ReplacedPieceTests {
    @Test("a reader whose piece another leader replaces meanwhile still finds its field (C1)")
    func replaced() {
        let trio = Trio()
        let fields = (0..<200).flatMap { ["f\($0)", String(repeating: "x", count: 1000)] }
        #expect(trio.call([["HSET", "h"] + fields]).reply == ":200\r\n")
        // The leader has read the record that names the pieces, and waits for a second owner.
        let reader = TestFace(trio.nodes[1])
        trio.delayed = (from: 2, to: 1)
        #expect(reader.call("HEXISTS", "h", "f7") == "")
        _ = trio.exchange()
        // Another owner takes it for lost, and leads.
        let other = trio.nodes[0]
        let change = QueuedCommand(
            command: AtomicCommand(["hset", "f7", "new"].map { Array($0.utf8) }), requester: .none,
            deadline: other.now.instant + .seconds(5))
        other.change { $0.atomicCommands.propose(change, on: Key("h"), &$0.context, &$0.replica) }
        other.node.endBatch()
        _ = trio.exchange()
        #expect(reader.proceed() == "")
        trio.delayed = nil
        _ = trio.exchange()
        #expect(reader.proceed() == ":1\r\n")
        #expect(trio.call([["HGET", "h", "f7"]]).reply == "$3\r\nnew\r\n")
    }
}
