import Grepvine
import Testing

@Suite("Client lifecycle", .timeLimit(.minutes(5)))
struct LifecycleTests {
    @Test("a call on a client that is never started fails and suggests withGrepvineClient")
    func notRunning() async {
        let client = GrepvineClient(
            GrepvineClientConfiguration(seeds: [GrepvineAddress(host: "127.0.0.1", port: 1)]))
        let failure = await thrown {
            try await client.strings.with(timeout: .milliseconds(20)).get("k")
        }
        #expect(failure?.code == .notRunning)
        #expect(failure?.isDefinite == true)
        #expect(failure?.message.contains("withGrepvineClient") == true)
    }

    @Test("calls and start() fail immediately after shutdown")
    func ended() async throws {
        let client = GrepvineClient(
            GrepvineClientConfiguration(seeds: [GrepvineAddress(host: "127.0.0.1", port: 1)]))
        try client.start()
        await client.shutdown()
        let call = await thrown { try await client.strings.get("k") }
        #expect(call?.code == .notRunning)
        let start = await thrown { try client.start() }
        #expect(start?.code == .notRunning)
    }

    @Test("run() keeps the client alive until its task is cancelled")
    func run() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        let client = GrepvineClient(GrepvineClientConfiguration.untimed(seeds: cluster.seeds))
        try client.start()
        let running = Task { await thrown { try await client.run() } }
        try await client.strings.set("k", "v")
        running.cancel()
        let outcome = await running.value
        #expect(outcome == nil)
        let late = await thrown { try await client.strings.get("k") }
        #expect(late?.code == .notRunning)
        await cluster.nodes[0].closed.count(1)
    }

    @Test("a second run() throws and does not disturb the first")
    func secondRun() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        let client = GrepvineClient(GrepvineClientConfiguration.untimed(seeds: cluster.seeds))
        try client.start()
        // Either task may be the one that runs second.
        let runs = (0..<2).map { _ in Task { await thrown { try await client.run() } } }
        let codes = await withTaskGroup { group in
            for run in runs { group.addTask { await run.value?.code } }
            let loser = await group.next() ?? nil
            _ = try? await client.strings.set("k", "v")
            for run in runs { run.cancel() }
            return [loser, await group.next() ?? nil]
        }
        #expect(codes == [.alreadyRunning, nil])
        #expect(cluster.nodes[0].data.count == 1)
    }

    @Test("shutdown cancels calls in flight, and a cancelled write is indefinite")
    func shutdown() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        cluster.holdData()
        let client = GrepvineClient(GrepvineClientConfiguration.untimed(seeds: cluster.seeds))
        try client.start()
        async let read = thrown { try await client.strings.get("k") }
        async let write = thrown { try await client.strings.set("k", "v") }
        await cluster.nodes[0].data(2)
        await client.shutdown()
        let first = await read
        let second = await write
        #expect(first?.code == .cancelled)
        #expect(first?.isDefinite == true)
        #expect(second?.code == .cancelled)
        #expect(second?.isDefinite == false)
    }

    @Test("a deallocated client closes its connections")
    func released() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        var client: GrepvineClient? = GrepvineClient(
            GrepvineClientConfiguration.untimed(seeds: cluster.seeds))
        try client?.start()
        try await client?.strings.set("k", "v")
        client = nil
        await cluster.nodes[0].closed.count(1)
    }

    @Test("withGrepvineClient rethrows the body's error and shuts the client down")
    func bodyThrows() async throws {
        struct Planned: Error {}
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        await #expect(throws: Planned.self) {
            try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
                try await client.strings.set("k", "v")
                throw Planned()
            }
        }
        await cluster.nodes[0].closed.count(1)
    }

    @Test("start() rejects an invalid configuration")
    func badConfiguration() async {
        var configurations = [GrepvineClientConfiguration(seeds: [])]
        for change in [
            { $0.maxInFlight = 0 }, { $0.maxFrame = 1 }, { $0.connectTimeout = .zero },
            { $0.reconnectDelay = .zero ... .seconds(1) },
        ] as [(inout GrepvineClientConfiguration) -> Void] {
            var configuration = GrepvineClientConfiguration(seeds: [
                GrepvineAddress(host: "h", port: 1)
            ])
            change(&configuration)
            configurations.append(configuration)
        }
        for configuration in configurations {
            let failure = await thrown { try GrepvineClient(configuration).start() }
            #expect(failure?.code == .badConfiguration)
        }
    }

    @Test("a call made before another task reaches run() waits for it", arguments: 0..<10)
    func callBeforeRun(_: Int) async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        let client = GrepvineClient(GrepvineClientConfiguration.untimed(seeds: cluster.seeds))
        let running = Task { try await client.run() }
        defer { running.cancel() }
        #expect(try await client.strings.with(timeout: .seconds(600)).get("k") == "n1")
    }
}
