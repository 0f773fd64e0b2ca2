import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineSimulation

@Suite("Grep pagination while nodes fail and restart", .long)
struct GrepPagesTests {
    private static func documents(_ random: inout SeededGenerator) -> [(String, [UInt8])] {
        let vocabulary = ["needle", "hay", "stack", "barn", ""]
        return (0..<60).map { number in
            let lines = (0..<Int.random(in: 1..<14, using: &random)).map { _ in
                "\(vocabulary[Int.random(in: 0..<5, using: &random)]) \(number)"
            }
            return ("doc/\(number)", Array(lines.joined(separator: "\n").utf8))
        }
    }

    private static func query(_ random: inout SeededGenerator) -> GrepQuery {
        var query = GrepQuery(
            ["needle", "hay|stack", "n", "[0-9]$", "barn 1"].randomElement(using: &random)!)
        query.output = [.lines, .lines, .lineCounts, .keys].randomElement(using: &random)!
        if Bool.random(using: &random) {
            query.contextBefore = 1
            query.contextAfter = 2
        }
        if Int.random(in: 0..<4, using: &random) == 0 { query.limitPerDocument = 3 }
        query.options.inverted = Int.random(in: 0..<4, using: &random) == 0
        return query
    }

    @Test(
        "the concatenated pages equal the unpaginated result (G1)",
        arguments: 1...2 as ClosedRange<UInt64>)
    func joined(seed: UInt64) throws {
        var random = SeededGenerator(testSeed: seed)
        let cluster = try SimulatedGrepCluster(seed: seed, Self.documents(&random))
        var pages = 0
        for _ in 0..<3 {
            var query = Self.query(&random)
            for index in 0..<3 where !cluster.isUp(index) { cluster.restart(index) }
            let unpaged = try #require(try completePage(query, cluster, &random))
            var hits: [GrepHit] = []
            repeat {
                if Int.random(in: 0..<4, using: &random) == 0 {
                    killOrRestartNode(cluster, &random)
                }
                query.limit = Int.random(in: 1..<20, using: &random)
                let page = try #require(try completePage(query, cluster, &random))
                hits += page.hits
                query.cursor = page.cursor
                pages += 1
            } while query.cursor != nil && pages < 2000
            #expect(JoinedHits(hits) == JoinedHits(unpaged.hits), "\(query)")
        }
        #expect(pages > 6)
    }

    /// Restarts the node that is down, or else kills one, so that at least two stay up.
    private func killOrRestartNode(_ cluster: SimulatedGrepCluster, _ random: inout SeededGenerator)
    {
        if let index = (0..<3).first(where: { !cluster.isUp($0) }) {
            cluster.restart(index)
        } else {
            cluster.kill(Int.random(in: 0..<3, using: &random))
        }
    }

    /// Retries on random nodes until a page is complete, as a client would.
    private func completePage(
        _ query: GrepQuery, _ cluster: SimulatedGrepCluster, _ random: inout SeededGenerator
    ) throws -> (hits: [GrepHit], cursor: String?)? {
        for _ in 0..<10 {
            let up = (0..<3).filter { cluster.isUp($0) }
            if let page = try cluster.page(query, at: up.randomElement(using: &random)!) {
                return page
            }
            cluster.advance()
        }
        return nil
    }
}

/// A list of hits in which the parts of a document that spans pages are merged.
private struct JoinedHits: Equatable {
    private struct Document: Equatable {
        var key: GrepvineKey
        var version: GrepvineVersion
        var matchingLines: Int
        var lines: [GrepHit.Line]
    }

    private var documents: [Document] = []

    init(_ hits: [GrepHit]) {
        for hit in hits {
            if let last = documents.last, last.key == hit.key {
                documents[documents.count - 1].matchingLines += hit.matchingLines
                documents[documents.count - 1].lines += hit.lines
            } else {
                documents.append(
                    Document(
                        key: hit.key, version: hit.version, matchingLines: hit.matchingLines,
                        lines: hit.lines))
            }
        }
    }
}
