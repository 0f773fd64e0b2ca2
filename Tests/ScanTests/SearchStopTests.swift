import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineScan
@testable import NodeTestSupport

@Suite(.long)
struct SearchStopTests {
    private static let snapshot: [SegmentSnapshot] = {
        let fixture = SearchFixture(segmentSize: 4 << 20, blockSize: 8192)
        var random = SeededGenerator(testSeed: 8)
        let letters = Array("abcdefghijklmnopqrstuvwxyz  ".utf8)
        for (key, size) in [("a", 100), ("b", 120_000)] {
            let text = (0..<size).map { _ in letters.randomElement(using: &random) ?? 97 }
            fixture.set(GrepvineKey(key), text + Array("\nxyz 7\n".utf8))
        }
        return fixture.snapshot(withIndex: false)
    }()

    private struct Outcome {
        var hits: [GrepHit] = []
        var state = SearchState.inProgress
        var stopChecks = 0
    }

    /// Runs `query` and makes `shouldStop` return true from its `maxChecks`th call on.
    private func run(_ query: GrepQuery, stopAt maxChecks: Int = .max) throws -> Outcome {
        var search = try SnapshotSearch(
            SearchTask(
                id: 1, query: query, partitions: PartitionSet(Partition.all), after: nil,
                time: GrepvineTime(milliseconds: 1), snapshot: Self.snapshot, timeout: .seconds(60),
                maxBytes: nil))
        var outcome = Outcome()
        while !outcome.state.isFinal {
            let report = search.report(
                shouldStop: {
                    outcome.stopChecks += 1
                    return outcome.stopChecks >= maxChecks
                }, shouldYield: { false })
            outcome.hits += report.hits
            outcome.state = report.state
        }
        return outcome
    }

    @Test(
        "a search can stop inside a document and then returns no hits from it",
        arguments: [GrepQuery.Output.lines, .matchCounts, .lineCounts])
    func stops(_ output: GrepQuery.Output) throws {
        var query = GrepQuery("[a-q].{400}[A-Z]|yz \\d")
        query.output = output
        let complete = try run(query)
        #expect(complete.state == .complete && complete.hits.count == 2)
        let between = try run(GrepQuery("yz 7")).stopChecks
        #expect(
            complete.stopChecks > between + 4,
            "\(complete.stopChecks), \(between): shouldStop is checked only between documents")
        for maxChecks in stride(
            from: 1, through: complete.stopChecks, by: max(1, complete.stopChecks / 4))
        {
            let partial = try run(query, stopAt: maxChecks)
            #expect(partial.state == .timedOut, "\(maxChecks) of \(complete.stopChecks)")
            #expect(partial.stopChecks <= maxChecks + 8)
            #expect(complete.hits.starts(with: partial.hits))
        }
    }
}
