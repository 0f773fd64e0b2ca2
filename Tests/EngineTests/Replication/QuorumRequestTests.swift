import GrepvineDistCore
import GrepvineSimulation
import GrepvineStorage
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Quorum reads and writes")
struct QuorumRequestTests {
    private let cluster = ThreeNodeCluster()
    private static let keys = (0..<30).map { "key\($0)" }

    @Test("a pipeline takes one request frame and one reply frame per owner")
    func batched() {
        let (written, writes) = cluster.call(Self.keys.map { ["SET", $0, "value of \($0)"] })
        #expect(written == String(repeating: "+OK\r\n", count: 30))
        #expect(writes[.writeBatch] == 2 && writes[.writeBatchReply] == 2)
        for index in 0..<3 {
            #expect(Self.keys.allSatisfy { cluster.value(of: $0, at: index) == "value of \($0)" })
        }
        let (read, reads) = cluster.call((Self.keys + ["none"]).map { ["GET", $0] })
        let values = Self.keys.map { "$\($0.count + 9)\r\nvalue of \($0)\r\n" }
        #expect(read == values.joined() + "$-1\r\n")
        #expect(reads[.versionBatch] == 1 && reads[.readBatchReply] == 1)
        #expect(cluster.nodes[0].node.pendingWork == .zero)
    }

    @Test("large values keep their order among small ones, local or remote", arguments: [2, 3])
    func largeValues(owners: Int) {
        let cluster = ThreeNodeCluster(owners: owners)
        let values = Self.keys.indices.map {
            String(repeating: "\($0 % 10)", count: $0 % 3 == 0 ? 10 : 5000 + $0)
        }
        _ = cluster.call(zip(Self.keys, values).map { ["SET", $0, $1] })
        let expected = values.map { "$\($0.count)\r\n\($0)\r\n" }.joined()
        #expect(cluster.call(Self.keys.map { ["GET", $0] }).0 == expected)
        #expect(cluster.call([["MGET"] + Self.keys]).0 == "*30\r\n" + expected)
        #expect(cluster.call([["EXISTS"] + Self.keys]).0 == ":30\r\n")
    }

    @Test("a non-owner keeps no state once all owners acknowledge its writes")
    func nonOwnerWrites() {
        let cluster = ThreeNodeCluster(owners: 2)
        let (reply, frames) = cluster.call(Self.keys.map { ["SET", $0, "v"] })
        #expect(reply == String(repeating: "+OK\r\n", count: 30) && frames[.writeBatch] == 2)
        #expect(cluster.value(of: "key1", at: 0) == nil && cluster.value(of: "key1", at: 2) == "v")
        #expect(cluster.nodes[0].node.pendingWork == .zero)
    }

    @Test("a non-owner reads values from one owner and versions from another")
    func nonOwnerReads() {
        let cluster = ThreeNodeCluster(owners: 2)
        _ = cluster.call(Self.keys.map { ["SET", $0, "value of \($0)"] } + [["DEL", "key3"]])
        let (reply, frames) = cluster.call((Self.keys + ["none"]).map { ["GET", $0] })
        let values = Self.keys.map {
            $0 == "key3" ? "$-1\r\n" : "$\($0.count + 9)\r\nvalue of \($0)\r\n"
        }
        #expect(reply == values.joined() + "$-1\r\n")
        #expect(frames[.readBatch] == 1 && frames[.versionBatch] == 1)
        #expect(frames[.readBatchReply] == 2)
        #expect(cluster.nodes[0].node.pendingWork == .zero)
    }

    @Test("a value that arrives before its confirmation is replied through the shared buffer")
    func valueBeforeVersion() {
        let cluster = ThreeNodeCluster(owners: 2)
        _ = cluster.call([["SET", "k", "v"]])
        cluster.delayed = (from: 2, to: 0)
        let (early, frames) = cluster.call([["GET", "k"]])
        #expect(early == "" && frames[.readBatchReply] == 1)
        cluster.delayed = nil
        _ = cluster.exchange()
        let connectionReplies = cluster.nodes[0].node.context.replies.connections.replies.count
        #expect(connectionReplies == 1 && cluster.client.proceed() == "$1\r\nv\r\n")
    }

    /// Returns a cluster in which each partition has one of the given lists of owners, in turn.
    private static func cluster(rows: [[UInt16]]) throws -> ThreeNodeCluster {
        let cluster = ThreeNodeCluster(owners: rows[0].count)
        let base = try #require(cluster.nodes[0].topology)
        let owners = Partition.all.flatMap { rows[Int($0.number) % rows.count] }
        let table = try #require(OwnerTable(uniform: owners))
        let topology = Topology(
            cluster: base.cluster, clusterID: base.clusterID, epoch: base.epoch,
            replicas: rows[0].count, members: base.members, owners: table, settings: base.settings)
        cluster.install(try #require(topology))
        return cluster
    }

    @Test("a non-owner's reads share frames although their keys prefer different owners")
    func nonOwnerSharesFrames() throws {
        let cluster = try Self.cluster(rows: [[1, 2], [2, 1]])
        let (reply, frames) = cluster.call(Self.keys.map { ["GET", $0] })
        #expect(reply == String(repeating: "$-1\r\n", count: 30))
        #expect(frames[.readBatch] == 1 && frames[.versionBatch] == 1)
    }

    @Test("local keys behind remote ones in a pipeline need no coordinator")
    func localBehindRemote() throws {
        let cluster = try Self.cluster(rows: [[0], [1]])
        let node = cluster.nodes[0].node
        let local = Self.keys.filter { node.context.isOwner(of: Partition(of: GrepvineKey($0))) }
        let keys = Self.keys.filter { !local.contains($0) } + local
        try #require(!local.isEmpty && local.count < keys.count)
        func run(_ commands: [[String]]) -> String {
            var input = IOBuffer()
            var output = IOBuffer()
            input.append(commands.flatMap { TestRedisClient.command($0) })
            cluster.client.session.receive(&input, node: node, output: &output)
            _ = cluster.exchange()
            #expect(!node.effects.contains { if case .reply = $0 { true } else { false } })
            return cluster.client.proceed()
        }
        #expect(run(keys.map { ["SET", $0, $0] }) == String(repeating: "+OK\r\n", count: 30))
        let values = keys.map { "$\($0.count)\r\n\($0)\r\n" }.joined()
        #expect(run(keys.map { ["GET", $0] }) == values)
        #expect(cluster.call([["MGET"] + keys]).reply == "*30\r\n" + values)
    }

    @Test("a local SET waits for an earlier command on its key (W2)")
    func localOrder() throws {
        let cluster = try Self.cluster(rows: [[0]])
        let (reply, _) = cluster.call([
            ["INCR", "k"], ["SET", "k", "5"], ["INCR", "k"], ["GET", "k"],
        ])
        #expect(reply == ":1\r\n+OK\r\n:6\r\n$1\r\n6\r\n")
    }

    @Test("a finished read leaves no hedge to wake the node for (R3)")
    func noHedgeAfterReply() {
        let node = cluster.nodes[0].node
        _ = cluster.client.call("GET", "k")
        let pending = node.reads.nextWake(node.context)
        _ = cluster.exchange()
        let finished = node.reads.nextWake(node.context)
        #expect(pending < node.now.instant + node.context.timeouts.retry)
        #expect(finished == .distantFuture)
    }

    @Test("a version mismatch between owners is repaired before the reply (R2)", arguments: [1, 2])
    func nonOwnerVersionMismatch(ahead: Int) {
        let cluster = ThreeNodeCluster(owners: 2)
        _ = cluster.call([["SET", "k", "old"], ["SET", "l", "same"]])
        let key = GrepvineKey("k")
        cluster.nodes[ahead].change { node in
            key.bytes.withUnsafeBytes { bytes in
                let hash = node.replica.store.hash(of: bytes, partition: Partition(of: key))
                let value = Array("newer".utf8)
                value.withUnsafeBytes {
                    _ = node.replica.mergeAsSoleOwner(
                        bytes, hash, value: $0, .bytes, expiry: nil, node.context)
                }
            }
        }
        let (reply, frames) = cluster.call([["GET", "k"], ["GET", "l"]])
        #expect(reply == "$5\r\nnewer\r\n$4\r\nsame\r\n")
        #expect(frames[.versionBatch] == 1 && frames[.writeBatch] == 1)
        #expect(
            cluster.value(of: "k", at: 3 - ahead) == "newer", "read repair updates the stale owner")
    }

    /// Evicts a key from one replica, up to a time that is some milliseconds ahead.
    private func evict(_ key: GrepvineKey, from test: TestNode, ahead: Int) {
        let limit = GrepvineVersion.upperBound(
            HybridTimestamp(test.now.wall + .milliseconds(ahead)))
        test.change { node in
            let hash = node.replica.store.hash(of: key)
            key.bytes.withUnsafeBytes { node.replica.evict($0, hash, upTo: limit) }
        }
    }

    @Test(
        "a miss takes one round trip, even if the eviction floors differ (E1)", arguments: [2, 3])
    func evictedKey(owners: Int) {
        let cluster = ThreeNodeCluster(owners: owners) { $0.limits.eviction = .s3fifo }
        _ = cluster.call([["SET", "k", "v"], ["SET", "l", "v"]])
        for index in 3 - owners..<3 { evict("k", from: cluster.nodes[index], ahead: 1 + index) }
        let (reply, frames) = cluster.call([["GET", "k"], ["GET", "l"]])
        #expect(reply == "$-1\r\n$1\r\nv\r\n")
        #expect(frames[.readBatchReply] == 4 - owners)
    }

    @Test("a coordinator decides between a record and an eviction", arguments: [[0], [1, 2]])
    func partlyEvictedKey(evicting: [Int]) {
        let cluster = ThreeNodeCluster { $0.limits.eviction = .s3fifo }
        _ = cluster.call([["SET", "k", "v"]])
        for index in evicting { evict("k", from: cluster.nodes[index], ahead: 1) }
        let (reply, frames) = cluster.call([["GET", "k"]])
        #expect(reply == "$-1\r\n" && frames[.readBatchReply] == 1)
    }

    @Test("a non-owner reads large values among small ones")
    func nonOwnerLargeValues() {
        let cluster = ThreeNodeCluster(owners: 2)
        let long = String(repeating: "x", count: 100_000)
        _ = cluster.call([["SET", "long", long], ["SET", "short", "v"]])
        for _ in 0..<2 {
            let (reply, _) = cluster.call([["GET", "long"], ["GET", "short"]])
            #expect(reply == "$100000\r\n\(long)\r\n$1\r\nv\r\n")
        }
        #expect(cluster.nodes[0].node.pendingWork == .zero)
    }

    @Test("a slow write does not keep the memory of later ones")
    func slowWrite() throws {
        let cluster = ThreeNodeCluster { $0.limits.maxPendingOperations = 64 }
        let test = cluster.nodes[0]
        let slow = TestRedisClient(test, id: 10)
        _ = slow.call("SET", "slow", "v")
        let held = test.takeItems().writes
        for _ in 0..<20 { _ = cluster.call(Self.keys.prefix(4).map { ["SET", $0, "v"] }) }
        let size = try #require(held.first).record.encoded().count
        #expect(test.node.writes.count == 1 && test.node.writes.bytes == size)
        for write in held { test.answer(write: write.id, with: .accepted, from: write.peer) }
        #expect(slow.proceed() == "+OK\r\n" && test.node.pendingWork == .zero)
    }

    @Test(
        "every database and level shares frames",
        arguments: ["SELECT 1", "CONSISTENCY ALL", "CONSISTENCY ONE"])
    func sharedFrames(setup: String) {
        _ = cluster.call([setup.split(separator: " ").map(String.init)])
        _ = cluster.client.send(Self.keys.flatMap { TestRedisClient.command(["SET", $0, $0]) })
        #expect(cluster.exchange() == [.writeBatch: 2, .writeBatchReply: 2])
        #expect(!cluster.nodes[0].effects.contains { if case .reply = $0 { true } else { false } })
        _ = cluster.client.proceed()
        let values = Self.keys.map { "$\($0.count)\r\n\($0)\r\n" }.joined()
        #expect(cluster.call(Self.keys.map { ["GET", $0] }).reply == values)
        #expect(cluster.value(of: setup == "SELECT 1" ? "@db1/key7" : "key7", at: 2) == "key7")
    }

    @Test("identical queued reads share one reply")
    func equalReads() {
        _ = cluster.call([["SET", "k", "v"]])
        let (reply, frames) = cluster.call(Array(repeating: ["GET", "k"], count: 50))
        #expect(reply == String(repeating: "$1\r\nv\r\n", count: 50))
        #expect(frames[.versionBatch] == 2)
    }

    @Test("commands on one key keep their order (W2)")
    func order() {
        let (reply, frames) = cluster.call([
            ["SET", "k", "1"], ["GET", "k"], ["SET", "k", "2"], ["SET", "k", "3"], ["GET", "k"],
            ["GET", "other"],
        ])
        #expect(reply == "+OK\r\n$1\r\n1\r\n+OK\r\n+OK\r\n$1\r\n3\r\n$-1\r\n")
        #expect(frames[.writeBatch] == 2, "the writes after the first form one atomic command")
    }

    @Test("an unresponsive owner does not delay replies and gets the writes later (W1, H1)")
    func unresponsiveOwner() {
        cluster.isolated = [2]
        let (reply, _) = cluster.call(Self.keys.map { ["SET", $0, "new"] })
        #expect(reply == String(repeating: "+OK\r\n", count: 30))
        #expect(cluster.value(of: "key7", at: 2) == nil)
        #expect(cluster.nodes[0].node.pendingWork.writes == 30)
        cluster.isolated = []
        cluster.advance(.milliseconds(600))
        let frames = cluster.exchange()
        #expect(frames[.writeBatch] == 1, "the writes are resent in one frame")
        #expect(Self.keys.allSatisfy { cluster.value(of: $0, at: 2) == "new" })
        #expect(cluster.nodes[0].node.pendingWork.writes == 0)
    }

    @Test("writes in flight become hints when the connection breaks (H1)")
    func brokenLink() {
        cluster.isolated = [2]
        _ = cluster.call(Self.keys.map { ["SET", $0, "new"] })
        cluster.nodes[0].node.handle(.linkDown(NodeID(high: 3, low: 1)), at: cluster.nodes[0].now)
        #expect(cluster.nodes[0].node.pendingWork.hints == 30)
        #expect(cluster.nodes[0].node.pendingWork.writes == 0)
    }

    @Test("a write is not acknowledged without a quorum (W1)")
    func noQuorum() {
        cluster.isolated = [1, 2]
        #expect(cluster.call([["SET", "k", "v"], ["GET", "k"]]).reply == "")
        #expect(cluster.value(of: "k", at: 0) == nil, "the coordinator applies the write last (W2)")
        cluster.advance(.seconds(6))
        let reply = cluster.client.proceed()
        #expect(
            reply.hasPrefix("-INDETERMINATE QUORUM needs 2 of 3 replicas, 0 replied"), "\(reply)")
    }

    @Test("a read returns a newer value that the coordinator missed (R2)")
    func behind() {
        _ = cluster.call([["SET", "k", "old"]])
        cluster.isolated = [0]
        let other = TestRedisClient(cluster.nodes[1])
        #expect(other.call("SET", "k", "newer") == "")
        _ = cluster.exchange()
        #expect(other.proceed() == "+OK\r\n")
        cluster.isolated = []
        #expect(cluster.value(of: "k", at: 0) == "old")
        #expect(cluster.call([["GET", "k"]]).reply == "$5\r\nnewer\r\n")
    }

    @Test("a superseded write is retried with a higher version (W2)")
    func supersededWrite() {
        // A clock up to 500 ms ahead is tolerated.
        let other = cluster.nodes[1]
        other.setWall(other.now.wall + .milliseconds(400))
        let client = TestRedisClient(other)
        cluster.isolated = [0]
        _ = client.call("SET", "k", "from the future")
        _ = cluster.exchange()
        #expect(client.proceed() == "+OK\r\n")
        cluster.isolated = []
        let (reply, _) = cluster.call([["SET", "k", "present"], ["SET", "l", "v"]])
        #expect(reply == "+OK\r\n+OK\r\n")
        for index in 0..<3 { #expect(cluster.value(of: "k", at: index) == "present") }
    }

    @Test("version reads go to the next owner, also with eviction (R1)", arguments: [false, true])
    func versionReadTarget(evicts: Bool) {
        let cluster = ThreeNodeCluster { if evicts { $0.limits.eviction = .s3fifo } }
        let targets = cluster.nodes.flatMap { test in
            _ = TestRedisClient(test).send(
                Self.keys.flatMap { TestRedisClient.command(["GET", $0]) })
            return test.node.peers.all.filter { !$0.outbox.isEmpty }.map(\.id.high)
        }
        #expect(targets == [2, 3, 1])
    }

    @Test(
        "SET with a TTL needs no coordinator and sets the expiry",
        arguments: ["SET k v EX 90", "set k v px 90000", "SETEX k 90 v"])
    func ttl(command: String) {
        _ = cluster.client.send(
            TestRedisClient.command(command.split(separator: " ").map(String.init)))
        _ = cluster.exchange()
        let connectionReplies = cluster.nodes[0].node.context.replies.connections.replies.count
        #expect(connectionReplies == 1 && cluster.client.proceed() == "+OK\r\n")
        #expect(cluster.call([["PTTL", "k"], ["GET", "k"]]).reply == ":90000\r\n$1\r\nv\r\n")
    }

    @Test(
        "an invalid TTL is rejected and nothing is written",
        arguments: ["0", "-1", "", "1.5", "9223372036854775807"])
    func invalidTTL(seconds: String) {
        for command in [["SET", "k", "v", "EX", seconds], ["SETEX", "k", seconds, "v"]] {
            #expect(cluster.call([command]).reply.hasPrefix("-ERR"))
        }
        #expect(cluster.value(of: "k", at: 1) == nil)
    }
}
