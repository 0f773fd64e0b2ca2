import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("Grep pagination", .long)
struct GrepPagesTests {
    private static let words = [
        "needle", "hay", "Foo", "foo", "é", " ", " ", "\n", "\n", "\n", "\r\n", "0", "x_y",
    ]
    private static let patterns = [
        "needle", "foo", "[0-9]", "^$", "^", "hay|x", "é", "\\w+", "no such text", "o$",
    ]

    private static func value(_ random: inout SeededGenerator, binary: Bool) -> String {
        var text = (0..<Int.random(in: 0..<60, using: &random)).map { _ in
            words.randomElement(using: &random)!
        }
        if binary, Int.random(in: 0..<8, using: &random) == 0 { text.append("\0") }
        return text.joined()
    }

    private static func query(_ random: inout SeededGenerator) -> GrepQuery {
        var query = GrepQuery(patterns.randomElement(using: &random)!)
        query.options.ignoresCase = Bool.random(using: &random)
        query.options.inverted = Int.random(in: 0..<4, using: &random) == 0
        query.output =
            [.lines, .lines, .lines, .lineCounts, .keys, .matchCounts, .keysWithoutMatch]
            .randomElement(using: &random)!
        if Int.random(in: 0..<3, using: &random) == 0 { query.limitPerDocument = 2 }
        if Int.random(in: 0..<4, using: &random) == 0 { query.keyPrefix = Array("s".utf8) }
        if Bool.random(using: &random) {
            query.contextBefore = Int.random(in: 0..<4, using: &random)
            query.contextAfter = Int.random(in: 0..<4, using: &random)
        }
        return query
    }

    @Test(
        "the pages of a random query concatenate to the unpaged result (G1)",
        arguments: 1...6 as ClosedRange<UInt64>)
    func joined(seed: UInt64) throws {
        var random = SeededGenerator(testSeed: seed)
        let test = TestNode()
        let client = TestRedisClient(test)
        for number in 0..<40 {
            let key = "\(number % 2 == 0 ? "s" : "t")/\(number)"
            #expect(client.call("SET", key, Self.value(&random, binary: false)) == "+OK\r\n")
        }
        for _ in 0..<12 {
            let query = Self.query(&random)
            let unpaged = try test.grep(query)
            #expect(unpaged.summary.cursor == nil && !unpaged.summary.limitReached)
            let pages = try pages(of: query, test, &random) {}
            #expect(join(pages) == join(unpaged.hits), "\(query)")
        }
    }

    @Test("the result is complete and ordered for any batch size (G1)", arguments: [1, 2, 7, 256])
    func batches(documents: Int) throws {
        let test = TestNode { $0.limits.searchBatchSize = documents }
        let client = TestRedisClient(test)
        let keys = (0..<60).map { "k\($0)" }
        for key in keys { #expect(client.call("SET", key, "needle of \(key)") == "+OK\r\n") }
        for output in [GrepQuery.Output.lines, .lineCounts] {
            var query = GrepQuery("needle")
            query.output = output
            let result = try test.grep(query)
            #expect(result.hits.map { "\($0.key)" } == keys.sorted())
            #expect(result.summary.isComplete)
        }
    }

    @Test("pages match the unpaged result for documents with NUL bytes")
    func binary() throws {
        var random = SeededGenerator(testSeed: 9)
        let test = TestNode()
        let client = TestRedisClient(test)
        for number in 0..<40 {
            #expect(
                client.call("SET", "k\(number)", Self.value(&random, binary: true)) == "+OK\r\n")
        }
        for _ in 0..<60 {
            var query = Self.query(&random)
            query.binary = [.skip, .report, .splitAtNUL].randomElement(using: &random)!
            let pages = try pages(of: query, test, &random) {}
            #expect(join(pages) == join(try test.grep(query).hits), "\(query)")
        }
    }

    @Test("unchanged documents appear exactly once despite writes between pages")
    func underWrites() throws {
        var random = SeededGenerator(testSeed: 4)
        let test = TestNode()
        let client = TestRedisClient(test)
        for number in 0..<60 {
            let key = "\(number % 3 == 0 ? "still" : "moving")/\(number)"
            #expect(client.call("SET", key, Self.value(&random, binary: false)) == "+OK\r\n")
        }
        for _ in 0..<20 {
            let query = Self.query(&random)
            let still = { (hits: [GrepHit]) in
                hits.filter { $0.key.bytes.starts(with: "still".utf8) }
            }
            let unpaged = still(try test.grep(query).hits)
            var writes = SeededGenerator(seed: random.next())
            let pages = try pages(of: query, test, &random) {
                let key = "moving/\(Int.random(in: 0..<90, using: &writes))"
                if Bool.random(using: &writes) {
                    _ = client.call("DEL", key)
                } else {
                    _ = client.call("SET", key, Self.value(&writes, binary: false))
                }
            }
            #expect(join(still(pages)) == join(unpaged), "\(query)")
        }
    }

    @Test("no cursor is returned when the last line exactly reaches the limit")
    func exact() throws {
        let test = TestNode()
        _ = TestRedisClient(test).call("SET", "k", "needle\nneedle\nneedle")
        var query = GrepQuery("needle")
        query.limit = 3
        #expect(try test.grep(query).summary.cursor == nil)
        query.limit = 2
        let page = try test.grep(query)
        #expect(page.hits.first?.lines.map(\.number) == [1, 2])
        #expect(page.summary.limitReached)
        query.cursor = page.summary.cursor
        let rest = try test.grep(query)
        #expect(rest.hits.first?.lines.map(\.number) == [3])
        #expect(rest.summary.cursor == nil && !rest.summary.limitReached)
        query.pattern = "other"
        #expect(throws: GrepCursor.queryMismatch) { try test.grep(query) }
    }

    @Test("later pages keep the age filter of the first page")
    func age() throws {
        let test = TestNode()
        let client = TestRedisClient(test)
        for key in ["a", "b", "c"] { _ = client.call("SET", key, "needle") }
        var query = GrepQuery("needle")
        query.limit = 1
        query.filter.notBefore = test.now.wall + .seconds(-60)
        var keys: [String] = []
        repeat {
            let page = try test.grep(query)
            keys += page.hits.map { "\($0.key)" }
            query.cursor = page.summary.cursor
            test.advance(.seconds(100))
            query.filter.notBefore = test.now.wall + .seconds(-60)
        } while query.cursor != nil
        #expect(keys == ["a", "b", "c"])
    }

    private func pages(
        of query: GrepQuery, _ test: TestNode, _ random: inout SeededGenerator,
        between: () -> Void
    ) throws -> [GrepHit] {
        var query = query
        var hits: [GrepHit] = []
        for _ in 0..<3000 {
            query.limit = Int.random(in: 1..<6, using: &random)
            let page = try test.grep(query)
            #expect(page.summary.limitReached == (page.summary.cursor != nil))
            let count =
                query.output == .lines
                ? page.hits.reduce(0) { $0 + $1.matchingLines } : page.hits.count
            #expect(page.summary.limitReached ? count == query.limit : count <= query.limit!)
            hits += page.hits
            guard let cursor = page.summary.cursor else { return hits }
            query.cursor = cursor
            between()
        }
        Issue.record("pagination did not terminate")
        return hits
    }

    /// Merges consecutive hits of the same document into one hit.
    private func join(_ hits: [GrepHit]) -> [GrepHit] {
        var documents: [GrepHit] = []
        for hit in hits {
            guard var last = documents.last, last.key == hit.key else {
                documents.append(hit)
                continue
            }
            last.matchingLines += hit.matchingLines
            last.matches += hit.matches
            last.lines += hit.lines
            last.binaryOffset = hit.binaryOffset
            documents[documents.count - 1] = last
        }
        return documents
    }
}

extension TestNode {
    /// Runs a grep to completion and returns its hits and summary.
    func grep(_ query: GrepQuery) throws(GrepvineError) -> (hits: [GrepHit], summary: GrepSummary) {
        let id = RequestID(session: 77, number: 1)
        var hits: [GrepHit] = []
        var request = Request.grep(query)
        while true {
            node.handle(.request(request, id, deadline: nil), at: now)
            var result: Response?
            while !node.effects.isEmpty {
                let effects = node.effects
                node.effects = []
                for effect in effects {
                    if case .reply(let response, id) = effect { result = response }
                    _ = search(effect)
                }
            }
            switch result {
            case .hits(let batch):
                hits += batch.hits
                if let summary = batch.summary { return (hits, summary) }
                request = .grepNext(stream: batch.stream)
            case .failure(let failure): throw failure
            default: throw GrepvineError.notApplied(.timedOut, "no answer")
            }
        }
    }
}
