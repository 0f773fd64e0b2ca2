import Grepvine
import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineServer

@Suite("The host's view of an embedded node", .timeLimit(.minutes(5)))
struct EmbeddingTests {
    private static var configuration: GrepvineServerConfiguration {
        var configuration = GrepvineServerConfiguration()
        configuration.port = 0
        configuration.respPort = nil
        configuration.httpPort = nil
        configuration.node.name = "n"
        configuration.hooks.logger = GrepvineLogger { _ in }
        return configuration
    }

    /// A recorder that keeps the current value of each metric.
    private final class Recorder: GrepvineMetricsRecorder, @unchecked Sendable {
        // Sendable: `values` is guarded by the lock.
        private let lock = Lock()
        private var values: [String: Double] = [:]

        subscript(name: String) -> Double? { lock.withLock { values[name] } }

        func makeCounter(_ name: String, labels: [(String, String)]) -> @Sendable (Int64) -> Void {
            { amount in self.lock.withLock { self.values[name, default: 0] += Double(amount) } }
        }

        func makeGauge(_ name: String, labels: [(String, String)]) -> @Sendable (Double) -> Void {
            { value in self.lock.withLock { self.values[name] = value } }
        }

        func makeTimer(_ name: String, labels: [(String, String)]) -> @Sendable (Duration) -> Void {
            { _ in }
        }
    }

    @Test("an invalid setting is rejected with its name")
    func validation() {
        let mistakes: [(String, (inout GrepvineServerConfiguration) -> Void)] = [
            ("node.expectedNodes requires", { $0.node.expectedNodes = 3 }),
            ("node.replicas is 0", { $0.node.replicas = 0 }),
            ("node.limits.maxMemory is 1024", { $0.node.limits.maxMemory = 1024 }),
            ("maxConcurrentSearches is 0", { $0.node.limits.maxConcurrentSearches = 0 }),
            ("node.timeouts.retry", { $0.node.timeouts.retry = .zero }),
            (
                "port and httpPort",
                {
                    $0.port = 9
                    $0.httpPort = 9
                }
            ),
            ("advertisedHost is \"a:1\"", { $0.advertisedHost = "a:1" }),
            ("advertisedHost 0.0.0.0", { $0.advertisedHost = "0.0.0.0" }),
            ("allowsInsecure", { $0.listenHost = "0.0.0.0" }),
            ("gossipKeys has 0", { $0.gossipEncryption = .require }),
            ("/nonexistent/gossip.key", { $0.tlsDirectory = "/nonexistent" }),
            ("shutdown", { $0.shutdown = .leave(timeout: .zero) }),
        ]
        for (expected, mistake) in mistakes {
            var configuration = Self.configuration
            mistake(&configuration)
            let failure = #expect(throws: GrepvineError.self) {
                try GrepvineServer(configuration)
            }
            #expect(failure?.code == .badConfiguration)
            #expect(failure?.message.contains(expected) == true, "\(failure?.message ?? expected)")
        }
    }

    @Test("events begin with the current state, and end when the node has stopped")
    func events() async throws {
        let server = try GrepvineServer(Self.configuration)
        let running = Task { try await server.run() }
        var events: [GrepvineServerEvent] = []
        for try await event in server.events {
            events.append(event)
            if event == .ready { running.cancel() }
        }
        try await running.value
        guard case .memberChanged(let member) = events[0],
            case .topologyChanged(let topology) = events[1], case .notReady? = events.last
        else { throw GrepvineError.notApplied(.badResponse, "\(events)") }
        #expect(member.name == "n" && topology.members == ["n"] && events[2] == .ready)
        var late: [GrepvineServerEvent] = []
        for try await event in server.events { late.append(event) }
        #expect(late.last == .notReady(reason: "the node has stopped"))
    }

    @Test("waits end with the reason, on cancellation, and when the node stops")
    func waits() async throws {
        var configuration = Self.configuration
        configuration.node.seeds = [GrepvineAddress(host: "127.0.0.1", port: 1)]
        let server = try GrepvineServer(configuration)
        let early = await #expect(throws: GrepvineError.self) { try await server.metrics() }
        #expect(early?.code == .notRunning)
        let running = Task { try await server.run() }
        for try await case .notReady in server.events { break }
        let late = await #expect(throws: GrepvineError.self) {
            try await server.whenReady(timeout: .zero)
        }
        #expect(late?.code == .timedOut && late?.message.contains("not joined") == true)
        let waits = [
            Task { try await server.whenReady() }, Task { for try await _ in server.events {} },
        ]
        for wait in waits {
            wait.cancel()
            await #expect(throws: CancellationError.self) { try await wait.value }
        }
        try await server.leave()
        try await running.value
        let after = await #expect(throws: GrepvineError.self) {
            try await server.prometheusText()
        }
        #expect(after?.code == .notRunning)
    }

    @Test("the snapshot, the Prometheus text and the recorder count the same reads")
    func metrics() async throws {
        let recorder = Recorder()
        var configuration = Self.configuration
        configuration.hooks.metrics = recorder
        try await withServer(configuration) { server in
            let client = try server.makeClient {
                $0.timeout = .seconds(120)
                $0.connectTimeout = .seconds(120)
                $0.ownerTimeout = .seconds(120)
                $0.hedgesReads = false
            }
            try await client.strings.set("k", "v")
            for key in ["k", "k", "absent"] { _ = try await client.strings.get(key) }
            let metrics = try await server.metrics()
            #expect((metrics.keys, metrics.hits, metrics.misses, metrics.writes) == (1, 2, 1, 1))
            #expect(try await server.prometheusText().contains("grepvine_keyspace_hits_total 2\n"))
            let reads = metrics.operations.filter { ["get", "directGet"].contains($0.operation) }
            #expect(reads.map(\.count).reduce(0, +) == 3 && metrics.errors.isEmpty)
            for read in reads {
                #expect(read.frontend == "in-process" && read.latency(quantile: 0) ?? .zero > .zero)
            }
        }
        #expect(recorder["grepvine_node_hits_total"] == 2 && recorder["grepvine_node_keys"] == 1)
        #expect(recorder["grepvine_node_ready"] == 0)
    }

    @Test("a leave is retried after a conflict, and ends with its timeout or an abort")
    func departure() {
        var departure = Departure()
        func step(_ state: Member.State?, at seconds: Int) -> String {
            switch departure.advance(state: state, now: .start + .seconds(seconds)) {
            case .fail(let requests, let failure): "\(requests.count) \(failure.message)"
            case let step: "\(step)"
            }
        }
        func request(until seconds: Int) {
            let timeout = Duration.seconds(seconds)
            departure.add(.init(timeout: timeout, deadline: .start + timeout, caller: nil))
        }
        request(until: 2)
        request(until: 9)
        #expect([step(.active, at: 0), step(.active, at: 1)] == ["propose", "wait"])
        _ = departure.handleReply(
            GrepvineError.notApplied(.conflict, "busy"), now: .start + .seconds(1))
        #expect(step(.active, at: 2) == "1 the node has not left within 2.0 seconds: busy")
        #expect(step(.active, at: 2) == "propose")
        _ = departure.handleReply(nil, now: .start + .seconds(2))
        #expect(
            [step(.leaving, at: 3), step(.active, at: 4)] == ["wait", "1 the leave was aborted"])
        request(until: 6)
        #expect([step(nil, at: 5), step(nil, at: 6)] == ["wait", "stop"])
    }

    @Test("progress prolongs a leave without a timeout, and no other")
    func progressingDeparture() {
        var departure = Departure()
        departure.add(.init(timeout: nil, deadline: .start + Departure.stallTimeout, caller: nil))
        departure.add(.init(timeout: .seconds(30), deadline: .start + .seconds(30), caller: nil))
        func failure(at seconds: Int, moves: Int, bytes: Int) -> Substring? {
            let now = Instant.start + .seconds(seconds)
            departure.record(.init(plan: 2, remainingMoves: moves, receivedBytes: bytes), now: now)
            guard case .fail(_, let failure) = departure.advance(state: .leaving, now: now) else {
                return nil
            }
            return failure.message.prefix { $0 != ":" }
        }
        #expect(failure(at: 20, moves: 9, bytes: 0) == nil)
        #expect(failure(at: 40, moves: 8, bytes: 0) == "the node has not left within 30.0 seconds")
        #expect(failure(at: 60, moves: 8, bytes: 5) == nil)
        #expect(failure(at: 84, moves: 8, bytes: 5) == nil)
        #expect(
            failure(at: 85, moves: 8, bytes: 5) == "the leave has made no progress for 25.0 seconds"
        )
    }

    @Test("a refused leave is definite only if every proposal was", arguments: [false, true])
    func departureOutcome(isFirstDefinite: Bool) {
        var departure = Departure()
        departure.add(.init(timeout: .seconds(9), deadline: .start + .seconds(9), caller: nil))
        let first = GrepvineError(.timedOut, "no decision", isDefinite: isFirstDefinite)
        _ = departure.handleReply(first, now: .start)
        let step = departure.handleReply(.notApplied(.badRequest, "too few members"), now: .start)
        guard case .fail(_, let failure) = step else {
            Issue.record("the leave continues")
            return
        }
        #expect(failure.isDefinite == isFirstDefinite)
    }
}
