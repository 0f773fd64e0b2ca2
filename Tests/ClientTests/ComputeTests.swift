import GrepvineServer
import GrepvineTransport
import Testing

@testable import Grepvine

@Suite("Get-or-compute", .timeLimit(.minutes(5)))
struct ComputeTests {
    /// A computation that returns its text when the test opens the gate.
    struct Gated: Sendable {
        let starts = Journal<Void>()
        let gate = Journal<Void>()
        let cancellations = Journal<Void>()
        let text: String

        init(_ text: String) { self.text = text }

        func compute() async throws -> String {
            starts.add(())
            await gate.count(1)
            if Task.isCancelled { cancellations.add(()) }
            try Task.checkCancellation()
            return text
        }

        func call(_ client: GrepvineClient) -> Task<String, any Error> {
            Task { try await client.strings.getOrCompute("k", compute) }
        }
    }

    /// Runs `body` with two clients of one node, which stand for two processes.
    func withClients(
        leaseTTL: Duration = .seconds(60),
        _ body: (GrepvineClient, GrepvineClient) async throws -> Void
    ) async throws {
        var node = GrepvineServerConfiguration()
        node.listenHost = FakeNode.unusedHost()
        node.port = 0
        node.respPort = nil
        node.httpPort = nil
        node.node.limits.maxValueSize = 10_000
        try await withServer(node) { server in
            var configuration = GrepvineClientConfiguration.untimed(seeds: [server.address])
            configuration.computeLeaseTTL = .seconds(60)
            try await withGrepvineClient(configuration) { second in
                configuration.computeLeaseTTL = leaseTTL
                try await withGrepvineClient(configuration) { try await body($0, second) }
            }
        }
    }

    /// Polls until the condition holds. The suite's time limit is the deadline.
    func until(_ condition: () async throws -> Bool) async throws {
        while try await !condition() { try await Task.sleep(for: .milliseconds(2)) }
    }

    @Test(
        "concurrent callers of two clients share one computation, and its result is a plain value")
    func oneComputation() async throws {
        try await withClients { first, second in
            let work = Gated("v")
            let calls = (0..<100).map { work.call($0 % 2 == 0 ? first : second) }
            try await until { first.flights.callerCount + second.flights.callerCount == 100 }
            work.gate.add(())
            for call in calls { #expect(try await call.value == "v") }
            #expect(work.starts.all.count == 1)
            let entry = try await second.strings.entry("k")
            #expect(entry?.value == "v" && entry?.contentType == .text && entry?.expiry == nil)
        }
    }

    @Test("cancelling the first caller does not affect the others")
    func cancellingOne() async throws {
        try await withClients { client, _ in
            let work = Gated("v")
            let first = work.call(client)
            await work.starts.count(1)
            let second = work.call(client)
            try await until { client.flights.callerCount == 2 }
            first.cancel()
            await #expect(throws: CancellationError.self) { try await first.value }
            work.gate.add(())
            #expect(try await second.value == "v")
            #expect(work.starts.all.count == 1)
        }
    }

    @Test("a computation is stored although its callers have left one after another")
    func callersLeave() async throws {
        try await withClients { first, second in
            let work = Gated("v")
            let call = work.call(first)
            await work.starts.count(1)
            call.cancel()
            try await until { first.flights.callerCount == 0 }
            let late = await thrown {
                try await first.strings.with(timeout: .seconds(1)).getOrCompute(
                    "k", Gated("w").compute)
            }
            #expect(late?.code == .timedOut)
            work.gate.add(())
            try await until { try await second.strings.get("k") == "v" }
        }
    }

    @Test(
        "callers share one computation while the cluster is dead or hung", arguments: [false, true])
    func outage(isHung: Bool) async throws {
        let node = try FakeNode(1)
        let hooks = RecordingHooks()
        defer { node.stop() }
        node.hang()
        var configuration = GrepvineClientConfiguration(seeds: [
            isHung ? node.address : FakeCluster.deadAddress()
        ])
        configuration.timeout = .seconds(600)
        configuration.connectTimeout = .seconds(600)
        configuration.computeTimeout = .seconds(600)
        configuration.hooks = hooks.all
        try await withGrepvineClient(configuration) { client in
            let work = Gated("v")
            let calls = (0..<20).map { _ in work.call(client) }
            try await until { client.flights.callerCount == 20 }
            work.gate.add(())
            for call in calls { #expect(try await call.value == "v") }
            #expect(work.starts.all.count == 1)
        }
        #expect(hooks.events.all.count { $0.name == "computed-without-cache" } == 1)
        #expect(hooks.values("uncached_computations_total") == [1])
    }

    @Test("an outage is an error if the fallback is off, and so are wrong credentials")
    func noFallback() async throws {
        let node = try FakeNode(1)
        defer { node.stop() }
        node.onHello(.reject(GrepvineError.notApplied(.unauthenticated, "wrong password")))
        var strict = GrepvineClientConfiguration(seeds: [FakeCluster.deadAddress()])
        strict.computesDuringOutage = false
        let cases: [(GrepvineClientConfiguration, GrepvineError.Code)] = [
            (strict, .unreachable), (.untimed(seeds: [node.address]), .unauthenticated),
        ]
        for (configuration, code) in cases {
            try await withGrepvineClient(configuration) { client in
                _ = try? await client.strings.get("k")
                let failure = await thrown { try await client.bytes.getOrCompute("k") { [1] } }
                #expect(failure?.code == code)
            }
        }
    }

    @Test("an error reaches the callers that shared the computation, and another client computes")
    func error() async throws {
        struct Broken: Error {}
        try await withClients { first, second in
            let work = Gated("v")
            let calls = (0..<3).map { _ in
                Task {
                    try await first.bytes.getOrCompute("k") { () -> [UInt8] in
                        _ = try await work.compute()
                        throw Broken()
                    }
                }
            }
            try await until { first.flights.callerCount == 3 && !work.starts.all.isEmpty }
            let other = Task {
                try await second.bytes.with(timeout: .seconds(50)).getOrCompute("k") { [1] }
            }
            work.gate.add(())
            for call in calls { await #expect(throws: Broken.self) { try await call.value } }
            #expect(try await other.value == [1])
            #expect(work.starts.all.count == 1)
        }
    }

    @Test("another client takes over when the holder stops without releasing its lease")
    func takeover() async throws {
        try await withClients(leaseTTL: .milliseconds(200)) { first, second in
            let work = Gated("lost")
            let call = work.call(first)
            await work.starts.count(1)
            await first.shutdown()
            await work.cancellations.count(1)
            work.gate.add(())
            #expect(try await call.value == "lost")
            let value = try await second.bytes.getOrCompute("k") { [1] }
            #expect(value == [1])
        }
    }

    enum Change: CaseIterable { case delete, set, setThenDelete }

    @Test("a result is returned but not stored if the key changed (C7)", arguments: Change.allCases)
    func changed(_ change: Change) async throws {
        try await withClients { first, second in
            let work = Gated("old")
            let call = work.call(first)
            await work.starts.count(1)
            if change != .delete { try await second.strings.set("k", "new") }
            if change != .set { try await second.strings.delete("k") }
            work.gate.add(())
            #expect(try await call.value == "old")
            #expect(try await second.strings.get("k") == (change == .set ? "new" : nil))
        }
    }

    @Test(
        "a caller that arrives after a delete gets a new result, even before the old one is ready",
        arguments: [false, true], [false, true])
    func lateCaller(isLocal: Bool, waitsForOld: Bool) async throws {
        try await withClients { first, second in
            let old = Gated("old")
            let new = Gated("new")
            let client = isLocal ? first : second
            let early = old.call(first)
            await old.starts.count(1)
            try await second.strings.delete("k")
            let late = new.call(client)
            if waitsForOld {
                try await until { first.flights.callerCount + second.flights.callerCount == 2 }
                old.gate.add(())
            }
            new.gate.add(())
            #expect(try await late.value == "new")
            old.gate.add(())
            #expect(try await early.value == "old")
            #expect(try await second.strings.get("k") == "new")
        }
    }

    @Test("a long computation replaces its placeholder and still stores its result")
    func longComputation() async throws {
        try await withClients { first, second in
            let work = Gated("v")
            let call = work.call(first)
            await work.starts.count(1)
            func version() async throws -> GrepvineVersion {
                try await KeyOperations(second).execute(AtomicCommand(.inspect), on: "k").version
            }
            let placeholder = try await version()
            try await until { try await version() > placeholder }
            work.gate.add(())
            #expect(try await call.value == "v")
            #expect(try await second.strings.get("k") == "v")
        }
    }

    @Test("a computation that outlasts its caller's timeout is an error")
    func timeout() async throws {
        try await withClients { client, _ in
            let late = await thrown {
                try await client.strings.with(timeout: .milliseconds(50)).getOrCompute(
                    "slow", Gated("v").compute)
            }
            #expect(late?.code == .timedOut && late?.isDefinite == false)
        }
    }

    @Test("a result that cannot be stored is returned")
    func unstorable() async throws {
        try await withClients { (client, _) throws in
            let large = [UInt8](repeating: 0, count: 10_001)
            #expect(try await client.bytes.getOrCompute("k") { large } == large)
            #expect(try await client.keyspace(of: Double.self).getOrCompute("k") { .nan }.isNaN)
            #expect(try await client.bytes.getOrCompute("") { [1] } == [1])
            for expiration in [GrepvineExpiration.keep, .after(.zero)] {
                let policy = GrepvineComputePolicy(expiration: expiration)
                #expect(
                    try await client.bytes.with(policy: policy).getOrCompute("k") { [1] } == [1])
            }
            #expect(try await client.strings.get("k") == nil)
        }
    }

    @Test("a value of another type is replaced, but a collection stays")
    func unreadable() async throws {
        try await withClients { client, _ in
            let numbers = client.keyspace(of: Int.self)
            try await client.strings.set("k", "old")
            #expect(try await numbers.getOrCompute("k") { 1 } == 1)
            #expect(try await numbers.getOrCompute("k") { 2 } == 1)
            try await client.execute(["HSET", "h", "f", "v"])
            #expect(try await client.bytes.getOrCompute("h") { [1] } == [1])
            let batch = try await numbers.getOrCompute(["h"]) { [$0[0]: 1] }
            #expect(batch == ["h": 1])
            #expect(
                try await client.execute(["HGETALL", "h"]).elements?.map(\.text) == ["f", "v"])
        }
    }

    @Test("more callers of one key than maxInFlight get hits, and see their own writes")
    func concurrentHits() async throws {
        try await withSingleNode(maxInFlight: 8) { client in
            let numbers = client.keyspace(of: Int.self)
            try await numbers.set("k", 0)
            try await withThrowingTaskGroup(of: Void.self) { group in
                for _ in 0..<200 {
                    group.addTask { () throws in
                        for _ in 0..<5 {
                            #expect(try await numbers.getOrCompute("k") { -1 } >= 0)
                        }
                    }
                }
                for number in 1...20 {
                    try await numbers.set("k", number)
                    #expect(try await numbers.getOrCompute("k") { -1 } == number)
                }
                try await group.waitForAll()
            }
        }
    }
}
