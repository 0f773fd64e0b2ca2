import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// A collection type, with commands that fill the key `k` and read all of it.
struct ChunkedType: Sendable, CustomTestStringConvertible {
    let testDescription: String
    let read: [String]
    private let add: @Sendable (Int) -> [String]

    func fill(_ key: String = "k") -> [[String]] {
        (0..<60).map { [testDescription, key] + add($0) }
    }

    static let all = [
        ChunkedType(testDescription: "RPUSH", read: ["LRANGE", "k", "0", "-1"]) { ["item \($0)"] },
        ChunkedType(testDescription: "HSET", read: ["HGETALL", "k"]) { ["item \($0)", "value"] },
        ChunkedType(testDescription: "SADD", read: ["SMEMBERS", "k"]) { ["item \($0)"] },
        ChunkedType(testDescription: "ZADD", read: ["ZRANGE", "k", "0", "-1"]) {
            ["\($0)", "item \($0)"]
        },
        ChunkedType(testDescription: "XADD", read: ["XRANGE", "k", "-", "+"]) {
            ["*", "item", "\($0)"]
        },
    ]
}

extension TestNode {
    /// The keys of the chunks that are stored for the collection `k`.
    fileprivate var chunkKeys: [GrepvineKey] {
        node.replica.store.chunkNames(of: "k").map { InternalKey.chunk($0, of: "k") }.sorted()
    }

    fileprivate func record(_ key: GrepvineKey) -> Record? { node.replica.store.find(key)?.record }

    fileprivate func withHash(
        of key: GrepvineKey, _ body: (UnsafeRawBufferPointer, KeyHash) -> Void
    ) {
        key.bytes.withUnsafeBytes {
            body($0, node.replica.store.hash(of: $0, partition: Partition(of: key)))
        }
    }

    /// Removes all chunks of `k` without a trace, as a disk fault would.
    fileprivate func loseChunks() {
        for record in chunkKeys.compactMap(record) {
            withHash(of: record.key) { node.replica.removeWithoutTombstone(record, $1) }
        }
    }
}

@Suite("Chunks belong to their collection", .long)
struct ChunkLifetimeTests {
    private static func client(filledWith type: ChunkedType) throws -> TestRedisClient {
        let client = TestRedisClient(TestNode { $0.limits.chunkSize = 64 })
        for command in type.fill() { _ = client.complete(command) }
        try #require(client.test.chunks > 1)
        return client
    }

    /// Wraps a command in a script on two keys, which runs as a transaction.
    private static func inTransaction(_ command: [String]) -> [String] {
        ["EVAL", "return redis.call(unpack(ARGV))", "2", "k", "other"] + command
    }

    @Test(
        "a command that names a chunk is rejected and changes nothing",
        arguments: [
            "GET ?", "SET ? x", "DEL ?", "DEL other ?", "MSET other 1 ? 2", "APPEND ? x",
            "PEXPIRE ? 1", "RENAME ? other", "COPY k ? REPLACE", "MGET ?", "SORT k ALPHA STORE ?",
        ])
    func unnameable(_ line: String) throws {
        let client = try Self.client(filledWith: ChunkedType.all[0])
        let before = client.test.chunkKeys.map(client.test.record)
        let chunk = try #require(client.test.chunkKeys.first)
        let words = line.split(separator: " ").map { $0 == "?" ? chunk.bytes : Array($0.utf8) }
        let script = ["EVAL", "return redis.call(unpack(ARGV))", "0"].map { Array($0.utf8) }
        for command in [words, script + words] {
            var bytes = Array("*\(command.count)\r\n".utf8)
            for word in command { bytes += Array("$\(word.count)\r\n".utf8) + word + [13, 10] }
            #expect(client.finish(bytes).contains("are reserved"))
        }
        #expect(client.test.chunkKeys.map(client.test.record) == before)
    }

    @Test("a chunk is in the partition of its collection, whatever the key's hash tag")
    func placement() {
        for key in ["k", "{a}b", "}{", "a/b#c", "{}", "@db1/{x}/y"].map({ GrepvineKey($0) }) {
            let chunk = InternalKey.chunk(Array("n.1".utf8), of: key)
            #expect(Partition(of: chunk) == Partition(of: key))
            #expect(InternalKey.parseChunk(chunk.bytes)?.collection == key)
            #expect(chunk.bytes.count - key.bytes.count - 3 <= InternalKey.maxChunkOverhead)
        }
    }

    @Test(
        "the chunks are gone when the command that ends their collection has replied",
        arguments: ChunkedType.all,
        [["DEL", "k"], ["SET", "k", "x"], ["RENAME", "other", "k"], ["PEXPIREAT", "k", "1"]])
    func promptDeletion(_ type: ChunkedType, _ end: [String]) throws {
        for command in [end, Self.inTransaction(end)] {
            let client = try Self.client(filledWith: type)
            _ = client.complete(["SET", "other", "x"])
            #expect(!client.complete(command).hasPrefix("-"))
            #expect(client.test.chunks == 0)
        }
    }

    @Test("the chunks of an expired collection go with its root", arguments: ChunkedType.all)
    func expiry(_ type: ChunkedType) throws {
        let client = try Self.client(filledWith: type)
        _ = client.complete(["PEXPIRE", "k", "20"])
        client.test.advance(.milliseconds(1300))
        #expect(client.test.chunks == 0)
    }

    @Test("DEL frees the chunks on all owners, and RENAME moves them", arguments: ChunkedType.all)
    func onThreeNodes(_ type: ChunkedType) throws {
        let cluster = ThreeNodeCluster { $0.limits.chunkSize = 64 }
        for command in type.fill("source") { _ = cluster.call([command]) }
        #expect(cluster.call([["RENAME", "source", "k"]]).reply == "+OK\r\n")
        for node in cluster.nodes {
            #expect(node.chunkKeys.count > 1 && node.chunks == node.chunkKeys.count)
        }
        #expect(cluster.call([type.read]).reply.ranges(of: "item").count == 60)
        #expect(cluster.call([["DEL", "k"]]).reply == ":1\r\n")
        #expect(cluster.nodes.map(\.chunks) == [0, 0, 0])
    }

    @Test("DBSIZE counts neither chunks nor commit records")
    func keyCount() throws {
        let client = try Self.client(filledWith: ChunkedType.all[0])
        let test = client.test
        let ballot = test.node.context.clock.nextBallot(at: test.now.wall)
        let id = CommitRecord.ID(partition: Partition(of: "k"), index: 1, ballot: ballot)
        let commit = Record(key: id.key, version: ballot, contentType: .commit, value: [1])
        _ = test.node.withReplica { $0.mergeEncoded(commit.encoded(), expected: nil, $1) }
        try #require(test.record(id.key) != nil)
        #expect(client.complete(["DBSIZE"]) == ":1\r\n")
    }

    @Test("a lost chunk is an error, and the key can still be deleted", arguments: ChunkedType.all)
    func lostChunk(_ type: ChunkedType) throws {
        let client = try Self.client(filledWith: type)
        client.test.loseChunks()
        for command in [type.read, Self.inTransaction(type.read), ["RENAME", "k", "other"]] {
            let reply = client.finish(TestRedisClient.command(command))
            #expect(reply.hasPrefix("-") && reply.contains("is missing on its replicas"))
        }
        #expect(client.complete(["DEL", "k"]) == ":1\r\n")
    }

    @Test("a collection of which a chunk was evicted is evicted", arguments: ChunkedType.all)
    func evictedChunk(_ type: ChunkedType) throws {
        for command in [type.read, Self.inTransaction(type.read), ["PING"]] {
            let client = try Self.client(filledWith: type)
            let test = client.test
            for chunk in test.chunkKeys.compactMap(test.record) {
                test.withHash(of: chunk.key) {
                    test.node.replica.evict($0, $1, upTo: chunk.version)
                }
            }
            // Without the store's report, the command itself must notice.
            if command != ["PING"] { _ = test.node.replica.takeChangedCollections() }
            let reply = client.finish(TestRedisClient.command(command))
            #expect(reply == "*0\r\n" || reply == "+PONG\r\n")
            #expect(client.complete(["EXISTS", "k"]) == ":0\r\n")
        }
    }

    @Test("eviction makes room among collections and leaves each whole or absent (E1)")
    func eviction() {
        let client = TestRedisClient(
            TestNode {
                $0.limits.maxMemory = 4 << 20
                $0.limits.eviction = .s3fifo
            })
        let elements = Array(repeating: String(repeating: "x", count: 10_000), count: 20)
        for key in 0..<60 {
            #expect(client.complete(["RPUSH", "k\(key)"] + elements) == ":20\r\n")
        }
        let lengths = (0..<60).map { client.complete(["LRANGE", "k\($0)", "0", "-1"]).prefix(3) }
        #expect(Set(lengths) == ["*20", "*0\r\n"])
        #expect(client.test.node.replica.store.collectionsWithChunks.count < 19)
    }

    @Test("a list that outgrows the memory is evicted and does not block all writes (E1)")
    func growingList() {
        let client = TestRedisClient(
            TestNode {
                $0.limits.maxMemory = 4 << 20
                $0.limits.eviction = .s3fifo
            })
        let element = String(repeating: "x", count: 20_000)
        let replies = (0..<400).map { _ in client.complete(["RPUSH", "k", element]) }
        #expect(replies.filter { $0.hasPrefix("-") } == [])
        #expect(replies.last != ":400\r\n")
    }

    @Test("the scan deletes the chunk of a failed writer, but not while it may be in flight")
    func abandonedChunk() throws {
        let client = try Self.client(filledWith: ChunkedType.all[0])
        let test = client.test
        let live = test.chunkKeys
        let orphan = Record(
            key: InternalKey.chunk(Array("orphan".utf8), of: "k"),
            version: test.node.context.clock.nextBallot(at: test.now.wall), contentType: .chunk,
            value: Array("x\n".utf8))
        _ = test.node.withReplica { $0.mergeEncoded(orphan.encoded(), expected: nil, $1) }
        test.advance(.seconds(10))
        #expect(test.chunks == live.count + 1)
        test.advance(.seconds(15))
        #expect(test.chunkKeys == live)
    }
}
