import Foundation
import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage
import TestSupport
import Testing

@testable import NodeTestSupport

@Suite("Indexed search matches unindexed search", .long)
struct SearchIndexTests {
    private static let parts = [
        "needle", "hay", "stack", "Foo", "foo", "bar", "é", "É", "привет", "ПРИВЕТ", "ſ", "K",
        "\u{212a}", " ", " ", "\n", "\n", "\r\n", "0", "42", "int main(", ")", "a", "b", "x_y",
        "\u{10ffff}", "\t",
    ]
    private static let patterns = [
        "needle", "foo", "FOO", "foobar", "haystack", "^foo", "bar$", "^int main\\(", "foo|needle",
        "fo+bar", "(foo|bar)baz?", "привет", "x_y", "[0-9]+needle", "hay.*stack", "\\bfoo\\b",
        "a\\b", "", "^$", "[^a]foo", "needle[ \\t]*$", "nee(dle)?", "(hay|needle)(stack|foo)",
        "ab", "é", "no such text at all", "foo.bar", "42|int", "k", "s", "\\x{10ffff}foo",
        "[fF]oo[bB]ar", "(a|b|x_y){2}foo", "\r$", ".",
    ]

    private static func value(_ random: inout SeededGenerator) -> [UInt8] {
        var text: [UInt8] = []
        let length = Int.random(in: 0...9, using: &random) == 0 ? 3000 : 200
        for _ in 0..<Int.random(in: 0..<length / 3, using: &random) {
            if Int.random(in: 0..<40, using: &random) == 0 {
                text += [0xff, 0xc3, 0x00]
            } else {
                text += Array((parts.randomElement(using: &random) ?? "").utf8)
            }
        }
        return text
    }

    private static func key(_ random: inout SeededGenerator) -> GrepvineKey {
        let number = Int.random(in: 0..<150, using: &random)
        return GrepvineKey("\(number % 3 == 0 ? "foo" : "d")/needle\(number)")
    }

    private static func query(_ random: inout SeededGenerator) -> GrepQuery {
        var query = GrepQuery(patterns.randomElement(using: &random) ?? "")
        query.options.ignoresCase = Bool.random(using: &random)
        query.options.wholeWords = Int.random(in: 0..<6, using: &random) == 0
        query.options.inverted = Int.random(in: 0..<8, using: &random) == 0
        query.output = [.lines, .lines, .lineCounts, .keys].randomElement(using: &random) ?? .lines
        if Int.random(in: 0..<5, using: &random) == 0 { query.limitPerDocument = 2 }
        if Int.random(in: 0..<5, using: &random) == 0 { query.keyPrefix = Array("foo/".utf8) }
        if Int.random(in: 0..<3, using: &random) == 0 {
            query.contextBefore = 1
            query.contextAfter = 2
        }
        return query
    }

    /// Rounds per seed: 6 unless `GREPVINE_INDEX_ROUNDS` is set.
    private static let rounds =
        ProcessInfo.processInfo.environment["GREPVINE_INDEX_ROUNDS"].flatMap { Int($0) } ?? 6

    @Test(
        "results match under writes and deletes before, during and after indexing",
        arguments: 1...4 as ClosedRange)
    func underWrites(seed: UInt64) throws {
        var random = SeededGenerator(testSeed: seed)
        let fixture = SearchFixture(blockSize: seed % 2 == 0 ? 256 : 2048, seed: seed)
        var skipped: UInt64 = 0
        for _ in 0..<Self.rounds {
            for _ in 0..<Int.random(in: 1..<120, using: &random) {
                let key = Self.key(&random)
                if Int.random(in: 0..<6, using: &random) == 0 {
                    fixture.delete(key)
                } else {
                    fixture.set(key, Self.value(&random))
                }
                if Int.random(in: 0..<30, using: &random) == 0 { fixture.scheduleIndexing() }
                if Int.random(in: 0..<30, using: &random) == 0 { fixture.finishOne() }
            }
            if Int.random(in: 0..<3, using: &random) == 0 { fixture.indexAll() }
            skipped += try expectSame(fixture, &random)
        }
        #expect(fixture.attached > 2)
        #expect(skipped > 0)
    }

    /// Checks random queries with and without the index; returns the bytes that the index skipped.
    private func expectSame(
        _ fixture: SearchFixture, _ random: inout SeededGenerator
    ) throws -> UInt64 {
        var skipped: UInt64 = 0
        let indexed = fixture.snapshot(withIndex: true)
        let plain = fixture.snapshot(withIndex: false)
        let queries = (0..<8).map { _ in Self.query(&random) }
        let expected = try queries.map { try fixture.expected($0) }
        // Later writes must not affect the snapshots.
        for _ in 0..<30 { fixture.set(Self.key(&random), Self.value(&random)) }
        fixture.indexAll()
        for (query, hits) in zip(queries, expected) {
            let with = try SearchFixture.run(query, indexed)
            let without = try SearchFixture.run(query, plain)
            #expect(with.hits == hits, "\(query)")
            #expect(without.hits == hits, "\(query)")
            #expect(with.work.scannedBytes <= without.work.scannedBytes)
            skipped +=
                without.work.scannedBytes - min(without.work.scannedBytes, with.work.scannedBytes)
        }
        return skipped
    }

    @Test("a search covers only the requested partitions and the keys after its cursor")
    func parts() throws {
        var random = SeededGenerator(testSeed: 77)
        let fixture = SearchFixture()
        for number in 0..<400 { fixture.set(GrepvineKey("key\(number)"), Self.value(&random)) }
        fixture.indexAll()
        let partitions = PartitionSet(Partition.all.filter { $0.number % 3 == 1 })
        for pattern in Self.patterns {
            let query = GrepQuery(pattern)
            let found = try SearchFixture.run(
                query, fixture.snapshot(withIndex: true), partitions: partitions, after: "key2")
            let hits = try fixture.expected(query, partitions: partitions, after: "key2")
            #expect(found.hits == hits, "\(pattern)")
        }
    }

    @Test("a search runs in key order and stops early for a limit or a prefix")
    func stopsEarly() throws {
        let fixture = SearchFixture(segmentSize: 1 << 20, blockSize: 8192)
        for number in 0..<4000 {
            let words = (0..<200).map { "word\((number * 7 + $0 * 13) % 500)" }
            let lines = words.joined(separator: number % 2 == 0 ? " " : "\n")
            fixture.set(GrepvineKey("k\(number * 7919 % 4000)/x"), Array(lines.utf8))
        }
        for number in stride(from: 0, to: 4000, by: 9) {
            fixture.delete(GrepvineKey("k\(number)/x"))
        }
        fixture.indexAll()
        fixture.set("k2000/x", Array("word1 is here, too".utf8))
        let snapshot = fixture.snapshot(withIndex: true)
        for (pattern, limit) in [("word1", 10), ("w.rd[17]", 3), ("word499", 500), ("w?x", 40)] {
            for output in [GrepQuery.Output.lines, .lineCounts, .keys] {
                var query = GrepQuery(pattern)
                query.output = output
                let all = try SearchFixture.run(query, snapshot).hits
                query.limit = limit
                let (hits, work) = try SearchFixture.run(query, snapshot)
                let found = output == .lines ? hits.reduce(0) { $0 + $1.matchingLines } : hits.count
                #expect(hits.map(\.key) == all.prefix(hits.count).map(\.key))
                #expect(found > limit || hits.count == all.count)
                if limit <= 10 { #expect(work.scannedBytes < 1_000_000, "\(pattern)") }
            }
        }
        var query = GrepQuery("w.rd1")
        query.keyPrefix = Array("k39".utf8)
        let (hits, work) = try SearchFixture.run(query, snapshot)
        #expect(hits == (try fixture.expected(query)))
        #expect(work.scannedBytes < 1_500_000)
        let rest = try SearchFixture.run(query, snapshot, after: "k395/x")
        #expect(rest.hits == (try fixture.expected(query, after: "k395/x")))
    }

    @Test("the index skips most bytes when the pattern is rare")
    func selective() throws {
        let fixture = SearchFixture(segmentSize: 1 << 20, blockSize: 8192)
        for number in 0..<3000 {
            let words = (0..<40).map { "word\((number * 7 + $0 * 13) % 500)" }
            fixture.set(GrepvineKey("key\(number)"), Array(words.joined(separator: " ").utf8))
        }
        fixture.set("rare", Array("somewhere a needle\n".utf8))
        fixture.indexAll()
        let found = try SearchFixture.run(GrepQuery("needle"), fixture.snapshot(withIndex: true))
        #expect(found.hits.map(\.key) == ["rare"])
        #expect(found.work.scannedBytes < 100_000)
        #expect(found.work.skippedBytes > 900_000)
        let none = try SearchFixture.run(GrepQuery("nowhere"), fixture.snapshot(withIndex: true))
        #expect(none.hits == [])
        #expect(none.work.candidateBlocks == 0)
        let scan = try SearchFixture.run(GrepQuery("w..d"), fixture.snapshot(withIndex: true))
        #expect(scan.work.scannedBytes > 900_000)
        #expect(scan.hits.count == 3000)
    }
}
