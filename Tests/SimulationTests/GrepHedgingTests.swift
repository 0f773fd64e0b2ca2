import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineNodeCore
@testable import GrepvineSimulation

@Suite("Hedged searches while an owner is paused", .long)
struct GrepHedgingTests {
    /// Returns a cluster with enough data for several batches per owner, and each document's line
    /// count.
    private static func cluster(seed: UInt64) throws -> (SimulatedGrepCluster, [GrepvineKey: Int]) {
        var lines: [GrepvineKey: Int] = [:]
        let documents = (0..<45).map { number -> (String, [UInt8]) in
            let count = 600 + number * 7
            lines[GrepvineKey("doc/\(number)")] = count
            let text = (0..<count).map { "a needle \(number) \($0) in some hay\n" }
            return ("doc/\(number)", Array(text.joined().utf8))
        }
        return (try SimulatedGrepCluster(seed: seed, documents), lines)
    }

    @Test("hedging completes a grep long before the paused owner is declared dead (G2)")
    func stopped() throws {
        let (cluster, lines) = try Self.cluster(seed: 1)
        for delay in [Int64(0), 1_000_000, 4_000_000, 9_000_000] {
            let result = try cluster.grep(
                GrepQuery("needle"), at: 0, pausing: 1, after: delay, for: 20_000_000_000)
            #expect(result.summary?.isComplete == true)
            #expect(Self.counts(result.hits) == lines)
            #expect(result.elapsed < 700_000_000, "\(result.elapsed)")
        }
        let metrics = try #require(cluster.metrics(0))
        #expect(metrics.grep.hedges > 0 && metrics.grep.hedges == metrics.grep.hedgesWon)
        #expect(metrics.grep.replans == 0)
        #expect(cluster.violations == [])
    }

    @Test(
        "each hit appears once whichever search wins, even with frame loss (G1, G2)",
        arguments: [2, 4] as [UInt64])
    func races(seed: UInt64) throws {
        // Seeds equal to 3 modulo 4 enable eviction, which would remove documents.
        var random = SeededGenerator(testSeed: seed)
        let (cluster, lines) = try Self.cluster(seed: seed)
        var completeCount = 0
        for round in 0..<16 {
            let victim = Int.random(in: 0..<3, using: &random)
            // Some pauses end before the hedged search finishes and some after.
            let result = try cluster.grep(
                GrepQuery("needle"), at: (victim + 1) % 3, pausing: victim,
                after: .random(in: 0...12_000_000, using: &random),
                for: .random(in: 200_000_000...300_000_000, using: &random),
                loss: round % 2 == 0 ? 0 : 0.1)
            #expect(Set(result.hits.map(\.key)).count == result.hits.count)
            guard let summary = result.summary, summary.isComplete else { continue }
            completeCount += 1
            #expect(Self.counts(result.hits) == lines)
        }
        #expect(completeCount >= 8)
        #expect(cluster.violations == [])
        let metrics = (0..<3).compactMap { cluster.metrics($0)?.grep }
        let hedges = metrics.reduce(0) { $0 + $1.hedges }
        let won = metrics.reduce(0) { $0 + $1.hedgesWon }
        #expect(won > 0 && won < hedges, "\(won) of \(hedges)")
    }

    private static func counts(_ hits: [GrepHit]) -> [GrepvineKey: Int] {
        Dictionary(hits.map { ($0.key, $0.matchingLines) }) { $0 + $1 }
    }
}
