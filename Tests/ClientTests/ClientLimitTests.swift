import Grepvine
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
        try await withGrepvineClient(configuration) { client in
            async let first = client.strings.get("a")
            async let second = client.strings.get("b")
            let held = await cluster.nodes[0].data(2)
            let failure = await thrown { try await client.strings.set("c", "v") }
            #expect(failure?.code == .overloaded)
            #expect(failure?.isDefinite == true)
            #expect(failure?.message.contains("the limit is 2") == true)
            for exchange in held { cluster.nodes[0].reply(exchange, .entry(nil)) }
            let values = try await [first, second]
            #expect(values == [nil, nil])
        }
        #expect(cluster.nodes[0].data.count == 2)
    }

    @Test("calls that wait for the topology count towards maxInFlight")
    func parked() async throws {
        let node = try FakeNode(1)
        defer { node.stop() }
        var configuration = GrepvineClientConfiguration.untimed(seeds: [node.address])
        configuration.maxInFlight = 1
        try await withGrepvineClient(configuration) { client in
            let waiting = Task { await throwsCancellation { try await client.strings.get("a") } }
            await node.requests.count(1)
            let failure = await thrown { try await client.strings.get("b") }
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
        try await withGrepvineClient(configuration) { client in
            let value = [UInt8](repeating: 1, count: 64 << 10)
            let failure = await thrown { try await client.bytes.set("k", value) }
            #expect(failure?.code == .tooLarge)
            #expect(failure?.isDefinite == true)
            try await client.bytes.set("k", Array(value.prefix(60 << 10)))
        }
        #expect(cluster.nodes[0].data.count == 1)
    }

    @Test("a key must have 1 to 65,535 bytes", arguments: [0, 65_536])
    func keyLength(_ count: Int) async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            let key = GrepvineKey([UInt8](repeating: 1, count: count))
            let failure = await thrown { try await client.strings.delete(key) }
            #expect(failure?.isDefinite == true)
        }
        #expect(cluster.nodes[0].requests.all.isEmpty)
    }

    @Test("the client disconnects from a node that stays silent, and reconnects later", .long)
    func unresponsiveNode() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        try await withGrepvineClient(GrepvineClientConfiguration(seeds: cluster.seeds)) { client in
            _ = try await client.strings.get("k")
            cluster.nodes[0].hang()
            cluster.nodes[0].onHello(.welcome())
            await cluster.nodes[0].closed.count(1)
            cluster.nodes[0].onRequest { _ in .reply(.entry(nil)) }
            let entry = try await client.strings.get("k")
            #expect(entry == nil)
        }
    }
}
