import GrepvineDistCore
import GrepvineScan

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries

extension CoordinatedGrep {
    /// Creates a grep whose shares the test chooses. Their searches are not opened yet.
    convenience init(_ query: GrepQuery, shares: [(NodeID, PartitionSet)] = [], now: Instant) {
        self.init(
            id: GrepStreamID(9), query: query, session: 77,
            deadline: GrepDeadline(timeout: .seconds(30), now: now), staleTimeout: .seconds(1),
            batchLimit: BatchLimit(maximum: 512), now: now)
        for (owner, partitions) in shares { fanOut.ask(owner, for: partitions, epoch: 1) }
    }
}

extension Node {
    /// Returns how a grep that begins now would divide the partitions.
    func planGrep(
        on coverage: PartitionFanOut.Coverage = .oneOwner, cost: SearchCost = SearchCost(),
        partitions: [Partition] = Partition.all
    ) -> PartitionFanOut {
        var fanOut = PartitionFanOut(coverage, fallback: .wait(.seconds(1)))
        fanOut.start(PartitionSet(partitions), greps.ranking(cost: cost, context, replica))
        return fanOut
    }
}
