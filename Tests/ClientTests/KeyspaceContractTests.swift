import Grepvine
import GrepvineTesting
import TestSupport
import Testing

/// Each test runs in memory and on three real nodes, which keeps `InMemoryStore` true to them.
@Suite("A keyspace, in memory and on nodes", .timeLimit(.minutes(5)))
struct KeyspaceContractTests {
    enum Backend: CaseIterable {
        case memory, nodes
    }

    private struct Fixture {
        let client: GrepvineClient
        let clock: GrepvineTestClock?

        /// Returns a keyspace behind the protocol, so that a missing witness fails the test.
        func numbers(_ policy: GrepvineComputePolicy = .init())
            -> any GrepvineKeyspaceProtocol<Int, Int>
        {
            concrete.with(policy: policy)
        }

        var concrete: GrepvineKeyspace<Int, Int> {
            client.keyspace("n:", of: Int.self, id: Int.self)
        }

        /// Returns the hours that a value has left, rounded up.
        func hoursLeft(_ id: Int) async throws -> Int? {
            try await concrete.timeToLive(of: id).map { Int(($0 / hour - 0.01).rounded(.up)) }
        }

        /// Lets a lifetime of `instant` pass.
        func wait() async throws {
            guard let clock else { return try await Task.sleep(for: .milliseconds(50)) }
            clock.advance(by: instant)
        }
    }

    private struct DatabaseIsDown: Error {}

    private static let hour = Duration.seconds(3600)
    private static let instant = Duration.milliseconds(1)
    private let hour = Self.hour

    private func with(_ backend: Backend, _ body: (Fixture) async throws -> Void) async throws {
        guard backend == .nodes else {
            let clock = GrepvineTestClock()
            return try await body(Fixture(client: .inMemory(clock: clock), clock: clock))
        }
        try await withTestCluster { cluster in
            let client = try cluster.makeClient { $0.extendTimeouts() }
            try await body(Fixture(client: client, clock: nil))
        }
    }

    @Test("every write has the policy's lifetime, unless it names one", arguments: Backend.allCases)
    func lifetimes(_ backend: Backend) async throws {
        try await with(backend) { fixture in
            let numbers = fixture.numbers(.init(expiration: .after(hour * 2)))
            try await numbers.set(1, 1)
            try await numbers.set([2: 2]).throwIfFailed()
            _ = try await numbers.set(3, 3, if: .absent)
            try await numbers.update(4) { _ in 4 }
            try await numbers.increment(5, by: 5)
            _ = try await numbers.getOrCompute(6) { 6 }
            _ = try await numbers.getOrCompute([7]) { _ in [7: 7] }
            for id in 1...7 { #expect(try await fixture.hoursLeft(id) == 2, "ID \(id)") }
            try await numbers.set(1, 1, expiration: .never)
            try await numbers.set([2: 2], expiration: .after(hour)).throwIfFailed()
            try await numbers.set(3, 3, expiration: .after(Self.instant))
            try await numbers.increment(8, expiringAfter: hour)
            _ = try await numbers.getOrCompute(9) { [hour] entry in
                entry.expiration = .after(hour)
                return 9
            }
            for id in [1, 2] { try await numbers.increment(id) }
            try await numbers.update(8) { $0.map { $0 + 7 } }
            try await fixture.wait()
            #expect(try await fixture.hoursLeft(1) == nil)
            for id in [2, 8, 9] { #expect(try await fixture.hoursLeft(id) == 1, "ID \(id)") }
            #expect(try await numbers.get([1, 2, 3, 8, 9]) == [1: 2, 2: 3, 8: 8, 9: 9])
        }
    }

    @Test("an invalidated value is absent for every call", arguments: Backend.allCases)
    func invalidation(_ backend: Backend) async throws {
        try await with(backend) { fixture in
            let writer = fixture.numbers(.init(tags: ["a"]))
            let numbers = fixture.numbers()
            for id in 1...9 { try await writer.set(id, 50) }
            try await numbers.increment(1)
            try await numbers.update(2) { $0.map { $0 + 1 } }
            #expect(try await numbers.set(3, 51, if: .present) != nil)
            #expect(try await numbers.get(1...3) == [1: 51, 2: 51, 3: 51])
            try await numbers.invalidate(tag: "a")
            #expect(try await numbers.get(1...9) == [:])
            #expect(try await fixture.concrete.ids().collected() == [])
            #expect(try await numbers.get(1, sliding: hour) == nil)
            #expect(try await numbers.set(2, 1, if: .present) == nil)
            #expect(try await numbers.delete(3, if: .present) == nil)
            #expect(try await numbers.set(4, 1, if: .absent) != nil)
            #expect(try await numbers.increment(5) == 1)
            #expect(try await numbers.update(6) { $0 ?? 1 } == 1)
            #expect(try await numbers.getOrCompute(7) { 1 } == 1)
            #expect(try await numbers.getOrCompute([8]) { _ in [8: 1] } == [8: 1])
            #expect(try await fixture.concrete.ids().collected() == [4, 5, 6, 7, 8])
        }
    }

    @Test("pages are full, and in the order of their IDs", arguments: Backend.allCases)
    func pages(_ backend: Backend) async throws {
        func pages<ID>(of keyspace: GrepvineKeyspace<ID, Int>) async throws -> [[ID]] {
            var pages: [[ID]] = []
            var cursor: String?
            repeat {
                let page = try await keyspace.page(limit: 2, after: cursor)
                pages.append(page.values.map(\.id))
                cursor = page.cursor
            } while cursor != nil
            return pages
        }
        try await with(backend) { fixture in
            for id in [1, 2, 3, 10, 20] { try await fixture.concrete.set(id, id) }
            for id in 11...15 { try await fixture.concrete.with(tags: ["a"]).set(id, id) }
            try await fixture.client.invalidate(tag: "a")
            let named = fixture.client.keyspace("n:", of: Int.self)
            #expect(try await pages(of: fixture.concrete) == [[1, 2], [3, 10], [20]])
            #expect(try await pages(of: named) == [["1", "10"], ["2", "20"], ["3"]])
            let error = await thrown { try await named.page(limit: 2, after: "!") }
            #expect(error?.code == .badCursor)
        }
    }

    @Test("a sliding read writes only if much time has passed", arguments: Backend.allCases)
    func sliding(_ backend: Backend) async throws {
        try await with(backend) { fixture in
            let numbers = fixture.numbers(.init(tags: ["a"]))
            let receipt = try await numbers.set(1, 7, expiration: .after(hour))
            #expect(try await numbers.get(1, sliding: hour) == 7)
            #expect(try await fixture.concrete.entry(1)?.version == receipt.version)
            #expect(try await numbers.get(1, sliding: hour * 3) == 7)
            #expect(try await fixture.hoursLeft(1) == 3)
        }
    }

    @Test(
        "a version admits one write, and its retry takes effect once", arguments: Backend.allCases)
    func versions(_ backend: Backend) async throws {
        try await with(backend) { fixture in
            let numbers = fixture.numbers()
            let first = try await numbers.set(1, 7).version
            #expect(try await numbers.set(1, 7, retrying: first).version == first)
            let second = try #require(try await numbers.set(1, 7, if: .version(first))).version
            #expect(try await numbers.set(1, 8, if: .version(first)) == nil && second > first)
            let retry = await thrown { try await numbers.set(1, 7, retrying: first) }
            #expect(retry == nil || retry?.code == .conflict)
            #expect(try await fixture.concrete.entry(1)?.version == second)
            #expect(try await numbers.delete(1, if: .version(first)) == nil)
            #expect(try await numbers.delete(1, if: .version(second)) != nil)
        }
    }

    @Test(
        "concurrent callers lose no update, and share one computation", arguments: Backend.allCases)
    func concurrency(_ backend: Backend) async throws {
        try await with(backend) { fixture in
            let numbers = fixture.numbers(.init(tags: ["a"]))
            let runs = Journal<Void>()
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<8 {
                    group.addTask {
                        try await numbers.increment(1)
                        try await numbers.update(2) { ($0 ?? 0) + 1 }
                        _ = try await numbers.getOrCompute(3) {
                            runs.add(())
                            return 8
                        }
                    }
                }
            }
            #expect(try await numbers.get(1...3) == [1: 8, 2: 8, 3: 8] && runs.all.count == 1)
        }
    }

    @Test("a result that was outdated meanwhile is not stored", arguments: Backend.allCases)
    func outdatedResults(_ backend: Backend) async throws {
        try await with(backend) { fixture in
            let numbers = fixture.numbers(.init(tags: ["a"]))
            _ = try await numbers.getOrCompute(1) {
                try await numbers.delete(1)
                return 1
            }
            _ = try await numbers.getOrCompute(2) {
                try await numbers.invalidate(tag: "a")
                return 2
            }
            _ = try await numbers.getOrCompute(3) { entry in
                try await numbers.invalidate(tag: "row")
                entry.tags.append("row")
                return 3
            }
            #expect(try await numbers.get(1...3) == [:])
        }
    }

    @Test("a failed computation returns an expired value only", arguments: Backend.allCases)
    func lastValue(_ backend: Backend) async throws {
        try await with(backend) { fixture in
            let numbers = fixture.numbers(
                .init(expiration: .after(Self.instant), tags: ["a"], staleIfError: hour))
            let failure: @Sendable @concurrent () async throws -> Int = { throw DatabaseIsDown() }
            _ = try await numbers.getOrCompute(1) { 7 }
            try await fixture.wait()
            #expect(try await numbers.get(1) == nil)
            #expect(try await numbers.getOrCompute(1, failure) == 7)
            try await numbers.invalidate(tag: "a")
            await #expect(throws: DatabaseIsDown.self) {
                try await numbers.getOrCompute(1, failure)
            }
        }
    }

    @Test("\"not found\" is remembered until the key is deleted", arguments: Backend.allCases)
    func notFound(_ backend: Backend) async throws {
        try await with(backend) { fixture in
            let numbers = fixture.numbers(.init(notFoundTTL: .seconds(600)))
            func find(_ row: Int?) async throws -> Int? {
                try await numbers.getOrCompute(1) { () -> Int? in row }
            }
            #expect(try await [find(nil), find(7)] == [nil, nil])
            try await numbers.delete(1)
            #expect(try await find(7) == 7)
        }
    }

    @Test("a lease has one holder, and its tokens grow", arguments: Backend.allCases)
    func leases(_ backend: Backend) async throws {
        try await with(backend) { fixture in
            let client = fixture.client
            let first = try await client.withLease("job", ttl: hour) { lease in
                let rival = await thrown {
                    try await client.withLease("job", acquireTimeout: .zero) { _ in }
                }
                #expect(rival?.code == .conflict)
                return lease.token
            }
            #expect(try await client.withLease("job") { $0.token } > first)
        }
    }

    @Test("mistakes have the same errors", arguments: Backend.allCases)
    func errors(_ backend: Backend) async throws {
        try await with(backend) { fixture in
            let strings = fixture.client.strings
            let numbers = fixture.numbers()
            try await strings.set(["n:1": "one", "n:2": "\(Int64.max)", "n:3": "+3"])
                .throwIfFailed()
            let large = [UInt8](repeating: 7, count: (8 << 20) + 1)
            #expect(await thrown { try await numbers.get(1) }?.code == .badValue)
            for id in 1...3 {
                #expect(await thrown { try await numbers.increment(id) }?.code == .badRequest)
            }
            #expect(await thrown { try await strings.set("", "v") }?.code == .badRequest)
            #expect(
                await thrown { try await fixture.client.bytes.set("k", large) }?.code == .tooLarge)
            try await fixture.client.waitUntilReady()
            await fixture.client.shutdown()
            #expect(await thrown { try await numbers.get(1) }?.code == .notRunning)
            #expect(await thrown { try await fixture.client.checkHealth() }?.code == .notRunning)
        }
    }
}
