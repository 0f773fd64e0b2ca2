import GrepvineDistCore
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Reads of compressed values")
struct CompressedReadTests {
    @Test("replies are the same as without compression", arguments: [2, 3])
    func replies(owners: Int) {
        let commands = [
            "GET a", "MGET a b a", "STRLEN a", "GETRANGE b 5 50", "DUMP a", "HGETALL h", "COPY a c",
            "RENAME b d", "APPEND a x", "MGET a c d",
        ].map { $0.split(separator: " ").map(String.init) }
        let first = String(repeating: "ab", count: 99)
        let second = String(repeating: "c", count: 999)
        let replies = [NodeValueCompression.off, .always].map { mode -> [String] in
            let cluster = ThreeNodeCluster(owners: owners) {
                $0.limits.valueCompression = mode
                $0.limits.minCompressionBytes = 1
            }
            _ = cluster.call([
                ["SET", "a", first], ["SET", "b", second], ["HSET", "h", "f", first],
            ])
            cluster.run(for: .seconds(2))
            let compressed = cluster.nodes[1].node.store.statistics.compression.values
            #expect(compressed == (mode == .off ? 0 : 3))
            return commands.map { cluster.call([$0]).reply }
        }
        #expect(replies[0] == replies[1])
        #expect(replies[1][0] == "$198\r\n\(first)\r\n")
    }
}
