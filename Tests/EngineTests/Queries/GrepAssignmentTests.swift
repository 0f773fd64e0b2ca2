import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("The owner that searches a partition")
struct GrepAssignmentTests {
    /// Returns the number of partitions that each of three nodes with 1 GiB each is assigned.
    private func shares(indexed: Double, isLimitedByMemory: Bool, bytes: Int = 1 << 30) -> [Int] {
        let cluster = ThreeNodeCluster()
        let cost = SearchCost(
            bytes: bytes, indexedBytes: Int(Double(bytes) * indexed), partitions: Partition.count,
            isLimitedByMemory: isLimitedByMemory)
        let fanOut = cluster.nodes[0].node.planGrep(cost: cost)
        #expect(fanOut.uncovered.isEmpty)
        return cluster.nodes.map { test in
            fanOut.shares.first { $0.owner == test.node.id }?.partitions.count ?? 0
        }
    }

    @Test(
        "a sweep of unindexed data stays on the coordinator, because each owner would read it all")
    func concentrates() {
        #expect(shares(indexed: 0, isLimitedByMemory: true) == [Partition.count, 0, 0])
    }

    @Test(
        "work that can be divided is divided evenly",
        arguments: [(1.0, true), (0.9, true), (0.0, false)])
    func divides(indexed: Double, isLimitedByMemory: Bool) {
        let counts = shares(indexed: indexed, isLimitedByMemory: isLimitedByMemory)
        #expect(counts.sorted() == [341, 341, 342])
    }

    @Test("with little data, the preferred owner searches")
    func preference() {
        // The second node is the first owner of every partition.
        #expect(
            shares(indexed: 0, isLimitedByMemory: true, bytes: 1000) == [0, Partition.count, 0])
    }
}
