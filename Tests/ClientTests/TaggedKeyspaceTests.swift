import Grepvine
import Testing

@Suite("Reads and writes of a keyspace with tags (C7)", .timeLimit(.minutes(5)))
struct TaggedKeyspaceTests {
    private typealias Prices = GrepvineKeyspace<Int, [Int]>

    private static func prices(_ client: GrepvineClient) -> Prices {
        client.keyspace("price:", of: [Int].self, id: Int.self, policy: .init(tags: ["prices"]))
    }

    /// Returns what each kind of read finds for ID 7.
    private static func readings(of prices: Prices) async throws -> [Int?] {
        [
            try await prices.get(7)?.first,
            try await prices.entry(7)?.value.first,
            try await prices.get([7])[7]?.first,
            try await prices.get(7, path: "$[0]", as: Int.self)?.first,
            try await prices.values(matching: "40").collected().first?.value.first,
        ]
    }

    private static let found = [Int?](repeating: 40, count: 5)
    private static let missing = [Int?](repeating: nil, count: 5)

    enum Write: CaseIterable {
        case compute, computeMany, set, setMany, setIfAbsent, update
    }

    @Test("each read finds a value until its tag is invalidated", arguments: Write.allCases)
    func invalidation(_ write: Write) async throws {
        try await withSingleNode { client in
            let prices = Self.prices(client)
            switch write {
            case .compute: _ = try await prices.getOrCompute(7) { [40] }
            case .computeMany: _ = try await prices.getOrCompute([7]) { _ in [7: [40]] }
            case .set: try await prices.set(7, [40], expiration: .after(.seconds(600)))
            case .setMany: try await prices.set([7: [40]]).throwIfFailed()
            case .setIfAbsent: _ = try await prices.set(7, [40], if: .absent)
            case .update: try await prices.update(7) { _ in [40] }
            }
            #expect(try await Self.readings(of: prices) == Self.found)
            #expect(try await prices.getOrCompute(7) { [0] } == [40])
            try await client.invalidate(tag: "prices")
            #expect(try await Self.readings(of: prices) == Self.missing)
            #expect(try await prices.update(7) { ($0 ?? []) + [35] } == [35])
            #expect(try await prices.get(7) == [35])
        }
    }

    @Test(
        "another policy and further tags keep the keyspace's own tags",
        arguments: ["prices", "row"])
    func derivedKeyspace(tag: String) async throws {
        try await withSingleNode { client in
            let row = Self.prices(client).with(
                policy: .init(notFoundTTL: .seconds(1)), tags: ["row"])
            try await row.set(7, [40])
            #expect(try await row.get(7) == [40])
            try await client.invalidate(tag: tag)
            #expect(try await row.get(7) == nil)
        }
    }

    @Test("a computation reads no invalidated value, even through a keyspace without its tags")
    func readsOfComputation() async throws {
        try await withSingleNode { client in
            let prices = Self.prices(client)
            let untagged = client.keyspace("price:", of: [Int].self, id: Int.self)
            try await prices.set(7, [40])
            try await client.invalidate(tag: "prices")
            #expect(try await Self.readings(of: untagged) == Self.found)
            let leased = try await client.withLease("job") { _ in try await untagged.get(7) }
            #expect(leased == [40])
            let page = try await client.keyspace("page:", of: [Int?].self).getOrCompute("home") {
                try await Self.readings(of: prices) + Self.readings(of: untagged)
                    + [try await untagged.getOrCompute(7) { [35] }.first]
            }
            #expect(page == Self.missing + Self.missing + [35])
        }
    }
}
