import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Writes that an owner may have missed (G2)")
struct MissedWritesTests {
    private static let partition = Partition(number: 7)
    private static let others = (2...5).map { NodeID(high: UInt64($0), low: 1) }

    private static func instant(_ seconds: Int64) -> Instant {
        Instant(nanoseconds: seconds * 1_000_000_000)
    }

    /// Returns a node that is one of the three owners of every partition.
    private static func member() -> TestNode {
        let test = TestNode()
        let members = (1...3).map { number in
            Member(
                id: NodeID(high: UInt64(number), low: 1), name: "n\(number)",
                address: GrepvineAddress(host: "h\(number)", port: 1), bootEpoch: 7)
        }
        test.node.context.route(
            by: Topology(
                cluster: "grepvine", clusterID: NodeID(high: 9, low: 9), epoch: 2, replicas: 3,
                members: members,
                ownerTable: (0..<Partition.count).flatMap { _ in [0, 1, 2] as [UInt16] }))
        return test
    }

    @Test("a partition is in sync again once enough owners match it after the miss")
    func confirmed() {
        var missed = MissedWriteTracker()
        missed.markBehind(Self.partition, before: Self.instant(5))
        missed.recordMatch(Self.partition, by: Self.others[0], at: Self.instant(4), needed: 1)
        #expect(missed.contains(Self.partition), "the match predates the miss")
        missed.recordMatch(Self.partition, by: Self.others[0], at: Self.instant(5), needed: 2)
        missed.recordMatch(Self.partition, by: Self.others[0], at: Self.instant(6), needed: 2)
        #expect(missed.contains(Self.partition), "two matches from one owner count once")
        missed.markBehind(Self.partition, before: Self.instant(7))
        missed.recordMatch(Self.partition, by: Self.others[1], at: Self.instant(7), needed: 2)
        #expect(missed.contains(Self.partition), "more writes were missed after the first match")
        missed.recordMatch(Self.partition, by: Self.others[0], at: Self.instant(8), needed: 2)
        #expect(missed.count == 0)
    }

    @Test("comparisons back off, and compareSoon resets the backoff")
    func pace() {
        var missed = MissedWriteTracker()
        var comparisons = missed.takeDueComparison(now: Self.instant(1)) ? 100 : 0
        missed.markBehind(Self.partition, before: Self.instant(1))
        for second in 1...100 as ClosedRange<Int64> {
            comparisons += missed.takeDueComparison(now: Self.instant(second)) ? 1 : 0
        }
        #expect((6...10).contains(comparisons))
        missed.compareSoon()
        let isSoon = missed.takeDueComparison(now: Self.instant(101))
        #expect(isSoon)
    }

    @Test("all partitions are marked behind while no quorum of owners is reachable")
    func isolated() {
        let test = Self.member()
        test.node.context.updatePeers()
        let others = (2...3).map { NodeID(high: UInt64($0), low: 1) }
        for other in others { test.node.handle(.linkUp(other), at: test.now) }
        test.advance(.milliseconds(300))
        #expect(test.node.replica.partitions.behindCount == 0)
        test.node.handle(.linkDown(others[0]), at: test.now)
        test.advance(.seconds(2))
        #expect(test.node.replica.partitions.behindCount == 0, "two of three are a quorum")
        test.node.handle(.linkDown(others[1]), at: test.now)
        test.advance(.seconds(2))
        #expect(test.node.replica.partitions.behindCount == Partition.count)
    }

    @Test("all partitions are marked behind after a pause, however it is detected")
    func paused() {
        for isRuntime in [true, false] {
            let test = Self.member()
            var now = test.now
            func missed(after time: Duration) -> Int {
                now = MonotonicAndWallTime(instant: now.instant + time, wall: now.wall + time)
                if isRuntime { _ = test.node.advanceClock(now) }
                test.node.handle(.wake, at: now)
                return test.node.replica.partitions.behindCount
            }
            #expect(missed(after: .milliseconds(400)) == 0)
            #expect(missed(after: .milliseconds(600)) == Partition.count)
            let problem = test.node.health.problem
            #expect(problem != nil, "`grepvine status` reports the pause")
        }
    }
}
