import Dispatch
import Grepvine
import GrepvineServer
import GrepvineTesting
import TestSupport
import Testing

/// An actor that makes public `async` calls, and checks after each that it is on its own queue.
///
/// The calls stand directly in its methods, because a closure would return to the actor by itself.
private actor Caller {
    private final class Executor: SerialExecutor, @unchecked Sendable {
        // Sendable: the queue and the key never change.
        private let queue = DispatchQueue(label: "caller")
        private let key = DispatchSpecificKey<Bool>()

        init() { queue.setSpecific(key: key, value: true) }

        var isCurrent: Bool { DispatchQueue.getSpecific(key: key) == true }

        func enqueue(_ job: consuming ExecutorJob) {
            let job = UnownedJob(job)
            queue.async { job.runSynchronously(on: self.asUnownedSerialExecutor()) }
        }
    }

    private let executor = Executor()
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    /// Checks the isolation after the call that has produced the argument.
    private nonisolated func check<Output>(
        _ output: Output, sourceLocation: SourceLocation = #_sourceLocation
    ) {
        #expect(executor.isCurrent, "the call left the actor", sourceLocation: sourceLocation)
    }

    func callNode(_ configuration: GrepvineServerConfiguration) async throws {
        let server = try GrepvineServer(configuration)
        let running = Task { try await server.run() }
        check(try await server.whenReady())
        // A call that is answered before it suspends has no hop to lose.
        for _ in 0..<50 {
            check(try await server.metrics())
            check(try await server.prometheusText())
        }
        var events = server.events.makeAsyncIterator()
        check(try await events.next())
        // The only member is refused.
        for _ in 0..<10 { check(try? await server.leave()) }
        running.cancel()
        try await running.value
        check(try? await server.metrics())

        let stopped = try GrepvineServer(configuration)
        stopped.stop()
        check(try await stopped.run())
        check(try await withServer(configuration) { check($0) })
        check(try? await withServer(configuration) { _ in throw CancellationError() })
    }

    func callTestCluster() async throws {
        check(
            try await withTestCluster(nodes: 3) { cluster in
                check(try await cluster.waitUntilStable())
                check(try await cluster.stop(0))
                check(try await cluster.restart(0))
                check(try await cluster.addNode())
                check(try await cluster.removeNode(3))
                check(try await cluster.kill(1))
            })
        check(try? await withTestCluster(nodes: 1) { _ in throw CancellationError() })
    }

    func runClient(_ configuration: GrepvineClientConfiguration) async throws {
        check(try await withGrepvineClient(configuration) { check($0) })
        check(try? await withGrepvineClient(configuration) { _ in throw CancellationError() })
        let client = GrepvineClient(configuration)
        let stopping = Task {
            _ = try await client.members()
            check(await client.shutdown())
        }
        check(try await client.run())
        try await stopping.value
    }

    func callKeys(_ client: GrepvineClient) async {
        let keys = client.strings
        check(try? await keys.set("a", "1"))
        check(try? await keys.set("a", "1", if: .present))
        check(try? await keys.get("a"))
        check(try? await keys.entry("a"))
        check(try? await keys.increment("a"))
        check(try? await keys.update("a") { $0.map { $0 + "0" } })
        check(try? await keys.setExpiration(of: "a", to: .after(.seconds(600))))
        check(try? await keys.timeToLive(of: "a"))
        check(try? await keys.delete("a", if: .present))
        check(try? await keys.delete("a"))
        check(try? await keys.set(["b": "1", "c": "2"]))
        check(try? await keys.get(["b", "c"]))
        check(try? await keys.entries(["b", "c"]))
        check(try? await keys.delete(["b", "c"]))
        check(try? await keys.set("d", path: "$", to: ["n": 1]))
        check(try? await keys.merge("d", with: ["m": 2]))
        check(try? await keys.increment("d", path: "$.n", by: 1))
        check(try? await keys.get("d", path: "$.n", as: Int.self))
        check(try? await keys.delete("d", path: "$.m"))
    }

    func callComputations(_ client: GrepvineClient) async {
        let keys = client.strings
        for _ in ["miss", "hit"] {
            check(try? await keys.getOrCompute("e") { "1" })
            check(try? await keys.getOrCompute("f") { () -> String? in nil })
            check(try? await keys.getOrCompute("g") { () -> String in throw CancellationError() })
            check(try? await keys.getOrCompute(["h", "i"]) { _ in ["h": "1"] })
        }
        check(try? await client.invalidate(tag: "t"))
        check(try? await client.withLease("l", acquireTimeout: .zero) { check($0) })
        check(
            try? await client.withLease("l", acquireTimeout: .zero) { _ in throw CancellationError()
            })
    }

    func callCluster(_ client: GrepvineClient) async {
        check(try? await client.members())
        check(try? await client.top(timeout: client.configuration.timeout))
        check(try? await client.execute(["GET", "a"]))
        check(try? await client.execute(transaction: [["GET", "a"]]))
        check(try? await client.subscribe(to: ["news"]))
        check(try? await client.subscribe(toPatterns: ["n*"]))
    }

    func callSearches(_ client: GrepvineClient) async throws {
        let keys = client.strings
        let query = GrepQuery("needle")
        try await keys.set("s", "needle")
        for try await event in keys.grep(query) { check(event) }
        for try await hit in keys.grep(query).hits { check(hit) }
        for try await id in keys.ids() { check(id) }
        for try await pair in keys.values(matching: query) { check(pair) }
        check(try await keys.grep(query).counts(by: .prefix))
        for try await event in keys.changes() {
            check(event)
            break
        }
        for try await event in keys.follow(query) {
            check(event)
            break
        }
        let messages = try await client.subscribe(to: ["news"])
        _ = try await client.execute(["PUBLISH", "news", "hello"])
        for try await message in messages {
            check(message)
            break
        }
        check(try await keys.page(matching: query, limit: 1))
        check(try await keys.delete(matching: query, as: .literal))
        check(try await keys.delete(prefix: "d"))
    }
}

/// Hops are mostly lost in optimised code, against which `make thorough-test` runs these tests.
@Suite("Public calls return to the caller's actor", .timeLimit(.minutes(5)))
struct CallerIsolationTests {
    /// Counter-example: An actor awaits `server.metrics()`, and the node's thread resumes the
    /// continuation. The actor's code then runs on the global executor, beside its other methods.
    @Test("the calls of an embedded node")
    func node() async throws {
        var configuration = GrepvineServerConfiguration()
        configuration.port = 0
        configuration.respPort = nil
        configuration.httpPort = nil
        configuration.hooks.logger = GrepvineLogger { _ in }
        try await Caller().callNode(configuration)
    }

    @Test("the calls of a test cluster", .long)
    func testCluster() async throws { try await Caller().callTestCluster() }

    @Test("the calls of a client, when they succeed and when they fail", arguments: [false, true])
    func client(hasHooks: Bool) async throws {
        try await withTestCluster(nodes: 1) { cluster in
            let caller = Caller()
            func makeClient(timeout: Duration) throws -> GrepvineClient {
                try cluster.makeClient {
                    $0.timeout = timeout
                    if hasHooks { $0.hooks = RecordingHooks().all }
                }
            }
            let patient = try makeClient(timeout: .seconds(60))
            try await caller.runClient(patient.configuration)
            await caller.callKeys(patient)
            await caller.callComputations(patient)
            await caller.callCluster(patient)
            try await caller.callSearches(patient)

            try await cluster.kill(0)
            let failing = try makeClient(timeout: .milliseconds(10))
            await caller.callKeys(failing)
            await caller.callComputations(failing)
            await caller.callCluster(failing)
        }
    }
}
