import Grepvine
import Testing

@Suite("Searches and deletions of values with tags (C7)", .timeLimit(.minutes(5)))
struct TaggedSearchTests {
    private struct Item: Codable {
        let name: String
        let sizes: [Int]
        let note: String?
    }

    /// Stores equal values under `plain:` without tags, and under `tagged:` between invalidated ones.
    private static func store<Value: Codable & Sendable>(
        _ client: GrepvineClient, _ value: (Int) -> Value
    ) async throws -> [GrepvineKeyspace<String, Value>] {
        let both = ["plain:", "tagged:"].map { client.keyspace($0, of: Value.self) }
        for number in 0..<60 {
            let id = "\(number % 3):\(number)"
            let isValid = number % 7 < 2
            let tags = ["catalogue", isValid ? "row:\(number)" : "old"]
            try await both[1].with(tags: tags).set(id, value(number))
            if isValid { try await both[0].set(id, value(number)) }
        }
        try await client.invalidate(tag: "old")
        return both
    }

    /// Describes each page of hits, without what differs between two keyspaces.
    private static func pages<Value>(
        of query: GrepQuery, in keyspace: GrepvineKeyspace<String, Value>
    ) async throws -> [[String]] {
        var query = query
        var pages: [[String]] = []
        repeat {
            var page: [String] = []
            for try await event in keyspace.grep(query) {
                switch event {
                case .hit(let hit):
                    let id = keyspace.id(of: hit.key) ?? ""
                    page += hit.lines.map { "\(id):\($0.number):\($0.text):\($0.matchedTexts)" }
                    if hit.lines.isEmpty { page.append("\(id):\(hit.matchingLines)") }
                case .summary(let summary): query.cursor = summary.cursor
                }
            }
            if !page.isEmpty { pages.append(page) }
        } while query.cursor != nil
        return pages
    }

    private static func expectEqualSearches<Value>(
        in both: [GrepvineKeyspace<String, Value>], pattern: String
    ) async throws {
        for output in [GrepQuery.Output.lines, .keys, .lineCounts] {
            for limit in output == .lineCounts ? [nil] : [nil, 5] {
                var query = GrepQuery(pattern)
                query.output = output
                query.limit = limit
                let plain = try await pages(of: query, in: both[0])
                #expect(try await pages(of: query, in: both[1]) == plain, "\(output)")
                #expect(!plain.isEmpty)
            }
        }
        var groupings: [GrepGrouping] = [.total, .interval(.seconds(1 << 31))]
        if !pattern.isEmpty { groupings.append(.match) }
        groupings += ["$.name", "$.sizes", "$.sizes[*]", "$['note']"].map(GrepGrouping.jsonPath)
        for grouping in groupings {
            let plain = try await both[0].grep(GrepQuery(pattern)).counts(by: grouping)
            let tagged = try await both[1].grep(GrepQuery(pattern)).counts(by: grouping)
            #expect(tagged == plain, "\(grouping)")
        }
        let prefixes = try await both[1].grep(GrepQuery(pattern)).counts(by: .prefix)
        let expected = try await both[0].grep(GrepQuery(pattern)).counts(by: .prefix)
        #expect(prefixes.map(\.count) == expected.map(\.count))
        #expect(try await both[1].ids().collected() == both[0].ids().collected())
        let values = try await both[1].values(matching: GrepQuery(pattern)).collected()
        let plain = try await both[0].values(matching: GrepQuery(pattern)).collected()
        #expect(values.map(\.id) == plain.map(\.id))
    }

    @Test(
        "JSON is found as if it had no tags and nothing invalidated",
        arguments: ["cat", #"^\{"name":"l"#])
    func documents(_ pattern: String) async throws {
        try await withSingleNode { client in
            let both = try await Self.store(client) {
                Item(
                    name: $0 % 2 == 0 ? "cat \"flap\"" : "lamp, tall", sizes: [$0 % 3, 9],
                    note: $0 % 5 == 0 ? nil : "n")
            }
            try await Self.expectEqualSearches(in: both, pattern: pattern)
        }
    }

    @Test("text is found as if it had no tags and nothing invalidated", arguments: ["cat", ""])
    func texts(_ pattern: String) async throws {
        try await withSingleNode { client in
            let both = try await Self.store(client) { $0 % 2 == 0 ? "cat\ndog\ncat cat" : "dog" }
            try await Self.expectEqualSearches(in: both, pattern: pattern)
        }
    }

    @Test("negations, fields and paths see no tags, in a search and in a deletion")
    func filters() async throws {
        try await withSingleNode { client in
            let both = try await Self.store(client) { [$0 % 2 == 0 ? "cat" : "dog", "\($0)"] }
            let changes: [(inout GrepQuery) -> Void] = [
                { $0.filter.excluded = ["cat"] }, { $0.filter.required = ["cat"] },
                { $0.filter.jsonPath = "$[0] == 'dog'" }, { $0.fields = ["$.*"] },
                {
                    $0.pattern = "cat"
                    $0.options.inverted = true
                },
                {
                    $0.pattern = "cat"
                    $0.output = .keysWithoutMatch
                },
            ]
            for change in changes {
                var query = GrepQuery("")
                change(&query)
                let plain = try await Self.pages(of: query, in: both[0])
                #expect(try await Self.pages(of: query, in: both[1]) == plain)
                #expect(!plain.isEmpty)
            }
            let header = try await both[1].delete(matching: "grepvine|[#<]", as: .regularExpression)
            #expect(header.deleted == 0)
            var dogs = GrepQuery("")
            dogs.filter.excluded = ["cat"]
            #expect(try await both[1].delete(matching: dogs, as: .literal).deleted == 30)
        }
    }

    @Test(
        "a value that is replaced during a search is found if it still matches",
        arguments: [false, true])
    func replaced(wasInvalidated: Bool) async throws {
        try await withSingleNode { client in
            let items = client.keyspace("item:", of: String.self, id: Int.self)
            func store(_ value: (Int) -> String) async throws {
                let values = Dictionary(uniqueKeysWithValues: (0..<300).map { ($0, value($0)) })
                try await items.with(tags: ["all"]).set(values).throwIfFailed()
            }
            try await store { _ in "old lamp" }
            var lines: [Int?: String] = [:]
            for try await hit in items.grep("lamp").hits {
                // The nodes have found the last hits, but the client has not checked them yet.
                if lines.isEmpty {
                    if wasInvalidated { try await client.invalidate(tag: "all") }
                    try await store { $0 == 9 ? "chair" : "new lamp" }
                }
                lines[items.id(of: hit.key)] = hit.lines[0].text
            }
            #expect(lines.count == 299)
            #expect(lines[9] == nil)
            #expect(lines[99] == "new lamp")
        }
    }

    @Test("a deletion by prefix removes invalidated values without counting them")
    func prefix() async throws {
        try await withSingleNode { client in
            let both = try await Self.store(client) { "\($0)" }
            #expect(try await both[1].delete(prefix: "") == 18)
            let stored = client.grep(GrepQuery("", keyPrefix: "tagged:"))
            #expect(try await stored.hits.collected().isEmpty)
        }
    }

    @Test("a deletion takes its pattern as the call says, finds tags, and reports what it skips")
    func deletion() async throws {
        try await withSingleNode { client in
            let address: GrepQuery = "ada+shop@example.org"
            try await client.strings.set("a", address.pattern)
            try await client.strings.set("b", "adaashop@example.org")
            try await client.strings.with(tags: ["a", "\"to\":\(address.pattern)"]).set("c", "cart")
            try await client.bytes.set("d", (0..<200).map { UInt8(truncatingIfNeeded: $0 * 131) })
            let result = try await client.bytes.delete(matching: address, as: .literal)
            #expect(result.deleted == 2)
            #expect(result.unrecognizedValues == 1)
            #expect(try await client.bytes.ids().collected() == ["b", "d"])
            var literal = address
            literal.options.isLiteral = true
            let failure = await thrown {
                try await client.bytes.delete(matching: literal, as: .regularExpression)
            }
            #expect(failure?.code == .badRequest)
        }
    }
}
