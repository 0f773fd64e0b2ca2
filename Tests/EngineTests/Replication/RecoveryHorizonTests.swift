import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Copying a partition whose tombstones were purged")
struct RecoveryHorizonTests {
    @Test(
        "a copy is complete only with the purge horizon, which may be ahead of the clock (M3, T4)",
        arguments: [(secondsAhead: 0, completes: true), (3600, false)])
    func horizon(secondsAhead: Int, completes: Bool) throws {
        let cluster = ThreeNodeCluster()
        let partition = Partition(number: 0)
        let limit = HybridTimestamp(TestNode.start + .seconds(secondsAhead))
        for test in cluster.nodes[1...] {
            _ = test.node.withReplica { replica, _ in replica.reset(partition, upTo: limit) }
        }
        let copier = cluster.nodes[0]
        let topology = try #require(copier.topology)
        copier.change { node in
            node.context.markTopologyVerified()
            node.replica.partitions = PartitionStates()
            node.replica.partitions.adopt(topology, as: node.id)
            node.replica.partitions.beginRecovery(of: partition)
            node.context.emit(.partitionReset(partition))
        }
        cluster.run(for: .seconds(10))
        let (left, stable) = copier.node.withReplica { replica, _ in
            (replica.recoveringCount, replica.horizons[partition].stable)
        }
        #expect((left == 0) == completes && (stable >= limit) == completes)
    }
}
