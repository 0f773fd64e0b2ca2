import GrepvineDistCore
import GrepvineScan
import GrepvineSearch
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("Freed segments in the snapshots of searches (G3)")
struct GrepSnapshotTests {
    private static let keys = (10..<30).map { GrepvineKey("k\($0)") }

    private func cluster(owners: Int) -> QuorumGrepCluster {
        let test = QuorumGrepCluster(owners: owners) {
            $0.limits.maxMemory = 1 << 24
            $0.limits.searchBatchSize = 2
        }
        for key in Self.keys { test.store(key, "needle", 1, on: Array([1, 2, 0].prefix(owners))) }
        test.store("large", String(repeating: "x", count: 1 << 20), 1, on: [1])
        return test
    }

    /// Frees the segment that the large value has to itself, and lets the owner notice.
    private func freeSegment(in test: QuorumGrepCluster, share: Int) -> Int {
        let owner = test.cluster.nodes[1].node
        test.store("large", nil, 2, on: [1])
        owner.context.setMemoryShare(share)
        owner.searches.tick(owner.context, owner.replica)
        return owner.searches.retainedBytes
    }

    @Test(
        "above the share, the same owner continues after its last hit",
        arguments: [GrepQuery.Consistency.one, .quorum], [false, true])
    func continuing(level: GrepQuery.Consistency, fits: Bool) {
        let test = cluster(owners: level == .one ? 1 : 3)
        let result = test.grep {
            $0.consistency = level
        } afterStep: { step in
            guard step == 2 else { return }
            let retained = freeSegment(in: test, share: fits ? 2 << 20 : 1 << 19)
            #expect(fits ? retained > 1 << 20 : retained == 0)
        }
        #expect(result.isComplete && result.keys == Self.keys)
        #expect(test.cluster.nodes.allSatisfy { !$0.hasOpenGreps })
    }

    private func startSlices(in test: QuorumGrepCluster) {
        #expect(freeSegment(in: test, share: 1 << 19) == 0)
        let searches = test.cluster.nodes[1].node.searches.running.values
        #expect(searches.map { $0.sliced != nil } == [true])
    }

    /// Adds enough matching documents for many slices, and for several passes.
    private func fill(_ test: QuorumGrepCluster, prefix: String = "m") -> [GrepvineKey] {
        let keys = (1000..<1400).map { GrepvineKey("\(prefix)\($0)") }
        let value = "needle " + String(repeating: "x", count: 1000)
        for key in keys { test.store(key, value, 1, on: [1]) }
        return keys
    }

    @Test("a search that loses its snapshot before its first hit finds every document once")
    func slices() {
        let test = cluster(owners: 1)
        let keys = Self.keys + fill(test)
        let result = test.grep {
            $0.consistency = .one
        } afterSnapshots: {
            startSlices(in: test)
        }
        #expect(result.isComplete && result.keys == keys)
        #expect(test.cluster.nodes.allSatisfy { !$0.hasOpenGreps })
    }

    @Test(
        "a search in slices keeps no segment, and finds the records that compaction moves",
        arguments: ["m", "{one partition}"])
    func compaction(prefix: String) {
        let test = cluster(owners: 1)
        let keys = Self.keys + fill(test, prefix: prefix)
        let owner = test.cluster.nodes[1].node
        let serials = Set(owner.replica.store.snapshot().map(\.serial))
        let result = test.grep {
            $0.consistency = .one
        } afterSnapshots: {
            startSlices(in: test)
        } afterStep: { step in
            #expect(owner.searches.running.values.allSatisfy { $0.segments.isEmpty })
            guard step.isMultiple(of: 5) else { return }
            owner.withReplica { replica, context in
                _ = replica.beginFullCompaction()
                for _ in 0..<100 { owner.maintenance.continueCycle(context, replica) }
                _ = replica.endFullCompaction()
            }
        }
        #expect(result.isComplete && result.keys == keys)
        #expect(serials.isDisjoint(with: owner.replica.store.snapshot().map(\.serial)))
    }

    @Test("two searches in different parts of one partition do not share a scan")
    func concurrentSlices() throws {
        let test = cluster(owners: 1)
        let partition = Partition(of: fill(test, prefix: "{one partition}")[0])
        var tasks: [SearchTask] = []
        func collectTasks() {
            for case .search(let task) in test.cluster.nodes[1].node.effects
            where task.partitions == PartitionSet([partition]) && task.after == nil {
                tasks.append(task)
            }
        }
        _ = test.grep {
            $0.consistency = .one
        } afterSnapshots: {
            startSlices(in: test)
        } afterStep: { _ in
            collectTasks()
        }
        func keys(searching tasks: ArraySlice<SearchTask>) -> [GrepvineKey] {
            var scheduler = SearchScheduler()
            var keys: [GrepvineKey] = []
            for task in tasks { scheduler.submit(task, now: .start) }
            while scheduler.hasWork {
                for report in scheduler.advance(clock: { .start }) {
                    keys += report.hits.map(\.key)
                    scheduler.requestBatch(report.id)
                }
            }
            return keys.sorted()
        }
        try #require(tasks.count >= 2 && tasks[0].id != tasks[1].id)
        let separately = keys(searching: tasks[0...0]) + keys(searching: tasks[1...1])
        #expect(!separately.isEmpty && keys(searching: tasks[0...1]) == separately.sorted())
    }

    @Test(
        "a slice whose later hits are not needed still reports that its budget ran out",
        arguments: [false, true])
    func exhaustedBudget(isExhausted: Bool) throws {
        var search = SlicedSearch(
            GrepQuery("needle"), in: PartitionSet(Partition.all), after: nil, maxHitBytes: 1)
        let owner = cluster(owners: 1).cluster.nodes[1].node
        let slice = owner.replica.store.slice(of: search.unsearched, from: 0, maxBytes: 1 << 24)
        search.begin(try #require(slice), task: 1, declining: PartitionSet())
        var report = SearchResultBatch(id: 1, state: .inProgress)
        report.isBudgetExhausted = isExhausted
        for key in Self.keys.prefix(2) {
            report.hits.append(key, version: .zero, HitList.Totals(matchingLines: 1), block: [])
        }
        search.add(report)
        let batch = search.takeBatch(
            id: 1, maxHits: 10, allowance: .max, clock: HybridTimestamp(TestNode.start))
        #expect(batch?.hits.map(\.key) == [Self.keys[0]])
        #expect(batch?.state == (isExhausted ? .byteLimitReached : .inProgress))
    }

    @Test(
        "a count in slices adds up the groups of all of them", arguments: ["m", "{one partition}"])
    func count(prefix: String) {
        let test = cluster(owners: 1)
        let total = Self.keys.count + fill(test, prefix: prefix).count
        let result = test.grep {
            $0.consistency = .one
            $0.grouping = .total
        } afterSnapshots: {
            startSlices(in: test)
        }
        #expect(result.isComplete && result.summary?.counts.map(\.count) == [total])
    }
}
