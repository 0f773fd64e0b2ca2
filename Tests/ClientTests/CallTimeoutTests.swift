import Glibc
import GrepvineDistCore
import Testing

@testable import Grepvine

@Suite("A named timeout limits the whole call", .timeLimit(.minutes(5)))
struct CallTimeoutTests {
    private typealias Numbers = GrepvineKeyspace<Int, Int>
    private typealias Call = @Sendable (Numbers) async throws -> Void

    private static let pause: UInt32 = 5

    /// Calls that send requests one after the other, on a keyspace in which 1 has a tag.
    private static let longCalls: [String: Call] = [
        "get": { _ = try await $0.get(1) },
        "sliding get": { _ = try await $0.get(1, sliding: .seconds(60)) },
        "batch get": { _ = try await $0.get([1, 2]) },
        "timeToLive": { _ = try await $0.timeToLive(of: 1) },
        "set": { try await $0.with(tags: ["new"]).set(1, 1) },
        "batch set": { _ = try await $0.with(tags: ["new"]).set([1: 1, 2: 2]) },
        "conditional set": { _ = try await $0.set(1, 1, if: .present) },
        "conditional delete": { _ = try await $0.delete(1, if: .present) },
        "setExpiration": { try await $0.setExpiration(of: 1, to: .after(.seconds(60))) },
        "update": { try await $0.update(1) { _ in 2 } },
        "increment": { try await $0.increment(1) },
        "batch getOrCompute": { _ = try await $0.getOrCompute([1, 2]) { _ in [2: 2] } },
        "ids": { _ = try await $0.with(tags: ["a"]).ids().collected() },
        "page": { _ = try await $0.page(limit: 5) },
        "delete by prefix": { try await $0.delete(prefix: "") },
    ]

    /// Calls that would never end on a node that replies as `endless` does.
    private static let endlessCalls: [String: Call] = [
        "update": { try await $0.update(1, maxAttempts: .max) { _ in 2 } },
        "ids": { _ = try await $0.ids().collected() },
        "values": { _ = try await $0.values(matching: "7").collected() },
        "page": { _ = try await $0.page(matching: "7", limit: 5) },
        "delete by prefix": { try await $0.delete(prefix: "") },
        "delete by pattern": { _ = try await $0.delete(matching: "7", as: .literal) },
        "getOrCompute": {
            _ = try await $0.getOrCompute(1) {
                try await Task.sleep(for: .seconds(3600))
                return 1
            }
        },
    ]

    /// Runs `body` with a client of a node that replies as `script` says, or else from memory.
    private func withNode(
        _ script: @escaping @Sendable (Request) -> Response?,
        _ body: (Numbers, FakeNode) async throws -> Void
    ) async throws {
        let node = try FakeNode(1)
        defer { node.stop() }
        let store = InMemoryStore(GrepvineTestClock())
        node.onRequest { .reply(script($0.request) ?? store.response(to: $0.request)) }
        try await withGrepvineClient(.untimed(proxy: node.address)) { client in
            try await body(client.keyspace("n:", of: Int.self, id: Int.self), node)
        }
    }

    @Test("later requests have only the time that is left", arguments: longCalls.keys.sorted())
    func sharedDeadline(_ name: String) async throws {
        try await withNode { _ in
            usleep(Self.pause * 1000)
            return nil
        } _: { numbers, node in
            try await numbers.with(tags: ["a"]).set(1, 7)
            let before = node.data.count
            let call = try #require(Self.longCalls[name])
            // Less than the configuration's, so that a request with that one stands out.
            try await call(numbers.with(timeout: .seconds(100)))
            let deadlines = node.data[before...].map(\.header.deadline)
            let first = try #require(deadlines.first)
            let last = try #require(deadlines.last)
            #expect(deadlines.allSatisfy { $0 <= 100_000 }, "\(deadlines)")
            #expect(last + Self.pause - 1 <= first, "\(deadlines)")
        }
    }

    @Test("a call that keeps making progress times out", arguments: endlessCalls.keys.sorted())
    func progress(_ name: String) async throws {
        try await withNode(Self.endless) { numbers, _ in
            let call = try #require(Self.endlessCalls[name])
            let error = await thrown { try await call(numbers.with(timeout: .milliseconds(200))) }
            #expect(error?.code == .timedOut, "\(error as Any)")
        }
    }

    /// Every condition fails, every listing has another page, and every job goes on.
    private static func endless(_ request: Request) -> Response? {
        let now = GrepvineTime(milliseconds: 1)
        switch request {
        case .atomic(_, let command) where command.isBatch: return .atomic(.null, .zero)
        case .grep:
            var summary = GrepSummary()
            summary.limitReached = true
            summary.cursor = "more"
            return .hits(GrepBatch(stream: 0, hits: [], summary: summary))
        case .job:
            let owner = JobOwner(name: "test", generation: nil, epoch: 1)
            let job = Job(id: "job", .grep(GrepJob("7", .delete)), owner: owner, now: now)
            return .job(JobReport(jobs: [job], time: now))
        default: return nil
        }
    }
}
