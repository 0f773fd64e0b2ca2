import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineReplication
@testable import GrepvineScan
@testable import NodeTestSupport

@Suite("The owner that searches a partition")
struct GrepAssignmentTests {
    @Test(
        "without an index, the coordinator searches its partitions for a literal unless it counts",
        arguments: [false, true], [false, true])
    func prefersLocal(indexes: Bool, counts: Bool) {
        let cluster = ThreeNodeCluster { $0.indexesForGrep = indexes }
        var query = GrepQuery("needle")
        if counts { query.grouping = .total }
        let (coordinator, id) = (cluster.nodes[0], RequestID(session: 1, number: 1))
        coordinator.node.handle(.request(.grep(query), id, deadline: nil), at: coordinator.now)
        _ = cluster.exchange()
        let searched = cluster.nodes.map { test -> Int in
            var count = 0
            for case .search(let task) in test.effects { count += task.partitions.count }
            return count
        }
        // The second node is the first owner of every partition.
        var expected = [0, 0, 0]
        expected[indexes || counts ? 1 : 0] = Partition.count
        #expect(searched == expected)
    }
}
