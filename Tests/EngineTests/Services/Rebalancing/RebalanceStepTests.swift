import GrepvineDistCore
import Testing

@testable import GrepvineNodeCore
@testable import GrepvineServices

@Suite("The steps of a plan")
struct RebalanceStepTests {
    private static let joiner = ClusterView.id(4)

    /// A cluster of three that has just admitted a fourth member, and a partition that moves there.
    private let planned: ClusterView
    private let partition: Partition

    init() throws {
        let view = try ClusterView.healthy(members: 3).offering(4).starting(.join)
        planned = view
        partition = try #require(Partition.all.first { view.topology.nextMove(of: $0) != nil })
    }

    /// The view after the new member has copied the partition.
    private var copied: ClusterView {
        var view = planned
        view.reports[Self.joiner]?.copied.insert(partition)
        return view
    }

    /// The view in the partition's joint phase.
    private var joint: ClusterView {
        .healthy(copied.nextStep(overdueEpoch: 0).applied(to: planned.topology))
    }

    private func begun(_ view: ClusterView) -> [Partition] {
        view.nextStep(overdueEpoch: 0).begun.map(\.partition)
    }

    /// Counter-example: A's `INCR` is rejected in the joint epoch, and A fences the key. Meanwhile
    /// the move finishes. D cannot say whether the owner that it has replaced held the `INCR` (M6),
    /// so the rejections are too few. The only writer of the key gets a conflict.
    @Test("a move waits for the earlier writes of the reachable members (M8)")
    func waitsForWrites() {
        let time = HybridTimestamp(rawValue: 100)
        var view = joint
        view.reports[Self.joiner]?.caughtUp.insert(partition)
        view.reports[Self.joiner]?.caughtUpAt = time
        let step = view.nextStep(overdueEpoch: 0)
        #expect(step.finished == [partition])
        for number in 2...4 { view.reports[ClusterView.id(number)]?.drainedTo = time }
        #expect(!view.areWritesDrained(before: step))
        #expect(view.killing(1).areWritesDrained(before: step))
        view.reports[ClusterView.id(1)]?.drainedTo = time
        #expect(view.areWritesDrained(before: step))
    }

    @Test("a move begins once it is copied, and its destination and a majority are available")
    func begins() {
        #expect(planned.nextStep(overdueEpoch: 0).isEmpty)
        #expect(begun(copied) == [partition])
        #expect(begun(copied.killing(1)) == [partition])
        #expect(begun(copied.killing(1, 2)).isEmpty)
        #expect(begun(copied.killing(4)).isEmpty)
        var recovering = copied.killing(1)
        recovering.recovering = [ClusterView.id(2)]
        #expect(begun(recovering).isEmpty)
    }

    @Test("a move finishes on a report of catching up from its own joint phase (M3)")
    func finishes() {
        var view = joint
        #expect(view.topology.isJoint(partition) && view.nextStep(overdueEpoch: 0).isEmpty)
        view.reports[Self.joiner]?.caughtUp.insert(partition)
        let step = view.nextStep(overdueEpoch: 0)
        #expect(step.finished == [partition] && step.cancelled.isEmpty)
        let owners = step.applied(to: view.topology).owners(of: partition)
        #expect(owners == view.topology.targetOwners(of: partition))
        for epoch in [view.topology.epoch - 1, view.topology.epoch + 1] {
            view.reports[Self.joiner]?.epoch = epoch
            #expect(view.nextStep(overdueEpoch: 0).isEmpty)
        }
    }

    @Test("a joint phase is cancelled if it lasts too long or lacks a joint quorum")
    func cancels() {
        let view = joint
        func isCancelled(_ view: ClusterView, overdue: UInt64 = 0) -> Bool {
            view.nextStep(overdueEpoch: overdue).cancelled == [partition]
        }
        #expect(isCancelled(view, overdue: view.topology.epoch))
        #expect(!isCancelled(view, overdue: view.topology.epoch - 1))
        #expect(isCancelled(view.killing(4)) && isCancelled(view.killing(1, 2)))
        #expect(!isCancelled(view.killing(1)))
    }

    @Test("only a limited number of partitions are in their joint phase at once")
    func limit() {
        func withAllCopied(_ topology: Topology) -> ClusterView {
            var view = ClusterView.healthy(topology)
            view.reports[Self.joiner]?.copied = PartitionSet(Array(Partition.all))
            return view
        }
        let step = withAllCopied(planned.topology).nextStep(overdueEpoch: 0)
        #expect(step.begun.count == RebalanceStep.maxJointPartitions)
        var view = withAllCopied(step.applied(to: planned.topology))
        #expect(begun(view).isEmpty)
        view.reports[Self.joiner]?.caughtUp.insert(partition)
        #expect(begun(view).count == 1)
    }

    @Test("a partition loses an owner only after all the others have caught up (M3)")
    func fewerReplicas() throws {
        var draft = TopologyDraft(ClusterView.healthy(members: 3).topology)
        draft.replicas = 2
        draft.replan()
        let start = ClusterView.healthy(draft.build())
        #expect(begun(start.killing(3)).isEmpty)
        var view = ClusterView.healthy(start.nextStep(overdueEpoch: 0).applied(to: start.topology))
        let first = Partition(number: 0)
        for owner in view.topology.targetOwners(of: first) {
            #expect(view.nextStep(overdueEpoch: 0).finished.isEmpty)
            view.reports[owner]?.caughtUp.insert(first)
        }
        #expect(view.nextStep(overdueEpoch: 0).finished == [first])
    }
}
