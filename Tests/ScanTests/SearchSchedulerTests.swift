import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineScan
@testable import NodeTestSupport

@Suite("Identical searches share one scan", .long)
struct SearchSchedulerTests {
    private let fixture = SearchFixture(segmentSize: 1 << 14)
    private static let now = Instant(nanoseconds: 1_000_000_000)

    init() {
        for number in 0..<200 {
            let text = (0..<40).map { "line \($0) of \(number), a needle\n" }.joined()
            fixture.set(GrepvineKey("k\(number)"), Array(text.utf8))
        }
    }

    private func task(
        _ id: UInt64, _ query: GrepQuery = GrepQuery("needle"), timeout: Duration = .seconds(60),
        time: Int64 = 1, maxBytes: Int? = nil, batchSize: Int = 256
    ) -> SearchTask {
        SearchTask(
            id: id, query: query, partitions: PartitionSet(Partition.all), after: nil,
            time: GrepvineTime(milliseconds: time), snapshot: fixture.store.snapshot(),
            timeout: timeout,
            maxBytes: maxBytes, maxBatchDocuments: batchSize)
    }

    @Test("a search at QUORUM does not join a scan that began at an earlier time (G5)")
    func quorumSearchJoins() {
        var query = GrepQuery("needle")
        query.consistency = .one
        #expect(task(2, query, time: 2).mayJoin(task(1, query)))
        query.consistency = nil
        var lasting = task(2, query, time: 2)
        lasting.hasExpiringValues = false
        #expect(lasting.mayJoin(task(1, query)))
        #expect(task(2, query).mayJoin(task(1, query)))
        #expect(!task(2, query, time: 2).mayJoin(task(1, query)))
    }

    /// The hits and final report of each search, by search ID.
    private struct Outcome {
        var hits: [UInt64: [GrepHit]] = [:]
        var last: [UInt64: SearchResultBatch] = [:]

        mutating func take(_ reports: [SearchResultBatch]) {
            for report in reports {
                hits[report.id, default: []] += report.hits
                if report.state.isFinal { last[report.id] = report }
            }
        }

        /// The number of searches that ran their own scan.
        var scanCount: Int { last.values.count { !$0.isShared && !$0.isCancelled } }
    }

    /// Advances the scheduler until it has no more work.
    private func work(
        _ scheduler: inout SearchScheduler, _ outcome: inout Outcome, now: Instant = now
    ) {
        while scheduler.hasWork { outcome.take(scheduler.advance(clock: { now })) }
    }

    private func finish(
        _ scheduler: inout SearchScheduler, _ outcome: inout Outcome, _ ids: [UInt64]
    ) {
        while let id = ids.first(where: { outcome.last[$0] == nil }) {
            scheduler.requestBatch(id)
            work(&scheduler, &outcome)
        }
    }

    @Test("identical searches scan once, and each gets all hits in order at its own pace (G3)")
    func many() throws {
        var random = SeededGenerator(testSeed: 3)
        var scheduler = SearchScheduler()
        var outcome = Outcome()
        let ids = Array(1...150 as ClosedRange<UInt64>)
        for id in ids { scheduler.submit(task(id), now: Self.now) }
        var open = ids
        while !open.isEmpty {
            for report in scheduler.advance(clock: { Self.now }) { outcome.take([report]) }
            open.removeAll { outcome.last[$0] != nil }
            if let id = open.randomElement(using: &random) { scheduler.requestBatch(id) }
        }
        let alone = try SearchFixture.run(GrepQuery("needle"), fixture.store.snapshot())
        #expect(alone.hits.count == 200)
        for id in ids { #expect(outcome.hits[id] == alone.hits) }
        #expect(outcome.scanCount == 1)
        #expect(!scheduler.hasWork)
    }

    @Test("the scheduler prefetches exactly one batch per search")
    func prefetch() {
        var scheduler = SearchScheduler()
        func made() -> Int {
            var count = 0
            while scheduler.hasWork { count += scheduler.advance(clock: { Self.now }).count }
            return count
        }
        scheduler.submit(task(1, batchSize: 16), now: Self.now)
        #expect(made() == 2)
        scheduler.requestBatch(1)
        #expect(made() == 1)
        for _ in 0..<5 { scheduler.requestBatch(1) }
        #expect(made() == 2)
        // A search that shares the scan has its own prefetch.
        scheduler.submit(task(2, batchSize: 16), now: Self.now)
        #expect(made() == 2)
    }

    @Test("batches grow for a fast reader, and shrink when it pauses")
    func batchSizes() {
        var scheduler = SearchScheduler()
        var time = Self.now
        var sizes = [Int]()
        scheduler.submit(task(1, batchSize: 16), now: time)
        for pause in [0, 0, 0, 0, 0, 1, 0] {
            time = time + .seconds(pause)
            scheduler.requestBatch(1)
            sizes += scheduler.advance(clock: { time }).map(\.hits.count)
        }
        #expect(sizes == [2, 4, 8, 16, 16, 2, 4])
    }

    @Test("a late search joins a scan from its beginning if nothing was written since (G3)")
    func late() throws {
        var scheduler = SearchScheduler()
        var outcome = Outcome()
        scheduler.submit(task(1), now: Self.now)
        work(&scheduler, &outcome)
        #expect(outcome.last[1] == nil && !outcome.hits[1]!.isEmpty)
        scheduler.submit(task(2), now: Self.now)
        work(&scheduler, &outcome)
        #expect(outcome.hits[2] == outcome.hits[1])
        finish(&scheduler, &outcome, [2, 1])
        #expect(outcome.hits[2] == outcome.hits[1] && outcome.hits[1]?.count == 200)
        #expect(outcome.scanCount == 1)
    }

    @Test("a search submitted after a write sees that write")
    func fresh() throws {
        var scheduler = SearchScheduler()
        var outcome = Outcome()
        scheduler.submit(task(1), now: Self.now)
        fixture.set("new1", Array("needle".utf8))
        // The scan has not started, so both searches see the new key.
        scheduler.submit(task(2), now: Self.now)
        work(&scheduler, &outcome)
        fixture.set("new2", Array("needle".utf8))
        scheduler.submit(task(3), now: Self.now)
        fixture.set("new3", Array("needle".utf8))
        scheduler.submit(task(4), now: Self.now)
        finish(&scheduler, &outcome, [1, 2, 3, 4])
        #expect([1, 2, 3, 4].map { outcome.hits[$0]?.count } == [201, 201, 203, 203])
        #expect(outcome.scanCount == 2)
    }

    @Test("an identical search with a newer snapshot waits for the scan in progress")
    func queuedBehindOlderScan() throws {
        var scheduler = SearchScheduler()
        var outcome = Outcome()
        var query = GrepQuery("no such text")
        query.output = .keys
        // The clock advances fast enough to end a time slice after each segment.
        var time = Self.now
        func clock() -> Instant {
            time = time + .milliseconds(300)
            return time
        }
        scheduler.submit(task(1, query, timeout: .seconds(6000)), now: time)
        outcome.take(scheduler.advance(clock: clock))
        #expect(outcome.last[1] == nil)
        fixture.set("new", Array("no such text".utf8))
        scheduler.submit(task(2, query, timeout: .seconds(6000)), now: time)
        var heartbeats = 0
        while outcome.last[1] == nil {
            scheduler.requestBatch(1)
            scheduler.requestBatch(2)
            let made = scheduler.advance(clock: clock)
            heartbeats += made.count { $0.id == 2 }
            outcome.take(made)
            #expect(outcome.last[2] == nil)
        }
        // The waiting search received heartbeats throughout.
        #expect(heartbeats > 2)
        while outcome.last[2] == nil {
            scheduler.requestBatch(2)
            outcome.take(scheduler.advance(clock: clock))
        }
        #expect(outcome.hits[1] == [] && outcome.hits[2]?.map(\.key) == ["new"])
        #expect(outcome.scanCount == 2)
    }

    @Test("a queued search gets a heartbeat twice a second and is eventually served")
    func heartbeatsWhileQueued() {
        var scheduler = SearchScheduler()
        var time = Self.now
        let ids = Array(1...40 as ClosedRange<UInt64>)
        for id in ids { scheduler.submit(task(id, GrepQuery("needle \(id)|e{\(id)}")), now: time) }
        var lastReportTime = Dictionary(uniqueKeysWithValues: ids.map { ($0, time) })
        var served: Set<UInt64> = []
        while served.count < ids.count, time < Self.now + .seconds(60) {
            // Each turn uses its entire time slice.
            time = time + .milliseconds(500)
            for report in scheduler.advance(clock: { time }) {
                lastReportTime[report.id] = report.state.isFinal ? nil : time
                scheduler.requestBatch(report.id)
                if report.state.isFinal || !report.hits.isEmpty { served.insert(report.id) }
            }
            #expect(lastReportTime.values.allSatisfy { time - $0 <= .seconds(1) })
        }
        #expect(served.count == ids.count)
        #expect(time <= Self.now + .milliseconds(500 * (ids.count + 1)), "in turns")
    }

    @Test("a shared scan continues when its first search is cancelled or another one stalls")
    func cancellation() throws {
        var scheduler = SearchScheduler()
        var outcome = Outcome()
        for id in [1, 2, 3] as [UInt64] { scheduler.submit(task(id), now: Self.now) }
        let cancelled = scheduler.cancel(1)
        let report = try #require(cancelled)
        #expect(report.isCancelled && report.work == SearchStats())
        finish(&scheduler, &outcome, [2])
        #expect(outcome.hits[2]?.count == 200)
        #expect(outcome.last[3] == nil)
        finish(&scheduler, &outcome, [3])
        #expect(outcome.hits[3] == outcome.hits[2])
        #expect(outcome.scanCount == 1)
        let late = scheduler.cancel(3)
        #expect(late?.id == nil)
    }

    @Test("searches with different queries or byte limits do not share a scan")
    func different() {
        var scheduler = SearchScheduler()
        var outcome = Outcome()
        var insensitive = GrepQuery("needle")
        insensitive.options.ignoresCase = true
        scheduler.submit(task(1), now: Self.now)
        scheduler.submit(task(2, insensitive), now: Self.now)
        var few = GrepQuery("needle")
        few.maxBytes = 1
        scheduler.submit(task(3, few, maxBytes: 1), now: Self.now)
        finish(&scheduler, &outcome, [1, 2, 3])
        #expect(outcome.scanCount == 3)
        #expect(outcome.last[3]?.state == .byteLimitReached && outcome.last[1]?.state == .complete)
    }

    @Test("searches that share a scan time out independently")
    func deadlines() {
        var scheduler = SearchScheduler()
        var outcome = Outcome()
        scheduler.submit(task(1, timeout: .seconds(1)), now: Self.now)
        scheduler.submit(task(2, timeout: .seconds(9)), now: Self.now)
        work(&scheduler, &outcome, now: Self.now + .seconds(2))
        #expect(outcome.last[1]?.state == .timedOut)
        scheduler.requestBatch(2)
        work(&scheduler, &outcome, now: Self.now + .seconds(2))
        #expect(outcome.hits[2]?.isEmpty == false && outcome.last[2] == nil)
        scheduler.requestBatch(2)
        work(&scheduler, &outcome, now: Self.now + .seconds(10))
        #expect(outcome.last[2]?.state == .timedOut)
    }
}
