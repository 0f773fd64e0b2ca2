import Grepvine
import GrepvineTesting
import TestSupport
import Testing

@Suite("Readiness, health and refusals", .timeLimit(.minutes(5)))
struct HealthTests {
    @Test("a cluster is healthy while every partition has a quorum", .long)
    func quorum() async throws {
        try await withTestCluster { cluster in
            let client = try cluster.makeClient()
            try await client.waitUntilReady(timeout: .seconds(120))
            try await cluster.kill(1, 2)
            while await thrown({ try await client.checkHealth() })?.code != .unavailable {
                try await Task.sleep(for: .milliseconds(100))
            }
            let late = await thrown { try await client.waitUntilReady(timeout: .milliseconds(300)) }
            #expect(late?.code == .timedOut)
        }
    }

    @Test("calls share one wait for a client that is never run")
    func neverRun() async {
        let client = GrepvineClient(.untimed(seeds: [FakeCluster.deadAddress()]))
        // With a wait for each, these calls would exceed the suite's time limit.
        for _ in 0..<400 {
            #expect(await thrown { try await client.strings.get("k") }?.code == .notRunning)
        }
        let failure = await thrown { try await client.waitUntilReady(timeout: .milliseconds(20)) }
        #expect(failure?.code == .notRunning)
    }

    @Test(
        "no call waits for a node that has refused the client",
        arguments: [GrepvineError.Code.wrongCluster, .unauthenticated, .unsupportedProtocol])
    func refusal(_ code: GrepvineError.Code) async throws {
        let node = try FakeNode(1)
        defer { node.stop() }
        node.onHello(.reject(.notApplied(code, "refused")))
        var configuration = GrepvineClientConfiguration.untimed(seeds: [node.address])
        configuration.reconnectDelay = .seconds(3600) ... .seconds(3600)
        try await withGrepvineClient(configuration) { client in
            let failures = [
                await thrown { try await client.waitUntilReady(timeout: .seconds(3600)) },
                await thrown { try await client.checkHealth() },
                await thrown { try await client.strings.get("k") },
                await thrown { try await client.strings.getOrCompute("k") { "computed" } },
            ]
            #expect(failures.map { $0?.code } == [code, code, code, code])
        }
    }

    @Test("a hung seed does not turn a refused token into an outage")
    func refusalBesideHungSeed() async throws {
        let hung = try FakeNode(1)
        let refusing = try FakeNode(2)
        defer { for node in [hung, refusing] { node.stop() } }
        hung.onHello(.noReply)
        refusing.onHello(.reject(.notApplied(.unauthenticated, "refused")))
        var configuration = GrepvineClientConfiguration(seeds: [hung.address, refusing.address])
        configuration.connectTimeout = .seconds(3600)
        try await withGrepvineClient(configuration) { client in
            let strings = client.strings.with(timeout: .milliseconds(300))
            while await thrown({ try await strings.get("k") })?.code != .unauthenticated {
                try Task.checkCancellation()
            }
            let failure = await thrown { try await strings.getOrCompute("k") { "computed" } }
            #expect(failure?.code == .unauthenticated)
        }
    }
}
