import Grepvine
import GrepvineTransport
import TestSupport
import Testing

@Suite("Client limits", .timeLimit(.minutes(5)))
struct ClientLimitTests {
    /// Runs `body` with a client that may have one call in flight to a node that holds them.
    private func withOneCallInFlight(
        _ body: (GrepvineClient, FakeNode) async throws -> Void
    ) async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        cluster.holdData()
        var configuration = GrepvineClientConfiguration.untimed(seeds: cluster.seeds)
        configuration.maxInFlight = 1
        try await withGrepvineClient(configuration) { try await body($0, cluster.nodes[0]) }
    }

    @Test("calls beyond maxInFlight wait, also for the topology, and are sent one by one")
    func inFlight() async throws {
        try await withOneCallInFlight { client, node in
            let calls = (0..<20).map { number in Task { try await client.strings.get("\(number)") }
            }
            for count in 1...calls.count {
                let received = await node.data(count)
                try #require(received.count == count)
                node.reply(received[count - 1], .entry(FakeCluster.entry("v")))
            }
            for call in calls { #expect(try await call.value == "v") }
        }
    }

    @Test("a call that waits for capacity ends at its timeout or cancellation, and is not sent")
    func waitingCall() async throws {
        try await withOneCallInFlight { client, node in
            async let first = client.strings.get("a")
            let held = await node.data(1)
            let cancelled = Task {
                await throwsCancellation { try await client.strings.set("b", "v") }
            }
            let failure = await thrown {
                try await client.strings.with(timeout: .milliseconds(50)).set("c", "v")
            }
            cancelled.cancel()
            #expect(await cancelled.value)
            #expect(failure?.code == .timedOut && failure?.isDefinite == true)
            #expect(failure?.message.contains("1 may be in flight (maxInFlight)") == true)
            node.onRequest { _ in .reply(.entry(nil)) }
            node.reply(held[0], .entry(nil))
            _ = try await [first, client.strings.get("d")]
            #expect(node.dataRequests == [.get("a", nil), .get("d", nil)])
        }
    }

    @Test("getOrCompute does not take the client's own limit for an outage")
    func computationBehindLimit() async throws {
        try await withOneCallInFlight { client, node in
            let blocker = Task { try await client.strings.get("a") }
            defer { blocker.cancel() }
            await node.data(1)
            let cache = client.strings.with(timeout: .milliseconds(200))
            let single = await thrown { try await cache.getOrCompute("k") { "computed" } }
            let batch = await thrown { try await cache.getOrCompute(["k"]) { _ in [:] } }
            #expect([single?.code, batch?.code] == [.timedOut, .timedOut])
        }
    }

    @Test("the renewal and the release of a lease do not wait for capacity")
    func leaseSteps() async throws {
        try await withOneCallInFlight { client, node in
            let blocker = Task { try await client.strings.with(timeout: .seconds(600)).get("a") }
            defer { blocker.cancel() }
            await node.data(1)
            node.onRequest { _ in .reply(.atomic(.ok, .zero)) }
            let operations = KeyOperations(client)
            for step in [LockStep.renew(holder: 1, ttl: .seconds(1)), .release(holder: 1)] {
                let outcome = try await operations.execute(AtomicCommand(lock: step), on: "l")
                #expect(outcome.reply == .ok)
            }
        }
    }

    @Test("writes wait for room in the output buffer")
    func outputBuffer() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        var configuration = GrepvineClientConfiguration.untimed(seeds: cluster.seeds)
        configuration.maxFrame = 8192
        try await withGrepvineClient(configuration) { client in
            let value = [UInt8](repeating: 1, count: 7000)
            let calls = (0..<100).map { key in Task { try await client.bytes.set("\(key)", value) }
            }
            for call in calls { _ = try await call.value }
        }
        #expect(cluster.nodes[0].data.count == 100)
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
            let failure = await thrown { try await client.stringsByKey.delete(key) }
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
