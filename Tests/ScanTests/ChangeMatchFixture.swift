import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineScan
@testable import NodeTestSupport

/// A store and a `ChangeMatcher` whose clock advances by a fixed step whenever it is read.
final class ChangeMatchFixture {
    let stored: SearchFixture
    let matcher = ChangeMatcher()
    var clockStep = Duration.zero
    /// The followers of each task, by its ID.
    private var followers: [[UInt64]] = []
    private var now = Instant(nanoseconds: 0)

    static let time = TestNode.start + .seconds(5)

    init(compresses: Bool = false, segmentSize: Int = 1 << 20) {
        stored = SearchFixture(segmentSize: segmentSize, compresses: compresses)
    }

    /// Runs commands on a node with small chunks, and copies the records that `includes` accepts.
    func store(_ commands: [[String]], where includes: (RecordView) -> Bool = { _ in true }) {
        let client = TestRedisClient(TestNode { $0.limits.chunkSize = 256 })
        for command in commands { #expect(!client.complete(command).hasPrefix("-")) }
        for segment in client.test.node.store.snapshot() {
            segment.forEachRecord { record in
                let hash = stored.store.hash(of: record)
                return !includes(record) || stored.store.merge(record, hash: hash) == .accepted
            }
        }
    }

    /// Registers each query under its index.
    func follow(_ queries: [GrepQuery]) {
        for (id, query) in queries.enumerated() { matcher.submit(.follow(UInt64(id), query)) }
    }

    /// Returns a task in which the position of each key is its index.
    func task(_ keys: [GrepvineKey], for followers: Range<Int>, maxHits: Int = .max)
        -> ChangeMatchTask
    {
        var task = ChangeMatchTask(id: UInt64(self.followers.count), time: Self.time)
        for (position, key) in keys.enumerated() {
            guard let record = stored.store.find(key) else { continue }
            task.add(record, position: UInt64(position), in: stored.store)
        }
        task.followers = followers.map {
            ChangeMatchTask.Follower(id: UInt64($0), start: 0, maxHits: maxHits, maxBytes: .max)
        }
        self.followers.append(task.followers.map(\.id))
        return task
    }

    /// Runs the matcher until it is idle, and returns the outcomes in the order of their arrival.
    ///
    /// - Parameter poll: Called with the outcomes so far, whenever the matcher polls its node.
    func run(_ task: ChangeMatchTask, poll: ([ChangeMatchOutcome]) -> Void = { _ in })
        -> [ChangeMatchOutcome]
    {
        var outcomes: [ChangeMatchOutcome] = []
        matcher.submit(.match(task))
        while matcher.hasWork {
            matcher.advance(
                clock: {
                    now = now + clockStep
                    return now
                },
                exchange: {
                    outcomes += $0.flatMap(self.outcomes(in:))
                    poll(outcomes)
                })
        }
        return outcomes
    }

    /// Returns the outcomes of a report, including the empty ones that it only implies.
    private func outcomes(in report: ChangeMatchReport) -> [ChangeMatchOutcome] {
        guard let pending = report.pending else { return report.outcomes }
        let named = Set(pending + report.outcomes.map(\.follower))
        let others = followers[Int(report.task)].filter { !named.contains($0) }
        return report.outcomes + others.map { ChangeMatchOutcome(follower: $0) }
    }

    /// Returns the hits of an ordinary grep of the whole store.
    func grep(_ query: GrepQuery) throws -> [GrepHit] {
        var search = try SnapshotSearch(
            SearchTask(
                id: 1, query: query, partitions: PartitionSet(Partition.all), time: Self.time,
                snapshot: stored.store.snapshot(), timeout: .seconds(600)))
        var hits: [GrepHit] = []
        while true {
            let report = search.report(shouldStop: { false }, shouldYield: { false })
            hits += report.hits.filter { $0.matchingLines > 0 || $0.encodings.isUnreadable }
            if report.state.isFinal { return hits }
        }
    }
}
