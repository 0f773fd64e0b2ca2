import Dispatch
import Foundation
import GrepvineDistCore
import GrepvineSearch
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineScan
@testable import GrepvineStorage
@testable import NodeTestSupport

/// Workers that take the jobs in turn, beginning with worker 1, on new threads in every round.
private final class ThreadWorkers: SearchWorkers, @unchecked Sendable {
    // Sendable: the fields change only while no other thread runs.
    let count = 3
    let minBytes = 0
    /// The highest number of jobs in one round.
    private(set) var maxJobs = 0
    private let lock = NSLock()
    private var lockedSignal = SearchSignal.proceed
    var signal: SearchSignal {
        get { lock.withLock { lockedSignal } }
        set { lock.withLock { lockedSignal = newValue } }
    }
    private var body: ((Int, Int) -> Void)?

    func run(jobs: Int, _ body: (_ job: Int, _ worker: Int) -> Void, whileWaiting: () -> Void) {
        maxJobs = max(maxJobs, jobs)
        let group = DispatchGroup()
        withoutActuallyEscaping(body) { body in
            self.body = body
            for worker in 1..<count {
                group.enter()
                Thread.detachNewThread {
                    self.runShare(of: jobs, as: worker)
                    group.leave()
                }
            }
            runShare(of: jobs, as: 0)
            while group.wait(timeout: DispatchTime.now() + 0.001) == .timedOut { whileWaiting() }
            self.body = nil
        }
    }

    func yield(worker: Int) {}

    private func runShare(of jobs: Int, as worker: Int) {
        for job in 0..<jobs where (job + 1) % count == worker { body?(job, worker) }
    }
}

@Suite("Searching on several threads")
struct ParallelSearchTests {
    /// Stores chunked lists, and enough strings for every worker to be interrupted in a segment.
    private static func fixture(compresses: Bool) -> SearchFixture {
        let fixture = SearchFixture(segmentSize: 1 << 18, compresses: compresses)
        let filler = String(repeating: "hay ", count: 400)
        let client = TestRedisClient(TestNode { $0.limits.chunkSize = 256 })
        let elements: [String] = (0..<60).map {
            $0 % 25 == 7 ? "needle\($0)" : "some element \($0)"
        }
        for key in ["t1:list", "t4:list"] { _ = client.complete(["RPUSH", key] + elements) }
        var records: [RecordView] = []
        let source = client.test.node.store.snapshot()
        defer { withExtendedLifetime(source) {} }
        for segment in source {
            segment.forEachRecord { record in
                records.append(record)
                return true
            }
        }
        for step in 0..<600 {
            let number = step * 7919 % 600
            let word = number % 3 == 0 ? "needle" : "straw"
            fixture.set(
                GrepvineKey("t\(number % 7):\(number)"), Array("\(filler)\n\(word)\(number)".utf8))
            guard step % 10 == 0, let record = records.popLast() else { continue }
            let hash = fixture.store.hash(of: record)
            _ = fixture.store.merge(record, hash: hash)
        }
        precondition(records.isEmpty)
        if compresses { fixture.compressAll() }
        fixture.indexEverySegment(blockSize: 8192)
        return fixture
    }

    private static var queries: [GrepQuery] {
        var queries = [GrepQuery](repeating: GrepQuery("needle[0-9]"), count: 8)
        queries[1].output = .keysWithoutMatch
        queries[2].limit = 5
        queries[3].limit = 3
        queries[3].consistency = .quorum
        queries[4].order = .oldestFirst
        queries[5].order = .newestFirst
        queries[5].limit = 40
        queries[6].grouping = .prefix
        queries[7].grouping = .match
        for index in queries.indices { queries[index].prepareForCounting() }
        return queries
    }

    private static func run(
        _ query: GrepQuery, _ snapshot: [SegmentSnapshot], on workers: (any SearchWorkers)? = nil,
        yields: Bool = false, shouldStop: () -> Bool = { false }
    ) throws -> (hits: [GrepHit], last: SearchResultBatch) {
        let task = SearchTask(
            id: 1, query: query, partitions: PartitionSet(Partition.all),
            time: ChangeMatchFixture.time, snapshot: snapshot, timeout: .seconds(600))
        var search = try SnapshotSearch(task, workers: workers)
        var hits: [GrepHit] = []
        while true {
            let report = search.report(shouldStop: shouldStop, shouldYield: { yields })
            hits += report.hits
            if report.state.isFinal { return (hits, report) }
        }
    }

    @Test(
        "workers change neither the hits, nor their order, nor the counts", .long,
        arguments: [false, true], [false, true])
    func sameResults(withIndex: Bool, compresses: Bool) throws {
        let snapshot = Self.fixture(compresses: compresses).snapshot(withIndex: withIndex)
        let workers = ThreadWorkers()
        for (number, query) in Self.queries.enumerated() {
            let expected = try Self.run(query, snapshot)
            #expect(!expected.hits.isEmpty, "query \(number)")
            if number == 0 {
                #expect(expected.hits.count == 202)
                #expect((expected.last.work.indexedBytes > 0) == withIndex)
            }
            for yields in [false, true] {
                let (hits, last) = try Self.run(query, snapshot, on: workers, yields: yields)
                #expect(last.state == .complete)
                #expect(hits == expected.hits, "query \(number), yields: \(yields)")
                // A sweep skips documents without counting them, but not compressed ones.
                guard query.limit == nil, compresses else { continue }
                #expect(last.work.documents == expected.last.work.documents, "query \(number)")
            }
        }
        let maxJobs = workers.maxJobs
        let wanted = compresses ? 1 : workers.count
        #expect(maxJobs >= wanted)
    }

    @Test("a search that is stopped while workers run ends without a gap in its hits")
    func stops() throws {
        let snapshot = Self.fixture(compresses: false).snapshot(withIndex: false)
        let query = GrepQuery("needle")
        let workers = ThreadWorkers()
        let all = try Self.run(query, snapshot).hits
        let (hits, last) = try Self.run(query, snapshot, on: workers) { workers.maxJobs > 0 }
        #expect(last.state == .timedOut)
        #expect(hits.count < all.count && all.starts(with: hits))
    }
}
