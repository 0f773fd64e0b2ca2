import GrepvineDistCore
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineQueries
@testable import GrepvineReplication
@testable import NodeTestSupport

/// The second node is the holder of every partition. All keys are in one partition.
@Suite("Grep among witnesses (G6)")
struct WitnessGrepTests {
    private static let levels: [GrepQuery.Consistency] = [.one, .quorum]
    private static let large = "needle " + String(repeating: "x", count: 600)
    private let test = QuorumGrepCluster(Self.configure)

    private static func configure(_ configuration: inout NodeConfiguration) {
        configuration.limits.eviction = .s3fifo
        configuration.limits.maxMemory = 1 << 24
    }

    /// Stores a version of a large value that matches on some nodes, and its witness on others.
    private func store(
        _ key: GrepvineKey, _ number: Int = 1, on holders: [Int], witnesses: [Int],
        in other: QuorumGrepCluster? = nil
    ) {
        let test = other ?? test
        test.store(key, Self.large, number, on: holders)
        let record = Record(
            key: key, version: QuorumGrepCluster.version(number), value: Array(Self.large.utf8))
        for index in witnesses {
            storeWitness(of: record, on: test.cluster.nodes[index])
        }
    }

    private func storeWitness(of record: Record, on owner: TestNode) {
        var merged = RepairMergeResult()
        owner.node.withReplica { replica, context in
            _ = context.clock.observe(record.version.clock, at: context.now.wall)
            record.withWitness { replica.mergeCopy($0, from: .none, &merged, context) }
        }
        #expect(merged.accepted == 1)
    }

    private func disconnect(_ index: Int) {
        test.cluster.isolated = [index]
        let coordinator = test.cluster.nodes[0]
        coordinator.node.handle(.linkDown(test.cluster.nodes[index].node.id), at: coordinator.now)
    }

    private func count(at level: GrepQuery.Consistency) -> [Int]? {
        test.grep {
            $0.consistency = level
            $0.grouping = .total
        }.summary?.counts.map(\.count)
    }

    @Test("a grep of a full cache takes one search on each owner that it needs", arguments: levels)
    func oneRound(level: GrepQuery.Consistency) {
        store("{a}1", on: [1], witnesses: [0, 2])
        let result = test.grep { $0.consistency = level }
        #expect(result.isComplete && result.keys == ["{a}1"])
        let searches = test.cluster.nodes.map(\.metrics.grep.searches)
        #expect(searches == (level == .one ? [0, 1, 0] : [1, 1, 1]))
    }

    @Test("the only value is found on any owner", arguments: levels, 0..<3)
    func anyOwner(level: GrepQuery.Consistency, owner: Int) {
        store("{a}1", on: [owner], witnesses: (0..<3).filter { $0 != owner })
        let result = test.grep { $0.consistency = level }
        #expect(result.isComplete && result.keys == ["{a}1"])
    }

    @Test("a quorum with a witness is not enough, because the holder may have missed the write")
    func missedWrite() {
        store("{a}1", on: [0], witnesses: [2])
        let result = test.grep()
        #expect(result.isComplete && result.keys == ["{a}1"])
    }

    @Test("owners that all have witnesses are combined, and count once", arguments: levels)
    func allOwners(level: GrepQuery.Consistency) {
        store("{a}1", on: [1], witnesses: [0, 2])
        store("{a}2", on: [2], witnesses: [0, 1])
        store("{a}3", on: [0, 1, 2], witnesses: [])
        #expect(count(at: level) == [3])
        #expect(test.metrics.quorumGreps == 1)
        let result = test.grep { $0.consistency = level }
        #expect(result.isComplete && result.keys == ["{a}1", "{a}2", "{a}3"])
    }

    @Test("a value that no owner has leaves the result complete", arguments: levels)
    func lostValue(level: GrepQuery.Consistency) {
        let survivors = QuorumGrepCluster(owners: 2, Self.configure)
        store("{a}1", on: [], witnesses: [1, 2], in: survivors)
        store("{a}2", on: [2], witnesses: [1], in: survivors)
        let result = survivors.grep { $0.consistency = level }
        #expect(result.isComplete && result.keys == ["{a}2"])
    }

    @Test("without the holder, the other owners' hits are a partial result", arguments: levels)
    func unreachableHolder(level: GrepQuery.Consistency) {
        store("{a}1", on: [1], witnesses: [0, 2])
        store("{a}2", on: [0, 1, 2], witnesses: [])
        #expect(count(at: level) == [2])
        disconnect(1)
        #expect(count(at: level) == [1])
        store("{a}3", on: [0, 1], witnesses: [2])
        store("{a}4", on: [1, 2], witnesses: [0])
        let result = test.grep { $0.consistency = level }
        #expect(result.keys == ["{a}2", "{a}3", "{a}4"])
        #expect(result.summary?.missing == [Partition(of: "{a}1")])
        #expect(result.summary?.reasons == [.unreachable])
    }

    @Test(
        "a listing has the keys of witnesses, except that of a dump, whose reads would evict them",
        arguments: levels, [false, true])
    func listing(level: GrepQuery.Consistency, asksAllOwners: Bool) {
        store("{a}1", on: [1], witnesses: [0, 2])
        store("{a}2", on: [0, 1, 2], witnesses: [])
        func list() -> QuorumGrepCluster.Result {
            test.grep {
                $0 = .listingKeys()
                $0.consistency = level
                $0.options.searchesAllOwners = asksAllOwners
            }
        }
        let whole = list()
        #expect(whole.isComplete && whole.keys == ["{a}1", "{a}2"])
        disconnect(1)
        let result = list()
        let isDump = level == .quorum && asksAllOwners
        #expect(result.keys == (isDump ? ["{a}2"] : ["{a}1", "{a}2"]))
        #expect(result.isComplete == !isDump)
    }

    @Test("the search of all key names by which `keys --long` lists is partial without the holder")
    func keyNames() {
        store("{a}1", on: [1], witnesses: [0, 2])
        store("{a}2", on: [0, 1, 2], witnesses: [])
        func list() -> QuorumGrepCluster.Result {
            test.grep {
                $0 = GrepQuery("")
                $0.target = .keys
                $0.output = .keys
                $0.consistency = .one
            }
        }
        let whole = list()
        #expect(whole.isComplete && whole.keys == ["{a}1", "{a}2"])
        disconnect(1)
        let partial = list()
        #expect(!partial.isComplete && partial.keys == ["{a}2"])
    }

    @Test("a newer witness withdraws a stale hit (G5)")
    func newerWitness() {
        test.store("{a}1", "old needle", 1, on: [1])
        store("{a}1", 2, on: [], witnesses: [0, 2])
        let result = test.grep()
        #expect(result.isComplete && result.hits.isEmpty && test.metrics.supersededHits == 1)
    }

    @Test("a newer witness leaves its key in the listing of a dump")
    func newerWitnessInDump() {
        test.store("{a}1", "old needle", 1, on: [1])
        store("{a}1", 2, on: [], witnesses: [0, 2])
        let result = test.grep {
            $0 = .listingKeys()
            $0.consistency = .quorum
            $0.options.searchesAllOwners = true
        }
        #expect(result.isComplete && result.keys == ["{a}1"])
    }

    @Test("an owner with only a witness reports the change to a follower as unsearched")
    func follower() {
        let reader = JournalReader(Self.configure)
        reader.subscribe(ChangeFilter(grep: GrepQuery("needle")))
        let version = GrepvineVersion(clock: HybridTimestamp(reader.owner.now.wall), origin: 8)
        let record = Record(key: "k", version: version, value: Array(Self.large.utf8))
        storeWitness(of: record, on: reader.owner)
        #expect(reader.read() == [.unsearched("k", version)])
    }
}
