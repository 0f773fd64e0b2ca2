import GrepvineTesting
import GrepvineTransport
import TestSupport
import Testing

@testable import Grepvine
@testable import GrepvineServer

@Suite("In-process client", .long, .timeLimit(.minutes(5)))
struct InProcessClientTests {
    /// The bytes that a node has received from its in-process clients.
    private func pipedBytes(_ server: GrepvineServer) async throws -> Int {
        try await server.perform { server, result in
            let counts = server.inProcessSessions.values.map(\.connection.bytesReceived)
            result.resume(returning: Int(counts.reduce(0, +)))
        }
    }

    /// Returns whether one of many reads is served without a request. A single one may find the
    /// event loop at work.
    private func isReadDirectly(
        _ key: GrepvineKey, _ level: GrepvineConsistency = .one, atLeast: GrepvineVersion? = nil,
        by client: GrepvineClient,
        _ server: GrepvineServer, attempts: Int = 2000
    ) async throws -> Bool {
        let id: UInt64? = try await server.perform {
            $1.resume(returning: $0.inProcessSessions.keys.max())
        }
        let node = try #require(client.configuration.inProcessNode)
        for _ in 0..<attempts {
            if node.read(key, level, atLeast: atLeast, on: try #require(id)) != nil { return true }
            try await Task.sleep(for: .milliseconds(1))
        }
        return false
    }

    @Test("values larger than the pipe, atomic commands and greps go through it")
    func requests() async throws {
        try await withTestCluster(nodes: 1) { cluster in
            let server = cluster.servers[0]
            let client = try server.makeClient { $0.timeout = .seconds(60) }
            let large = (0..<251).flatMap { [UInt8](repeating: UInt8($0), count: 10_000) }
            try await withThrowingTaskGroup { group in
                for number in 0..<3 {
                    group.addTask { try await client.bytes.set("big\(number)", large) }
                }
                try await group.waitForAll()
            }
            let reply = try await client.send(
                .entry(of: "big1", .all), of: .init(nil), timeout: nil)
            #expect(reply?.value == large)
            #expect(try await client.strings.increment("count") == 1)
            try await client.strings.set("text", "a needle")
            var hits: [GrepvineKey] = []
            for try await case .hit(let hit) in client.strings.grep(GrepQuery("needle")) {
                hits.append(hit.key)
            }
            #expect(hits == ["text"])
            #expect(try await pipedBytes(server) > 3 * large.count)
        }
    }

    @Test("only reads that the local replica can answer are served directly")
    func directReads() async throws {
        try await withTestCluster { cluster in
            let server = cluster.servers[0]
            let client = try server.makeClient()
            let receipt = try await client.keyspace(of: [Int].self).with(consistency: .all).set(
                "k", [1], expiration: .after(.seconds(600)))
            let remote = try await cluster.client.bytes.with(consistency: .one).entry("k")
            let local = client.bytes.with(consistency: .one)
            let before = try await pipedBytes(server)
            for _ in 0..<500 { #expect(try await local.entry("k") == remote) }
            #expect(try await local.get("absent") == nil)
            #expect(try await server.metrics().hits >= 1)
            #expect(try await pipedBytes(server) - before < 500 * FrameHeader.size)
            #expect(try await isReadDirectly("k", atLeast: receipt.version, by: client, server))
            #expect(try await !isReadDirectly("k", .quorum, by: client, server, attempts: 20))
            let newer = try await client.strings.set("other", "v").version
            #expect(
                try await !isReadDirectly("k", atLeast: newer, by: client, server, attempts: 20))
        }
    }

    @Test("concurrent readers never see a torn or an older value while the node writes")
    func concurrentReads() async throws {
        try await withTestCluster(nodes: 1, persistent: true) { cluster in
            let client = try cluster.servers[0].makeClient { $0.timeout = .seconds(60) }
            try await client.bytes.set("k", [0])
            try await withThrowingTaskGroup { group in
                for _ in 0..<3 {
                    group.addTask {
                        var last: UInt8 = 0
                        while last < 200 {
                            let value = try #require(try await client.bytes.get("k"))
                            try #require(value[0] >= last && Set(value).count == 1)
                            last = value[0]
                            await Task.yield()
                        }
                    }
                }
                for step in UInt8(1)...200 {
                    try await cluster.client.bytes.set("k", [UInt8](repeating: step, count: 100))
                }
                try await group.waitForAll()
            }
        }
    }

    @Test("the client continues with the other nodes after its own has stopped")
    func outlivesNode() async throws {
        try await withTestCluster { cluster in
            let client = try cluster.servers[0].makeClient()
            try await client.strings.with(consistency: .all).set("k", "old")
            try await cluster.kill(0)
            try await cluster.client.strings.set("k", "new")
            #expect(try await client.strings.with(consistency: .one).get("k") == "new")
        }
    }

    @Test("on a secured cluster the client has the rights of its credentials, else the node's")
    func identity() async throws {
        let directory = CertificateDirectory("/tmp/grepvine-embed-\(UInt64.random(in: 0...(.max)))")
        _ = try directory.create()
        defer { directory.remove() }
        let path = directory.path
        try await withTestCluster(nodes: 2) {
            $0.tlsDirectory = path
        } body: { cluster in
            let server = cluster.servers[0]
            #expect(server.configuration.node.gossipEncryption == .require)
            let own = try server.makeClient()
            for key in ["app:1", "secret"] {
                try await own.strings.with(consistency: .all).set(key, "v")
            }
            _ = try await own.health(of: cluster.addresses[1])
            let token = try await own.access(
                .createToken(rules: ["+@all", "~app:*"], lifetime: nil, comment: "")
            ).token
            let limited = try server.makeClient { $0.credentials = .token(token) }
            #expect(try await limited.strings.with(consistency: .one).get("app:1") == "v")
            #expect(try await isReadDirectly("app:1", by: limited, server))
            #expect(try await !isReadDirectly("secret", by: limited, server, attempts: 20))
            let denied = await thrown {
                try await limited.strings.with(consistency: .one).get("secret")
            }
            #expect(denied?.code == .permissionDenied)

            let id = try #require(Credentials(secret: Array(token.utf8)).tokenID)
            _ = try await own.access(.revokeToken(id: id))
            let revoked = await thrown {
                try await limited.strings.with(consistency: .one).get("app:1")
            }
            #expect(revoked?.code == .unauthenticated)
            let nobody = try server.makeClient { $0.tls = .init(caFile: path + "/ca.pem") }
            #expect(
                await thrown { try await nobody.strings.get("app:1") }?.code == .unauthenticated)
        }
    }
}
