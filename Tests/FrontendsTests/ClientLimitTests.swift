import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineHTTP
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Limits on what one client can make a node hold or send (W6)")
struct ClientLimitTests {
    @Test("a pending RPC request counts with its whole frame, even under a repeated ID")
    func pendingRequests() {
        var sizes = PendingRequestSizes()
        for bytes in [10, 60_000, 60_000] { sizes.add(7, frameBytes: bytes, replyBytes: 0) }
        sizes.remove(7)
        #expect(sizes.frameBytes >= 120_000)
        sizes.remove(7)
        sizes.remove(7)
        #expect(sizes.frameBytes == 0)
    }

    @Test("small buffers are charged once they have used up their part of the budget")
    func smallBuffers() {
        var budget = MemoryBudget(limit: 8 << 20)
        var connections = (1...100).map { ConnectionBudget(session: $0) }
        for index in connections.indices {
            var input = IOBuffer()
            var output = IOBuffer()
            input.append([UInt8](repeating: 1, count: 30_000))
            connections[index].update(SessionMemory(), input: &input, output: &output, &budget)
        }
        #expect(budget.hasManyBuffers && budget.smallBufferBytes < 2 << 20)
        #expect(budget.smallBufferBytes + budget.bytes == 100 * (32 << 10))
        for index in connections.indices { connections[index].close(&budget) }
        #expect(budget.smallBufferBytes == 0)
    }

    @Test("what a connection holds besides its buffers uses up the same part")
    func smallRequests() {
        var budget = MemoryBudget(limit: 8 << 20)
        for session in 1...100 as ClosedRange<UInt64> {
            var connection = ConnectionBudget(session: session)
            var input = IOBuffer()
            var output = IOBuffer()
            let memory = SessionMemory(requests: 40_000)
            connection.update(memory, input: &input, output: &output, &budget)
        }
        #expect(budget.hasManyBuffers && budget.smallBufferBytes + budget.bytes == 100 * 40_000)
    }

    @Test("only a large request waits while connections hold the whole budget")
    func smallRequestsNeverWait() {
        let context = TestNode { $0.limits.maxClientMemory = 8 << 20 }.node.context
        context.budget.smallBufferBytes = 8 << 20
        context.budget.hold(8 << 20, for: MemoryHolder(.requests, session: 99))
        let mayRead = [0, 100, 20_000].map { size in
            var connection = ConnectionBudget(session: 100 + UInt64(size))
            var input = IOBuffer()
            input.append([UInt8](repeating: 1, count: size))
            return connection.reserveInput(SessionMemory(requests: 512), input, context)
        }
        #expect(mayRead == [true, true, false])
    }

    @Test(
        "a connection is charged for the names that its commands keep in use",
        arguments: [
            ["BLPOP"] + names + ["0"],
            ["WATCH"] + names,
            ["SUBSCRIBE"] + names,
            ["CLIENT", "TRACKING", "ON", "BCAST"] + names.flatMap { ["PREFIX", $0] },
        ])
    func lastingState(command: [String]) {
        let client = TestRedisClient(TestNode())
        _ = client.complete(["HELLO", "3"])
        _ = client.send(TestRedisClient.command(command))
        #expect(client.session.memory.requests > 20_000)
    }

    private static let names = (10..<30).map { "\($0)" + String(repeating: "n", count: 1000) }

    @Test("the regular expressions of a JSON path count towards the size of its query")
    func regexesOfPath() throws {
        var query = GrepQuery("")
        let tests = [String](repeating: #"search(@, "\\p{L}")"#, count: 20)
        query.filter.jsonPath = "$[?\(tests.joined(separator: " || "))]"
        #expect(try LineMatcher(query).compiledBytes > 20 * 8000)
    }

    @Test("in a container, the store yields to many connections until they close")
    func connectionState() {
        let test = TestNode {
            $0.limits.maxMemory = 256 << 20
            $0.limits.maxTotalMemory = 448 << 20
        }
        let yielded = [1000, 5000, 9000, 0].map { count in
            test.node.context.metrics.openConnections = count
            for _ in 0..<200 { test.node.shareMemory(peerBuffers: 0, encryptedConnections: count) }
            return test.node.replica.store.statistics.allocatedBytes >> 20
        }
        #expect(yielded.map { $0 - yielded[0] } == [0, 60, 128, 0])
        test.node.context.budget.smallBufferBytes = 100 << 20
        for _ in 0..<200 { test.node.shareMemory(peerBuffers: 0) }
        #expect(test.node.replica.store.statistics.allocatedBytes >> 20 == yielded[0] + 4)
    }

    @Test("a user's compiled queries are limited, and leave room for another user's")
    func compiledQueries() {
        var budget = MemoryBudget(limit: 8 << 20)
        var queries = CompiledQueries()
        let ann = QueryCharge(user: "ann", bytes: 600 << 10)
        let admitted = ["a", "b", "c", "a"].map { queries.admit(GrepQuery($0), ann, &budget) }
        #expect(admitted == [true, true, false, true] && budget.bytes == 1200 << 10)
        let bob = QueryCharge(user: "bob", bytes: 600 << 10)
        let isAdmitted = queries.admit(GrepQuery("c"), bob, &budget)
        #expect(isAdmitted)
        queries.release(GrepQuery("c"), bob, &budget)
        for pattern in ["a", "a", "b"] { queries.release(GrepQuery(pattern), ann, &budget) }
        #expect(budget.bytes == 0)
    }

    @Test("a replica refuses a followed list of words that it has no memory for")
    func followedList() throws {
        let test = TestNode { $0.limits.maxClientMemory = 1 << 20 }
        let words = (0..<1000).map { "word\($0)" }.joined(separator: "%7C")
        let statuses = (0..<2).map { number in
            let http = TestHTTPClient(test)
            http.session = HTTPSession(id: 20 + UInt64(number))
            let target = "/v1/grep?follow=true&existing=false&pattern=\(words)%7Cx\(number)"
            var response = http.send("GET \(target) HTTP/1.1\r\nHost: a\r\n\r\n")
            for _ in 0..<30 where response.isEmpty {
                test.advance(.milliseconds(100))
                response = http.send("")
            }
            return response.prefix(12)
        }
        #expect(statuses == ["HTTP/1.1 200", "HTTP/1.1 503"])
    }

    @Test(
        "a command fails if it would make a root that fits into no frame", .long,
        arguments: [false, true])
    func largeRoot(isInBlock: Bool) {
        let client = TestRedisClient(TestNode())
        // The root holds a bound between each two chunks, which is as long as their common prefix.
        let prefix = String(repeating: "m", count: 2 << 20)
        var replies: [String] = []
        while replies.count < 14, replies.last?.hasPrefix("-") != true {
            let command = ["ZADD", "z", "0", prefix + "\(replies.count + 10)"]
            guard isInBlock else {
                replies.append(client.complete(command))
                continue
            }
            for queued in [["MULTI"], ["SET", "other", "v"], command] {
                _ = client.complete(queued)
            }
            replies.append(client.complete(["EXEC"]))
        }
        #expect(replies.last?.contains("a part of the collection would have") == true)
        #expect(client.complete(["ZCARD", "z"]) == ":\(replies.count - 1)\r\n")
    }

    @Test("a message above max-value-size is refused on the RPC port")
    func largeMessage() throws {
        let client = TestRPCClient(TestNode { $0.limits.maxValueSize = 1000 })
        try client.logIn()
        let command: ArgumentVector = [
            Array("publish".utf8), [99], [UInt8](repeating: 1, count: 1001),
        ]
        #expect(try client.failure(of: .commands([command], isTransaction: false)) == .tooLarge)
    }

    @Test("a node does not send a message that exceeds a frame, and keeps the link")
    func lastGuard() {
        let cluster = ThreeNodeCluster()
        let context = cluster.nodes[0].node.context
        let body = [UInt8](repeating: 0, count: FrameHeader.maxBodySize + 1)
        #expect(!context.send(.topology, 1, body, to: cluster.nodes[1].node.id))
        #expect(cluster.call([["SET", "k", "v"]]).reply == "+OK\r\n")
    }

    @Test(
        "an unprotected node on loopback answers only to its own names",
        arguments: [
            ("localhost:8379", 200), ("127.0.0.1:8379", 200), ("[::1]:8379", 200),
            ("Cache.Example", 200), ("other.example:8379", 403), ("127.0.0.1.other.example", 403),
        ])
    func hostHeader(host: String, status: Int) {
        let http = TestHTTPClient(TestNode())
        http.session.hostCheck = HostCheck(names: ["cache.example"])
        #expect(
            http.send("GET /readyz HTTP/1.1\r\nHost: \(host)\r\n\r\n").hasPrefix(
                "HTTP/1.1 \(status)"))
    }

    @Test("the secret of the digests follows from the founder's, and no client gets it")
    func digestSecret() throws {
        let nodes = [1, 2].map { number in
            TestNode { $0.secret = SipHash.Key(low: number, high: 0) }
        }
        let secrets = nodes.map { $0.topology?.settings.digestSecret }
        #expect(secrets[0] != secrets[1] && !secrets.contains(.zero))
        let client = TestRPCClient(nodes[0])
        try client.logIn()
        guard case .topology(let topology) = try client.call(.topology) else {
            Issue.record("the reply is no topology")
            return
        }
        #expect(topology.settings.digestSecret == .zero)
    }
}
