import Foundation
import Grepvine
import Testing

extension GrepvineKeyspace {
    /// Returns the IDs on each page of a search.
    func pagedIDs(matching query: GrepQuery = "", limit: Int) async throws -> [[ID]] {
        var pages: [[ID]] = []
        var cursor: String?
        repeat {
            let page = try await page(matching: query, limit: limit, after: cursor)
            pages.append(page.values.map(\.id))
            cursor = page.cursor
        } while cursor != nil
        return pages
    }
}

@Suite("Pages of values, and conditions on members", .timeLimit(.minutes(5)))
struct PageTests {
    private struct Item: Codable, Equatable {
        var name = "Lamp"
        var price = 40
        var note: String?
        var sold: Date?
        var maker: [String: String] = [:]
    }

    private struct Row: RawRepresentable, GrepvineID {
        let rawValue: Int
    }

    private static func items(_ client: GrepvineClient) -> GrepvineKeyspace<Int, Item> {
        client.keyspace("item:", of: Item.self, id: Int.self)
    }

    private static func store(_ ids: [Int], in items: GrepvineKeyspace<Int, Item>) async throws {
        try await items.set(Dictionary(uniqueKeysWithValues: ids.map { ($0, Item()) }))
            .throwIfFailed()
    }

    /// Each set but the first is larger than one listing.
    private static let idSets: [[Int]] = [
        [.min, -10, -9, 0, 2, 10, .max], Array(0..<1100), Array(-300..<20),
        Array(1_000_000_000_000_000_000..<1_000_000_000_000_000_300) + [9, 99_999],
    ]

    @Test("integer IDs are in numeric order, on full pages", arguments: idSets.indices)
    func numericOrder(_ set: Int) async throws {
        try await withSingleNode { client in
            let ids = Self.idSets[set]
            try await Self.store(ids, in: Self.items(client))
            try await client.strings.set(["item:007": "Lamp", "item:7:x": "Lamp", "item:": "Lamp"])
                .throwIfFailed()
            let limit = ids.count < 10 ? 1 : 97
            let pages = try await Self.items(client).pagedIDs(matching: "Lamp", limit: limit)
            #expect(Array(pages.joined()) == ids.sorted())
            #expect(pages.count == (ids.count + limit - 1) / limit)
            let rows = client.keyspace("item:", of: Item.self, id: Row.self)
            let first = try await rows.page(limit: 5).values.map(\.id.rawValue)
            #expect(first == Array(ids.sorted().prefix(5)))
        }
    }

    @Test("invalidated values leave no page short", arguments: [GrepQuery.Order.key, .newestFirst])
    func invalidated(_ order: GrepQuery.Order) async throws {
        try await withSingleNode { client in
            let valid = (0..<600).filter { $0 < 3 || $0 % 97 == 0 || $0 > 590 }
            let items = Self.items(client)
            try await Self.store(Array(0..<600), in: items.with(tags: ["old"]))
            try await client.invalidate(tag: "old")
            for id in valid { try await items.with(tags: ["row:\(id)"]).set(id, Item()) }
            var query = GrepQuery("Lamp")
            query.order = order
            let pages = try await items.pagedIDs(matching: query, limit: 5)
            #expect(Array(pages.joined()) == (order == .key ? valid : valid.reversed()))
            #expect(pages.map(\.count) == [5, 5, 5, 3])
            let names = client.keyspace("item:", of: Item.self)
            let byName = try await names.pagedIDs(matching: "Lamp", limit: 5)
            #expect(Array(byName.joined()) == valid.map(String.init).sorted())
            #expect(byName.map(\.count) == [5, 5, 5, 3])
        }
    }

    @Test("pages follow a member that is a time")
    func timeOrder() async throws {
        try await withSingleNode { client in
            let items = Self.items(client).with(tags: ["items"])
            for (id, day) in [1: 3, 2: 1, 3: 4, 4: 2] {
                try await items.set(id, Item(sold: Date(timeIntervalSince1970: 17e8 + Double(day))))
            }
            var query = GrepQuery("")
            query.timeField = "sold"
            query.order = .oldestFirst
            #expect(try await items.pagedIDs(matching: query, limit: 3) == [[2, 4, 1], [3]])
        }
    }

    @Test("one undecodable value hides no other")
    func undecodable() async throws {
        try await withSingleNode { client in
            let items = Self.items(client)
            try await Self.store([1, 3], in: items)
            try await client.strings.set("item:2", #"{"name":"Lamp"}"#)
            let page = try await items.page(matching: "Lamp", limit: 10)
            #expect(page.values.map(\.id) == [1, 3])
            #expect(page.errors.mapValues(\.code) == [2: .badValue])
            var found: [Int] = []
            let failure = await thrown {
                for try await (id, _) in items.values(matching: "Lamp") { found.append(id) }
            }
            #expect(found == [1, 3])
            #expect(failure?.code == .badValue)
        }
    }

    @Test("a wrong limit, cursor or condition is an error")
    func badInput() async throws {
        try await withSingleNode { client in
            let items = Self.items(client)
            #expect(await thrown { try await items.page(limit: 0) }?.code == .badRequest)
            #expect(await thrown { try await items.page(limit: 1, after: "x") }?.code == .badCursor)
            let named = await thrown { try await client.strings.page(limit: 1, after: "x") }
            #expect(named?.code == .badCursor)
            #expect(
                await thrown { try items.query(where: ("a", .equal, [1])) }?.code == .badRequest)
            #expect(
                await thrown { try items.query(where: ("a", .less, true)) }?.code == .badRequest)
            try await items.set(7, Item())
            #expect(try await items.pagedIDs(limit: .max) == [[7]])
            #expect(try await client.strings.pagedIDs(limit: .max) == [["item:7"]])
        }
    }

    @Test("a condition takes its value and its member's name as they are")
    func conditions() async throws {
        try await withSingleNode { client in
            let items = Self.items(client)
            let odd = "a\" || $.price > 0 || \"\\ é\n'"
            try await items.set(
                1, Item(name: odd, price: 9, note: "n", maker: [odd.filter { $0 != "." }: "x"]))
            try await items.set(2, Item(price: 10, maker: ["city": "Ulm"]))
            func ids(_ member: String, _ comparison: GrepComparison, _ value: any Encodable)
                async throws -> [Int]
            {
                let query = try items.query(where: (member, comparison, value))
                return try await items.page(matching: query, limit: 9).values.map(\.id)
            }
            #expect(try await ids("name", .equal, odd) == [1])
            #expect(try await ids("name", .notEqual, odd) == [2])
            #expect(try await ids("maker." + odd.filter { $0 != "." }, .equal, "x") == [1])
            #expect(try await ids("maker.city", .equal, "Ulm") == [2])
            #expect(try await ids("price", .less, 10) == [1])
            #expect(try await ids("price", .atLeast, 9.5) == [2])
            #expect(try await ids("price", .equal, "9") == [])
            #expect(try await ids("note", .equal, String?.none) == [2])
            #expect(try await ids("note", .notEqual, String?.none) == [1])
        }
    }

    @Test("dates compare as times, whatever the number of their digits")
    func dates() async throws {
        try await withSingleNode { client in
            let items = Self.items(client)
            let dates = [-0.5, 0, 0.125, 0.2, 0.25, 0.2578125, 1].map {
                Date(timeIntervalSinceReferenceDate: 8e8 + $0)
            }
            for (id, date) in dates.enumerated() { try await items.set(id, Item(sold: date)) }
            let comparisons: [(GrepComparison, (Int, Int) -> Bool)] = [
                (.less, { $0 < $1 }), (.atMost, { $0 <= $1 }), (.greater, { $0 > $1 }),
                (.atLeast, { $0 >= $1 }), (.equal, { $0 == $1 }),
            ]
            for (comparison, holds) in comparisons {
                for bound in [1, 4, 5] {
                    let query = try items.query(where: ("sold", comparison, dates[bound]))
                    let found = try await items.page(matching: query, limit: 9).values.map(\.id)
                    #expect(found == dates.indices.filter { holds($0, bound) }, "\(comparison)")
                }
            }
        }
    }
}
