import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage
import Testing

@testable import GrepvineScan
@testable import NodeTestSupport

struct SearchStopTests {
    private static let snapshot: [SegmentSnapshot] = {
        let bench = SearchBench(segmentSize: 4 << 20, unitSize: 8192)
        var random = SeededGenerator(seed: 8)
        let letters = Array("abcdefghijklmnopqrstuvwxyz  ".utf8)
        for (key, size) in [("a", 100), ("b", 120_000)] {
            let text = (0..<size).map { _ in letters.randomElement(using: &random) ?? 97 }
            bench.set(Key(key), text + Array("\nxyz 7\n".utf8))
        }
        return bench.snapshot(withIndex: false)
    }()

    private struct Outcome {
        var hits: [DocumentHit] = []
        var state = SearchState.inProgress
        var asked = 0
    }

    /// Searches until it is asked for the nth time whether that is enough.
    private func run(_ query: GrepQuery, stopAt most: Int = .max) throws -> Outcome {
        var search = try SnapshotSearch(
            SearchTask(
                id: 1, query: query, partitions: PartitionSet(Partition.all), after: nil,
                time: WallTime(milliseconds: 1), snapshot: Self.snapshot, timeout: .seconds(60),
                maxBytes: nil))
        var outcome = Outcome()
        while !outcome.state.isFinal {
            let report = search.report(
                shouldStop: {
                    outcome.asked += 1
                    return outcome.asked >= most
                }, shouldYield: { false })
            outcome.hits += report.hits
            outcome.state = report.state
        }
        return outcome
    }

    @Test(
        "a search can end in the midst of a document, of which it then returns nothing",
        arguments: [GrepQuery.Output.lines, .matchCounts, .lineCounts])
    func stops(_ output: GrepQuery.Output) throws {
        var query = GrepQuery("[a-q].{400}[A-Z]|yz \\d")
        query.output = output
        let whole = try run(query)
        #expect(whole.state == .complete && whole.hits.count == 2)
        let between = try run(GrepQuery("yz 7")).asked
        #expect(
            whole.asked > between + 4,
            "\(whole.asked), \(between): no more often than between documents")
        for most in stride(from: 1, through: whole.asked, by: max(1, whole.asked / 4)) {
            let part = try run(query, stopAt: most)
            #expect(part.state == .timedOut, "\(most) of \(whole.asked)")
            #expect(part.asked <= most + 8)
            #expect(whole.hits.starts(with: part.hits))
        }
    }
}
