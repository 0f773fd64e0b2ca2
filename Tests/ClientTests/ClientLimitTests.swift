import GrepvineClient
import GrepvineTransport
import TestSupport
import Testing

@Suite("Client limits", .timeLimit(.minutes(5)))
struct ClientLimitTests {
    @Test("a call beyond maxInFlight fails as overloaded and the other calls complete")
    func inFlight() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        cluster.holdData()
        var configuration = GrepvineClientConfiguration.untimed(seeds: cluster.seeds)
        configuration.maxInFlight = 2
        try await withClient(configuration) { client in
            async let first = client.get("a")
            async let second = client.get("b")
            let held = await cluster.nodes[0].data(2)
            let failure = await thrown { try await client.set("c", "v") }
            #expect(failure?.code == .overloaded)
            #expect(failure?.isDefinite == true)
            #expect(failure?.message.contains("the limit is 2") == true)
            for exchange in held { cluster.nodes[0].reply(exchange, .entry(nil)) }
            let entries = try await [first, second]
            #expect(entries == [nil, nil])
        }
        #expect(cluster.nodes[0].data.count == 2)
    }

    @Test("calls that wait for the topology count towards maxInFlight")
    func parked() async throws {
        let node = try FakeNode(1)
        defer { node.stop() }
        var configuration = GrepvineClientConfiguration.untimed(seeds: [node.address])
        configuration.maxInFlight = 1
        try await withClient(configuration) { client in
            let waiting = Task { await throwsCancellation { try await client.get("a") } }
            await node.requests.count(1)
            let failure = await thrown { try await client.get("b") }
            #expect(failure?.code == .overloaded)
            waiting.cancel()
            #expect(await waiting.value)
        }
    }

    @Test("a request larger than maxFrame is rejected before it is sent")
    func tooLarge() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        var configuration = GrepvineClientConfiguration.untimed(seeds: cluster.seeds)
        configuration.maxFrame = 64 << 10
        try await withClient(configuration) { client in
            let value = [UInt8](repeating: 1, count: 64 << 10)
            let failure = await thrown { try await client.set("k", value) }
            #expect(failure?.code == .tooLarge)
            #expect(failure?.isDefinite == true)
            try await client.set("k", Array(value.prefix(60 << 10)))
        }
        #expect(cluster.nodes[0].data.count == 1)
    }

    @Test("a key must have 1 to 65,535 bytes", arguments: [0, 65_536])
    func keyLength(_ count: Int) async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        try await withClient(.untimed(seeds: cluster.seeds)) { client in
            let key = GrepvineKey([UInt8](repeating: 1, count: count))
            let failure = await thrown { try await client.delete(key) }
            #expect(failure?.isDefinite == true)
        }
        #expect(cluster.nodes[0].requests.all.isEmpty)
    }

    @Test("the client disconnects from a node that stays silent, and reconnects later", .long)
    func unresponsiveNode() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        try await withClient(GrepvineClientConfiguration(seeds: cluster.seeds)) { client in
            _ = try await client.get("k")
            cluster.nodes[0].hang()
            cluster.nodes[0].onHello(.welcome())
            await cluster.nodes[0].closed.count(1)
            cluster.nodes[0].onRequest { _ in .reply(.entry(nil)) }
            let entry = try await client.get("k")
            #expect(entry == nil)
        }
    }
}
