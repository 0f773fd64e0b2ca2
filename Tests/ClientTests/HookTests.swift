import GrepvineTransport
import Synchronization
import Testing

@testable import Grepvine

@Suite("Log and metric hooks", .timeLimit(.minutes(5)))
struct HookTests {
    /// Runs `body` with a client of the scripted cluster, and returns when the hooks have received
    /// the reports that were queued meanwhile.
    private func observe(
        _ cluster: FakeCluster, _ hooks: RecordingHooks,
        configure: (inout GrepvineClientConfiguration) -> Void = { _ in },
        _ body: (GrepvineClient) async throws -> Void
    ) async throws {
        defer { cluster.stop() }
        var configuration = GrepvineClientConfiguration.untimed(seeds: cluster.seeds)
        configuration.hooks = hooks.all
        configure(&configuration)
        try await withGrepvineClient(configuration) { client in
            try await body(client)
            client.instruments?.log(.error, "end", [:])
            await hooks.events.first { $0.contains { $0.name == "end" } }
        }
    }

    @Test("each operation is timed once, with one handle for each series")
    func durations() async throws {
        let cluster = try FakeCluster(1)
        let hooks = RecordingHooks()
        try await observe(cluster, hooks) { client in
            for _ in 0..<3 { _ = try await client.strings.get("k") }
            _ = try await client.strings.get(["a", "b", "c"])
            try await client.keyspace(of: Int.self).set("k", 1)
        }
        #expect(hooks.values("operation_duration_seconds", "operation=get") == [1, 1, 1])
        #expect(hooks.values("operation_duration_seconds", "operation=getMany") == [1])
        #expect(hooks.values("operation_duration_seconds", "operation=set") == [1])
        #expect(hooks.handles.all.count { $0.contains("duration") } == 3)
    }

    @Test("the codes that a node invents cannot create series without limit")
    func errors() async throws {
        let cluster = try FakeCluster(1)
        let hooks = RecordingHooks()
        cluster.onData {
            .reply(
                .failure(
                    GrepvineError.notApplied(.init(rawValue: "code-\($0.header.requestID)"), "")))
        }
        try await observe(cluster, hooks) { client in
            _ = try? await client.strings.get("")
            for _ in 0..<ClientMetrics.maxErrorTypes + 9 { _ = try? await client.strings.get("k") }
        }
        #expect(hooks.values("operation_errors_total", "operation=get", "error=bad-request") == [1])
        #expect(hooks.values("operation_errors_total", "operation=get", "error=_OTHER").count == 10)
    }

    @Test("a lost connection and the retry are logged and counted, without keys or values")
    func retry() async throws {
        let cluster = try FakeCluster(1)
        let hooks = RecordingHooks()
        let reads = Atomic(0)
        cluster.onData { _ in
            reads.add(1, ordering: .relaxed).oldValue == 0
                ? .close : .reply(.entry(FakeCluster.entry("secret value")))
        }
        try await observe(cluster, hooks) { client in
            _ = try await client.strings.get("secret key")
        }
        let lines = hooks.events.all.filter { $0.name != "connection-closed" }.map(\.description)
        let address = cluster.seeds[0]
        let expected = [
            "info client connected address=\(address) node=n1 protocol=",
            "info client topology-changed cluster=vines epoch=1 members=1",
            "warning client connection-lost address=\(address) error=unavailable reason=\"",
            "info client connected", "debug client retrying operation=get reason=disconnected",
        ]
        #expect(zip(lines, expected).count { $0.hasPrefix($1) } == expected.count, "\(lines)")
        #expect(!lines.contains { $0.contains("secret") })
        await hooks.updates.first { $0.contains { $0.series.contains("retries") } }
        await hooks.updates.first { $0.contains { $0.series.contains("connection_failures") } }
        #expect(hooks.values("retries_total") == [1])
        #expect(hooks.values("connection_failures_total") == [1])
    }

    @Test("the gauge follows the connections, and is zero after shutdown")
    func connections() async throws {
        let cluster = try FakeCluster(2)
        let hooks = RecordingHooks()
        try await observe(cluster, hooks) { client in
            for node in 0..<2 { _ = try await client.stringsByKey.get(cluster.key(ownedBy: node)) }
            await hooks.updates.first { $0.contains { $0.value == 2 } }
        }
        await hooks.updates.first { $0.last { $0.series.contains("connections{") }?.value == 0 }
        #expect(hooks.values("connections").last == 0)
    }

    @Test("repeated rejections give one warning, which does not repeat the credentials")
    func rejection() async throws {
        let cluster = try FakeCluster(1)
        let hooks = RecordingHooks(minimum: .info)
        cluster.nodes[0].onHello(
            .reject(GrepvineError.notApplied(.unauthenticated, "hunter2 is wrong")))
        try await observe(cluster, hooks) {
            $0.credentials = .token("hunter2")
            $0.reconnectDelay = .microseconds(1) ... .microseconds(1)
        } _: { client in
            while cluster.nodes[0].hellos.all.count < 3, !Task.isCancelled {
                #expect(
                    await thrown { try await client.strings.get("k") }?.code == .unauthenticated)
            }
        }
        #expect(hooks.events.all.map(\.name) == ["connection-failed", "end"])
        #expect(!hooks.events.all.contains { $0.description.contains("hunter2") })
    }

    @Test("a hook that never returns delays neither calls nor shutdown, and drops are counted")
    func blockedHook() async throws {
        let cluster = try FakeCluster(1)
        let hooks = RecordingHooks()
        defer { cluster.stop() }
        let release = try Wakeup()
        let entered = Journal<Void>()
        var configuration = GrepvineClientConfiguration.untimed(seeds: cluster.seeds)
        configuration.hooks.logger = GrepvineLogger { event in
            entered.add(())
            if event.name == "connected", let poller = try? Poller(capacity: 1) {
                try? poller.add(release.descriptor, token: 0, interest: .read)
                _ = try? poller.wait(timeout: .seconds(90))
            }
            hooks.events.add(event)
        }
        try await withGrepvineClient(configuration) { client in
            _ = try await client.strings.get("k")
            await entered.count(1)
            for _ in 0...ClientInstruments.maxQueuedReports {
                client.instruments?.post(.operation(.get, .zero, errorType: nil))
            }
            _ = try await client.strings.get("k")
        }
        #expect(hooks.events.all.isEmpty)
        release.signal()
        let events = await hooks.events.first { $0.contains { $0.name == "reports-dropped" } }
        #expect(events.contains { $0.name == "reports-dropped" && $0.level == .warning })
    }

    @Test("a value with spaces or control characters cannot forge a log line")
    func quoting() {
        let event = GrepvineLogEvent(
            time: SystemClock.wall(), level: .info, source: "app", name: "seen",
            fields: [("a", "x"), ("b", "y\nerror app forged"), ("c", "")])
        #expect(event.description == #"info app seen a=x b="y\nerror app forged" c="""#)
    }
}
