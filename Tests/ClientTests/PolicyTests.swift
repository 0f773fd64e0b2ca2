import Testing

@testable import Grepvine

@Suite("Lifetimes and last values", .timeLimit(.minutes(5)))
struct PolicyTests {
    private struct Outage: Error {}

    private let clock = GrepvineTestClock()
    private let client: GrepvineClient

    init() { client = .inMemory(clock: clock) }

    private func numbers(_ policy: GrepvineComputePolicy) -> GrepvineKeyspace<Int, Int> {
        client.keyspace("n:", of: Int.self, id: Int.self, policy: policy)
    }

    @Test("every write that names no lifetime has the policy's", arguments: [[], ["t"]])
    func defaults(tags: [String]) async throws {
        let numbers = numbers(.init(expiration: .after(.seconds(60)), tags: tags))
            .with(policy: .init(notFoundTTL: .seconds(1)))
        try await numbers.set(0, 1)
        try await numbers.set([1: 1]).throwIfFailed()
        _ = try await numbers.set(2, 1, if: .absent)
        try await numbers.set(3, 1, expiration: .keep)
        try await numbers.update(4) { _ in 1 }
        try await numbers.increment(5)
        _ = try await numbers.getOrCompute(6) { 1 }
        _ = try await numbers.getOrCompute([7]) { _ in [7: 1] }
        try await (numbers as any GrepvineKeyspaceProtocol<Int, Int>).set(8, 1)
        clock.advance(by: .seconds(10))
        try await numbers.update(4) { _ in 2 }
        try await numbers.increment(5)
        for id in 0...8 { #expect(try await numbers.timeToLive(of: id) == .seconds(50), "\(id)") }
        try await numbers.with(policy: .init(expiration: .never)).set(0, 1)
        #expect(try await numbers.timeToLive(of: 0) == nil)
    }

    @Test("jitter spreads the lifetimes of a batch")
    func jitter() async throws {
        let numbers = numbers(.init(expiration: .after(.seconds(60)), jitter: .seconds(30)))
        try await numbers.set(Dictionary(uniqueKeysWithValues: (0..<20).map { ($0, $0) }))
            .throwIfFailed()
        let lifetimes = try await numbers.entries(0..<20).values.compactMap(\.expiry)
            .map { $0 - clock.now }
        #expect(Set(lifetimes).count > 10)
        #expect(lifetimes.allSatisfy((Duration.seconds(60) ... .seconds(90)).contains))
    }

    @Test("a sliding read writes only after a quarter of the lifetime, and keeps the tags")
    func sliding() async throws {
        let sessions = numbers(.init())
        let written = try await sessions.with(tags: ["ada"])
            .set(1, 7, expiration: .after(.seconds(100)))
        clock.advance(by: .seconds(25))
        #expect(try await sessions.get(1, sliding: .seconds(100)) == 7)
        #expect(try await sessions.entry(1)?.version == written.version)
        clock.advance(by: .seconds(1))
        #expect(try await sessions.get(1, sliding: .seconds(100)) == 7)
        #expect(try await sessions.timeToLive(of: 1) == .seconds(100))
        try await client.invalidate(tag: "ada")
        #expect(try await sessions.get(1, sliding: .seconds(1000)) == nil)
        #expect(await thrown { try await sessions.get(1, sliding: .zero) }?.code == .badRequest)
    }

    @Test("the last value is absent, except for a failed computation within its time")
    func lastValue() async throws {
        let numbers = numbers(.init(expiration: .after(.seconds(60)), staleIfError: .seconds(600)))
        _ = try await numbers.getOrCompute(1) { 7 }
        #expect(try await numbers.timeToLive(of: 1) == .seconds(60))
        clock.advance(by: .seconds(60))
        #expect(try await numbers.get(1) == nil)
        #expect(try await numbers.getOrCompute(1) { () -> Int in throw Outage() } == 7)
        #expect(try await numbers.getOrCompute([1]) { _ in throw Outage() } == [1: 7])
        await #expect(throws: Outage.self) {
            try await numbers.getOrCompute([1, 2]) { _ in throw Outage() }
        }
        clock.advance(by: .seconds(600))
        await #expect(throws: Outage.self) {
            try await numbers.getOrCompute(1) { () -> Int in throw Outage() }
        }
    }

    @Test("the last value is returned also if no result could have been stored")
    func lastValueWithoutStore() async throws {
        let numbers = numbers(.init(expiration: .after(.seconds(60)), staleIfError: .seconds(600)))
        try await numbers.set(1, 7)
        clock.advance(by: .seconds(60))
        let unstorable = numbers.with(policy: .init(expiration: .after(.zero)))
        #expect(try await unstorable.getOrCompute(1) { () -> Int in throw Outage() } == 7)
    }

    @Test("a last value hides no refusal that the closure has met")
    func refusal() async throws {
        let numbers = numbers(.init(expiration: .after(.seconds(60)), staleIfError: .seconds(600)))
        try await numbers.set(1, 7)
        clock.advance(by: .seconds(60))
        let refusal = GrepvineError.neverStarted
        #expect(
            await thrown { try await numbers.getOrCompute(1) { () -> Int in throw refusal } }
                == refusal)
        #expect(
            await thrown { try await numbers.getOrCompute([1]) { _ in throw refusal } } == refusal)
    }

    @Test("an invalidated last value needs the policy's consent", arguments: [false, true])
    func invalidatedLastValue(isServed: Bool) async throws {
        let numbers = numbers(
            .init(
                expiration: .after(.seconds(60)), tags: ["t"], staleIfError: .seconds(600),
                servesInvalidated: isServed))
        try await numbers.set(1, 7)
        clock.advance(by: .seconds(60))
        let value = try? await numbers.getOrCompute(1) { [client] () -> Int in
            try await client.invalidate(tag: "t")
            throw Outage()
        }
        #expect(value == (isServed ? 7 : nil))
    }

    @Test("a slow computation leaves its caller the last value, and stores its own")
    func slow() async throws {
        let numbers = numbers(
            .init(
                expiration: .after(.seconds(60)), staleIfError: .seconds(600),
                staleIfSlowerThan: .milliseconds(10)))
        try await numbers.set(1, 7)
        clock.advance(by: .seconds(60))
        let gate = Journal<Void>()
        let value = try await numbers.getOrCompute(1) {
            await gate.count(1)
            return 8
        }
        #expect(value == 7)
        gate.add(())
        while try await numbers.get(1) != 8 { try await Task.sleep(for: .milliseconds(2)) }
    }
}
