import Grepvine
import Testing

/// What only the in-memory client does. `KeyspaceContractTests` has what it shares with nodes.
@Suite("The in-memory client", .timeLimit(.minutes(5)))
struct InMemoryClientTests {
    private struct DatabaseIsDown: Error {}

    private let clock = GrepvineTestClock()
    private let minute = Duration.seconds(60)

    private func numbers(_ policy: GrepvineComputePolicy) -> GrepvineKeyspace<Int, Int> {
        GrepvineClient.inMemory(clock: clock).keyspace(of: Int.self, id: Int.self, policy: policy)
    }

    @Test("a value expires in the millisecond that its clock reaches")
    func expiry() async throws {
        let numbers = numbers(.init(expiration: .after(minute)))
        try await numbers.set(1, 7)
        #expect(try await numbers.entry(1)?.expiry == clock.now + minute)
        clock.advance(by: minute - .milliseconds(1))
        #expect(try await numbers.timeToLive(of: 1) == .milliseconds(1))
        clock.advance(by: .milliseconds(1))
        #expect(try await numbers.get(1) == nil)
    }

    @Test("the clock ends the last value of a failed computation, and a \"not found\" result")
    func policyLifetimes() async throws {
        let numbers = numbers(
            .init(expiration: .after(minute), notFoundTTL: minute * 2, staleIfError: minute))
        func results() async throws -> [Int?] {
            [
                try? await numbers.getOrCompute(1) { () -> Int in throw DatabaseIsDown() },
                try await numbers.getOrCompute(2) { () -> Int? in 2 },
            ]
        }
        _ = try await numbers.getOrCompute(1) { 1 }
        _ = try await numbers.getOrCompute(2) { () -> Int? in nil }
        clock.advance(by: .seconds(119))
        #expect(try await results() == [1, nil])
        clock.advance(by: .seconds(1))
        #expect(try await results() == [nil, 2])
    }

    @Test("a stale value is returned, and refreshed in the background")
    func refresh() async throws {
        let numbers = numbers(.init(expiration: .after(minute), staleWhileRevalidate: minute))
        _ = try await numbers.getOrCompute(1) { 1 }
        clock.advance(by: .seconds(90))
        #expect(try await numbers.getOrCompute(1) { 2 } == 1)
        while try await numbers.get(1) != 2 { try await Task.sleep(for: .milliseconds(1)) }
    }

    @Test("the clock ends a lease")
    func lease() async throws {
        let client = GrepvineClient.inMemory(clock: clock)
        let error = await thrown {
            try await client.withLease("job", ttl: minute) { _ in clock.advance(by: minute) }
        }
        #expect(error?.code == .leaseLost)
    }

    @Test("a service may run the client, and cancel it")
    func run() async throws {
        let client = GrepvineClient.inMemory()
        let service = Task { try await client.run() }
        try await client.strings.set("k", "v")
        service.cancel()
        try await service.value
        #expect(await thrown { try await client.strings.get("k") }?.code == .notRunning)
    }

    @Test("what a node evaluates throws, instead of finding nothing")
    func needsNode() async throws {
        let client = GrepvineClient.inMemory()
        let strings = client.strings
        try await strings.set("k", #"{"a":1}"#)
        let errors = await [
            thrown { try await strings.values(matching: "a").collected() },
            thrown { try await strings.grep("a").counts(by: .total) },
            thrown { try await strings.page(matching: "a", limit: 5) },
            thrown { try await strings.delete(matching: "a", as: .literal) },
            thrown { try await strings.get("k", path: "$.a", as: Int.self) },
            thrown { try await strings.set("k", path: "$.a", to: 2) },
            thrown { try await client.execute(["GET", "k"]) },
        ]
        for error in errors {
            #expect(error?.code == .badRequest && error?.message.contains("needs a node") == true)
        }
    }
}
