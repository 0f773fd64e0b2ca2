import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("A change of expiry beside a writer")
struct ExpiryChangeTests {
    /// A key's first value, a concurrent write, and a read that shows the write.
    struct Case: Sendable, CustomTestStringConvertible {
        let create: [String]
        let write: [String]
        let read: [String]
        var testDescription: String { write[0] }
    }

    private static let fields = (0..<200).flatMap {
        ["f\($0)", String(repeating: "x", count: 999)]
    }
    private static let cases = [
        Case(create: ["SET", "k", "6"], write: ["INCR", "k"], read: ["GET", "k"]),
        Case(
            create: ["RPUSH", "k", "6"], write: ["LPUSH", "k", "7"], read: ["LINDEX", "k", "0"]),
        Case(
            create: ["HSET", "k"] + fields, write: ["HSET", "k", "f7", "7"],
            read: ["HGET", "k", "f7"]),
    ]

    private static func call(
        _ command: [String], on client: TestRedisClient, in cluster: ThreeNodeCluster
    ) -> String {
        var reply = client.send(TestRedisClient.command(command))
        for _ in 0..<1000 where reply.isEmpty {
            _ = cluster.exchange()
            reply += client.proceed()
            cluster.advance(.milliseconds(1))
        }
        return reply
    }

    @Test("a value that FLUSHALL deletes after it was read stays deleted")
    func concurrentFlush() {
        let cluster = ThreeNodeCluster { _ in }
        let coordinator = cluster.nodes[0]
        let writer = TestRedisClient(cluster.nodes[2])
        #expect(Self.call(["SET", "k", "6"], on: writer, in: cluster) == "+OK\r\n")
        cluster.delayed = (from: 1, to: 0)
        let request = Request.expire("k", .after(.seconds(100)), .all)
        coordinator.node.handle(
            .request(request, RequestID(session: 1, number: 1), deadline: nil), at: coordinator.now)
        coordinator.node.endBatch()
        _ = cluster.exchange()
        #expect(Self.call(["FLUSHALL"], on: writer, in: cluster) == "+OK\r\n")
        cluster.delayed = nil
        for _ in 0..<1000 {
            _ = cluster.exchange()
            cluster.advance(.milliseconds(1))
        }
        #expect(Self.call(["GET", "k"], on: writer, in: cluster) == "$-1\r\n")
    }

    @Test("a stale value below the purge horizon does not replace a newer one")
    func staleBelowHorizon() {
        let cluster = ThreeNodeCluster { _ in }
        let coordinator = cluster.nodes[0]
        let writer = TestRedisClient(cluster.nodes[1])
        #expect(Self.call(["SET", "k", "6"], on: writer, in: cluster) == "+OK\r\n")
        cluster.isolated = [0]
        #expect(Self.call(["SET", "k", "7"], on: writer, in: cluster) == "+OK\r\n")
        let partition = Partition(of: "k" as GrepvineKey)
        var horizons = coordinator.node.replica.horizons
        horizons.reset(partition, above: cluster.nodes[1].node.context.clock.latest)
        coordinator.node.replica.restoreHorizon(horizons.entry(of: partition))
        cluster.isolated = []
        let request = Request.expire("k", .after(.seconds(100)), .one)
        coordinator.node.handle(
            .request(request, RequestID(session: 1, number: 1), deadline: nil), at: coordinator.now)
        coordinator.node.endBatch()
        for _ in 0..<1000 {
            _ = cluster.exchange()
            cluster.advance(.milliseconds(1))
        }
        #expect(Self.call(["GET", "k"], on: writer, in: cluster) == "$1\r\n7\r\n")
        #expect(Self.call(["PERSIST", "k"], on: writer, in: cluster) == ":1\r\n")
    }

    @Test("a change at ALL succeeds only if every owner has it", arguments: [true, false])
    func atomicAtAll(thirdOwnerReturns: Bool) throws {
        let cluster = ThreeNodeCluster { _ in }
        let coordinator = cluster.nodes[1]
        #expect(Self.call(["SET", "k", "6"], on: cluster.client, in: cluster) == "+OK\r\n")
        let id = RequestID(session: 1, number: 1)
        let request = Request.expire("k", .after(.seconds(100)), .all)
        cluster.isolated = [0]
        coordinator.node.handle(.request(request, id, deadline: nil), at: coordinator.now)
        coordinator.node.endBatch()
        var response: Response?
        for step in 0..<120 where response == nil {
            if step == 15, thirdOwnerReturns { cluster.isolated = [] }
            cluster.run(for: .milliseconds(50))
            for case .reply(let reply, id) in coordinator.effects { response = reply }
        }
        let changed = cluster.nodes.count { $0.node.store.find("k" as GrepvineKey)?.expiry != nil }
        switch try #require(response) {
        case .written(let receipt): #expect(thirdOwnerReturns && receipt.acks == 3 && changed == 3)
        case .failure(let failure):
            #expect(!thirdOwnerReturns && !failure.isDefinite && changed == 2)
        default: Issue.record("unexpected response")
        }
    }

    @Test("the write and the expiry both take effect", .long, arguments: cases, [false, true])
    func concurrentWrite(_ example: Case, evicts: Bool) {
        let cluster = ThreeNodeCluster { if evicts { $0.limits.eviction = .s3fifo } }
        let coordinator = cluster.nodes[0]
        let writer = TestRedisClient(cluster.nodes[1])
        #expect(!Self.call(example.create, on: writer, in: cluster).hasPrefix("-"))
        // The change reaches the proposer after the write.
        cluster.recordConflict(on: "k")
        cluster.delayed = (from: 0, to: 1)
        let request = Request.expire("k", .after(.seconds(100)), .quorum)
        coordinator.node.handle(
            .request(request, RequestID(session: 1, number: 1), deadline: nil), at: coordinator.now)
        coordinator.node.endBatch()
        _ = cluster.exchange()
        #expect(Self.call(example.write, on: writer, in: cluster).hasPrefix(":"))
        cluster.delayed = nil
        for _ in 0..<1000 {
            _ = cluster.exchange()
            cluster.advance(.milliseconds(1))
        }
        let receipts = coordinator.effects.compactMap { effect -> GrepvineWriteReceipt? in
            if case .reply(.written(let receipt), _) = effect { receipt } else { nil }
        }
        #expect(receipts.map(\.existed) == [true])
        #expect(Self.call(example.read, on: writer, in: cluster) == "$1\r\n7\r\n")
        #expect(Self.call(["PERSIST", "k"], on: writer, in: cluster) == ":1\r\n")
    }
}
