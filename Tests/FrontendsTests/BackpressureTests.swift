import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// Tests clients of a node that shares all partitions with one peer, whose replies the test
/// controls.
@Suite("Backpressure for large replies and commands")
struct BackpressureTests {
    private static let other = NodeID(high: 2, low: 2)
    private static let keys = (0..<150).map { "big\($0)" }

    /// The key of each read sent to the peer, by request ID.
    private final class ReadLog {
        var keys: [UInt64: GrepvineKey] = [:]
    }

    private let test: TestNode
    private let readLog = ReadLog()
    private let client: TestRedisClient
    private let value = String(repeating: "v", count: 100_000)

    init() {
        test = TestNode {
            $0.replicas = 2
            $0.limits.maxPeerOutputBytes = 2 << 20
            // All values together exceed what MGET reads as a transaction.
            $0.limits.maxClientMemory = 28 << 20
        }
        client = TestRedisClient(test)
        for key in Self.keys { _ = client.call("SET", key, value) }
        let members = [test.node.id, Self.other].map { id in
            Member(
                id: id, name: "n\(id.high)", address: GrepvineAddress(host: "h\(id.high)", port: 1))
        }
        test.node.context.route(
            by: Topology(
                cluster: "grepvine", clusterID: NodeID(high: 9, low: 9), epoch: 2, replicas: 2,
                members: members, ownerTable: (0..<Partition.count).flatMap { _ in [0, 1] }))
        test.node.context.updatePeers()
        test.node.handle(.linkUp(Self.other), at: test.now)
        _ = sentReads()
    }

    /// Returns the IDs of the reads sent to the peer since the last call.
    private func sentReads() -> [UInt64] {
        let reads = test.takeItems().reads
        for read in reads { readLog.keys[read.id] = read.key }
        return reads.map(\.id)
    }

    /// Replies to a read with the version that the local node holds.
    private func confirm(_ number: UInt64) throws {
        let key = try #require(readLog.keys[number])
        let record = key.bytes.withUnsafeBytes { bytes in
            let hash = test.node.store.hash(of: bytes, partition: Partition(of: key))
            return test.node.store.find(bytes, hash)?.record
        }
        let answer = ReplicaReadReply(try #require(record), at: TestNode.start, withValue: false)
        test.answer(read: number, with: answer, from: Self.other)
    }

    /// Fails the reads in flight by interrupting the connection to the peer.
    private func failReads() {
        #expect(!sentReads().isEmpty)
        test.node.handle(.linkDown(Self.other), at: test.now)
        test.node.handle(.linkUp(Self.other), at: test.now)
    }

    /// Confirms reads until none is pending. Returns the client's output and the most reads in
    /// flight at once.
    private func drain(_ first: String) throws -> (reply: String, maxInFlight: Int) {
        var reply = first
        var maxInFlight = 0
        while case let numbers = sentReads(), !numbers.isEmpty {
            maxInFlight = max(maxInFlight, numbers.count)
            for number in numbers { try confirm(number) }
            // The first call flushes the replies; the second starts the next reads.
            reply += client.proceed() + client.proceed()
        }
        return (reply, maxInFlight)
    }

    @Test("a pipeline of large GETs completes with few reads in flight (W6)")
    func pipeline() throws {
        let gets = Self.keys.flatMap { TestRedisClient.command(["GET", $0]) }
        let first = client.send(gets + TestRedisClient.command(["PING"]))
        let (reply, maxInFlight) = try drain(first)
        let expected = String(repeating: "$100000\r\n\(value)\r\n", count: 150) + "+PONG\r\n"
        #expect(reply == expected)
        #expect((2...100).contains(maxInFlight), "\(maxInFlight) values of 100 kB at once")
    }

    @Test("MGET streams its values when they are too large to buffer (W6)")
    func manyKeys() throws {
        let arguments = ["MGET"] + Self.keys
        let (reply, maxInFlight) = try drain(
            client.send(TestRedisClient.command(arguments) + Array("PING\r\n".utf8)))
        let expected = String(repeating: "$100000\r\n\(value)\r\n", count: 150)
        #expect(reply == "*150\r\n\(expected)+PONG\r\n")
        #expect((2...100).contains(maxInFlight), "\(maxInFlight) values of 100 kB at once")
    }

    @Test("a failed read makes MGET an error, or closes the connection mid-reply")
    func failures() throws {
        let arguments = ["MGET"] + Self.keys
        #expect(client.send(TestRedisClient.command(arguments)) == "")
        failReads()
        #expect(client.proceed() == "")
        let error = client.proceed()
        #expect(error.hasPrefix("-") && error.contains("QUORUM needs 2 of 2"), "\(error)")
        #expect(client.call("PING") == "+PONG\r\n")
        #expect(sentReads().isEmpty, "the remaining keys are not read")

        #expect(client.send(TestRedisClient.command(arguments)) == "")
        for number in sentReads() { try confirm(number) }
        #expect(client.proceed().hasPrefix("*150\r\n"))
        #expect(client.proceed() == "" && !client.session.isClosing)
        failReads()
        #expect(client.proceed() == "")
        #expect(client.session.isClosing && client.session.isIdle)
    }

    @Test("a client is throttled, not rejected, while the peer's output buffer is full (W6)")
    func throttled() {
        let large = TestRedisClient.command(["SET", "a", String(repeating: "v", count: 1_100_000)])
        let small = TestRedisClient(test, id: 10)
        #expect(client.send(large) == "")
        let writes = test.takeItems().writes.map(\.id)
        #expect(writes.count == 1)
        #expect(small.call("SET", "b", "v") == "")
        #expect(small.session.isThrottled && test.takeItems().writes.map(\.id).isEmpty)
        test.answer(write: writes[0], with: .accepted, from: Self.other)
        #expect(client.proceed() == "+OK\r\n")
        #expect(small.proceed() == "")
        let others = test.takeItems().writes.map(\.id)
        #expect(!small.session.isThrottled && others.count == 1)
        test.answer(write: others[0], with: .accepted, from: Self.other)
        #expect(small.proceed() == "+OK\r\n")
    }
}
