import Grepvine
import GrepvineTransport
import TestSupport
import Testing

@Suite("Calls that the client repeats (W4)", .timeLimit(.minutes(5)))
struct RepeatedCallTests {
    /// Returns the error of a call whose first request ends with its connection, if `isLost`, and
    /// whose other requests are refused.
    private func failure(
        isLost: Bool, of call: (GrepvineClient) async throws -> Void
    ) async throws -> GrepvineError? {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        let attempts = Journal<Void>()
        cluster.onData { _ in
            attempts.add(())
            if isLost, attempts.all.count == 1 { return .close }
            return .reply(.failure(.notApplied(.unavailable, "no majority")))
        }
        let failure = try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            await thrown { try await call(client) }
        }
        #expect(failure?.code == .unavailable && attempts.all.count == (isLost ? 2 : 1))
        return failure
    }

    @Test(
        "a repeatable write fails definitely only if no attempt can have been applied",
        arguments: [true, false])
    func writes(isLost: Bool) async throws {
        let invalidation = try await failure(isLost: isLost) { try await $0.invalidate(tag: "t") }
        let deletion = try await failure(isLost: isLost) {
            try await $0.bytes.delete(matching: "x", as: .literal)
        }
        #expect([invalidation?.isDefinite, deletion?.isDefinite] == [!isLost, !isLost])
    }

    @Test("the failure of a repeated read is definite")
    func reads() async throws {
        let read = try await failure(isLost: true) { _ = try await $0.bytes.get("k") }
        let command = try await failure(isLost: true) {
            try await $0.execute(["HLEN", "k"], isReadOnly: true)
        }
        #expect([read?.isDefinite, command?.isDefinite] == [true, true])
    }
}
