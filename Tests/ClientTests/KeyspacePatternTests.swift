import Grepvine
import GrepvineDistCore
import GrepvineTesting
import Testing

@Suite("Patterns and globs in a keyspace apply to IDs", .timeLimit(.minutes(5)))
struct KeyspacePatternTests {
    private static func keyQuery(_ pattern: String) -> GrepQuery {
        var query = GrepQuery(pattern)
        query.target = .keys
        return query
    }

    @Test("a deletion by key pattern spares the IDs that only match with their prefix")
    func deletion() async throws {
        try await withTestCluster(nodes: 1) { cluster in
            let products = cluster.client.keyspace("product:", of: String.self)
            let ids = (1...300).map(String.init)
            _ = try await products.set(Dictionary(uniqueKeysWithValues: ids.map { ($0, "lamp") }))
            try await products.set("draft", "lamp")
            #expect(
                try await products.delete(
                    matching: Self.keyQuery("^[^0-9]"), as: .regularExpression
                ).deleted == 1)
            #expect(try await products.get(ids).count == 300)
        }
    }

    @Test("greps, counts and followed greps match IDs, and their hits have complete keys")
    func searches() async throws {
        try await withTestCluster(nodes: 1) { cluster in
            let products = cluster.client.keyspace("product:", of: String.self)
            _ = try await products.set(["17": "lamp", "71": "lamp", "pro": "lamp"])
            func keys(_ query: GrepQuery) async throws -> [GrepvineKey] {
                try await products.grep(query).hits.reduce(into: []) { $0.append($1.key) }
            }
            #expect(try await keys(Self.keyQuery("pro")) == ["product:pro"])
            var globbed = GrepQuery("lamp")
            globbed.filter.globs = ["7*"]
            #expect(try await keys(globbed) == ["product:71"])
            globbed.filter.globs = ["!p*"]
            #expect(try await keys(globbed) == ["product:17", "product:71"])
            var narrowed = Self.keyQuery("^17$")
            narrowed.keyPrefix = Array("1".utf8)
            #expect(try await keys(narrowed) == ["product:17"])

            let query = Self.keyQuery("^7")
            #expect(try await products.grep(query).counts(by: .prefix).map(\.count) == [1])
            var hits: [GrepHit] = []
            for try await case .update(let hit) in products.follow(query) {
                hits.append(hit)
                if hits.count == 2 { break }
                try await products.set("72", "lamp")
            }
            #expect(hits.map { $0.lines.map(\.text) } == [["product:71"], ["product:72"]])
            #expect(hits.allSatisfy { $0.lines.map(\.matches) == [[8..<9]] })
        }
    }

    @Test("the offset of the IDs must lie within the key prefix", arguments: [-1, 3])
    func validation(offset: Int) {
        var query = GrepQuery("a", keyPrefix: "p:")
        query.idOffset = offset
        #expect(throws: GrepvineError.self) { try query.checkLimits() }
    }
}
