import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("Grep while partitions move")
struct GrepDuringMovesTests {
    private static let request = RequestID(session: 1, number: 1)

    @Test("a coordinator that is behind waits for the topology", arguments: [false, true])
    func coordinatorBehind(onAllOwners: Bool) {
        let cluster = ThreeNodeCluster(owners: 1)
        cluster.install(cluster.topology(ownedBy: [2]), on: [1, 2])
        cluster.store("k", on: [2])
        begin(on: cluster, onAllOwners: onAllOwners)
        let (keys, summary) = finish(on: cluster)
        #expect(keys == ["k"] && summary?.isComplete == true)
    }

    @Test("an owner that declines for the epoch is asked again")
    func ownerRemains() {
        let cluster = ThreeNodeCluster(owners: 1)
        cluster.store("k", on: [1])
        cluster.install(cluster.topology(ownedBy: [1]), on: [1, 2])
        begin(on: cluster)
        let (keys, summary) = finish(on: cluster)
        #expect(keys == ["k"] && summary?.isComplete == true)
    }

    @Test("an owner that is behind gets the topology and is asked again")
    func ownerBehind() {
        let cluster = ThreeNodeCluster(owners: 1)
        cluster.store("k", on: [1])
        cluster.install(cluster.topology(ownedBy: [1]), on: [0, 2])
        begin(on: cluster)
        let (keys, summary) = finish(on: cluster)
        #expect(keys == ["k"] && summary?.isComplete == true)
    }

    @Test("a search that has begun returns the keys of a partition that is then dropped")
    func dropped() {
        let cluster = ThreeNodeCluster(owners: 1)
        cluster.store("k", on: [1])
        begin(on: cluster)
        _ = cluster.exchange()
        #expect(cluster.nodes[1].change { $0.replica.drop(Partition(of: "k")) } == 1)
        let (keys, summary) = finish(on: cluster)
        #expect(keys == ["k"] && summary?.isComplete == true)
    }

    @Test("the destination of a move is not assigned the partition and declines to search it")
    func destination() {
        let cluster = ThreeNodeCluster(owners: 2)
        let partitions = PartitionSet([Partition(of: "k")])
        cluster.install(cluster.jointTopology(moving: Partition(of: "k")))
        let fanOut = cluster.nodes[0].node.planGrep(on: .allOwners, partitions: partitions.elements)
        #expect(fanOut.shares.map(\.owner.high) == [2, 3])
        let message = GrepOpenMessage(partitions: partitions, after: nil, query: GrepQuery("v"))
        let skipped = cluster.nodes[0].change {
            $0.searches.skippedPartitions(of: message, epoch: 3, $0.context, $0.replica)
        }
        #expect(skipped.unavailable == partitions)
    }

    private func begin(on cluster: ThreeNodeCluster, onAllOwners: Bool = false) {
        var query = GrepQuery("v")
        query.options.searchesAllOwners = onAllOwners
        let test = cluster.nodes[0]
        test.node.handle(.request(.grep(query), Self.request, deadline: nil), at: test.now)
    }

    /// Runs the grep to its end. No time passes, so it cannot rely on a timer.
    private func finish(on cluster: ThreeNodeCluster) -> ([GrepvineKey], GrepSummary?) {
        var keys: [GrepvineKey] = []
        var summary: GrepSummary? = nil
        for _ in 0..<20 where summary == nil {
            _ = cluster.exchange()
            for test in cluster.nodes {
                let effects = test.node.effects
                test.node.effects = []
                for effect in effects {
                    _ = test.search(effect)
                    guard case .reply(.hits(let batch), Self.request) = effect else { continue }
                    keys += batch.hits.map(\.key)
                    summary = batch.summary
                    guard summary == nil else { continue }
                    let next = Request.grepNext(stream: batch.stream)
                    test.node.handle(.request(next, Self.request, deadline: nil), at: test.now)
                }
            }
        }
        return (keys, summary)
    }
}
