import GrepvineDistCore
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("Grep on a replica that lacks a chunk")
struct ChunkPresenceCheckTests {
    @Test("a partition is incomplete for as long as a collection in scope lacks a chunk")
    func missingChunk() throws {
        let client = TestRedisClient(TestNode { $0.limits.chunkSize = 256 })
        _ = client.complete(["RPUSH", "jobs"] + (0..<200).map { "job number \($0)" })
        var store = RecordStore(configuration: StoreConfiguration(seed: 1))
        var chunks: [RecordView] = []
        let snapshot = client.test.node.store.snapshot()
        defer { withExtendedLifetime(snapshot) {} }
        for segment in snapshot {
            segment.forEachRecord { record in
                if record.contentType.isChunk { chunks.append(record) }
                let hash = store.hash(of: record)
                return store.merge(record, hash: hash) == .accepted
            }
        }
        var check = ChunkPresenceCheck()
        func incomplete(prefix: String, _ store: borrowing RecordStore) -> [Partition] {
            var query = GrepQuery("absent")
            query.keyPrefix = Array(prefix.utf8)
            return check.incompletePartitions(
                among: PartitionSet(Partition.all), for: query, at: TestNode.start, in: store
            ).elements
        }
        var results = [incomplete(prefix: "", store)]
        let first = chunks.first
        let chunk = try #require(first)
        let hash = store.hash(of: chunk)
        _ = store.remove(chunk.key, hash, ifVersion: chunk.version)
        results += [incomplete(prefix: "other", store), incomplete(prefix: "", store)]
        _ = store.merge(chunk, hash: hash)
        results.append(incomplete(prefix: "", store))
        #expect(results == [[], [], [Partition(of: GrepvineKey("jobs"))], []])
    }
}
