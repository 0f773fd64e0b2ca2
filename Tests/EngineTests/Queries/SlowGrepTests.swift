import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import GrepvineScan
@testable import NodeTestSupport

@Suite("Grep on nodes that are short of CPU time (G2)")
struct SlowGrepTests {
    /// Runs a grep of one document, whose searches finish after `seconds`.
    private func grep(
        taking seconds: Int, reportsProgress: Bool, renewsTimeout: Bool, timeout: Duration
    ) -> QuorumGrepCluster.Result {
        let test = QuorumGrepCluster(owners: 1) {
            $0.timeouts.grep = timeout
            $0.timeouts.operation = .seconds(2)
        }
        test.store("k", "needle", 1, on: [1])
        let owner = test.cluster.nodes[1]
        let end = owner.now.instant + .seconds(seconds)
        var tasks = [SearchTask]()
        var nextReport = owner.now.instant
        return test.grep {
            $0.consistency = .one
            $0.renewsTimeout = renewsTimeout
        } afterSnapshots: {
            for case .search(let task) in owner.effects { tasks.append(task) }
            owner.node.effects = []
        } afterStep: { _ in
            guard let task = tasks.first, nextReport <= owner.now.instant else { return }
            nextReport = owner.now.instant + .milliseconds(500)
            if end <= owner.now.instant {
                _ = owner.search(.search(tasks.removeFirst()))
            } else if reportsProgress {
                let report = SearchResultBatch(id: task.id, state: .inProgress)
                owner.node.handle(.searched(report), at: owner.now)
            }
        }
    }

    @Test(
        "only progress extends a timeout, and only the default one", arguments: [false, true],
        [false, true])
    func timeout(_ reportsProgress: Bool, _ isDefault: Bool) {
        let result = grep(
            taking: 5, reportsProgress: reportsProgress, renewsTimeout: isDefault,
            timeout: .seconds(2))
        let finishes = reportsProgress && isDefault
        #expect(result.keys == (finishes ? ["k"] : []))
        #expect(result.summary?.reasons == (finishes ? [] : [.deadline]))
    }

    @Test("a renewed timeout ends after ten minutes")
    func longestGrep() {
        var deadline = GrepDeadline(timeout: .seconds(30), isRenewable: true, now: .start)
        deadline.renew(at: .start + .seconds(590))
        deadline.recordProgress()
        #expect(deadline.current == .start + .seconds(600))
        #expect(!deadline.isRenewalDue(at: deadline.current))
    }

    @Test("a grep waits for the last owner of a partition while that owner is responsive")
    func lastOwner() {
        let result = grep(
            taking: 4, reportsProgress: false, renewsTimeout: false, timeout: .seconds(30))
        #expect(result.isComplete && result.keys == ["k"])
    }

    @Test("idle searches are kept open only while the reader waits", arguments: [false, true])
    func keepalive(_ isReaderWaiting: Bool) {
        let cluster = ThreeNodeCluster()
        let test = cluster.nodes[0]
        let now = cluster.nodes[0].now.instant
        let stream = CoordinatedGrep(
            GrepQuery("needle"), shares: [(cluster.nodes[1].node.id, PartitionSet())], now: now)
        stream.add(
            CoordinatedGrep.ReplicaSearch(
                id: SearchID(2), isWaiting: false, requestedAt: now - .seconds(20), deadline: now))
        if isReaderWaiting { stream.pendingRequest = RequestID(session: 77, number: 1) }
        GrepCoordinator().keepSearchesOpen(of: stream, test.node.context)
        #expect(cluster.exchange()[.grepNext] == (isReaderWaiting ? 1 : nil))
    }

    @Test("a grep is complete and current although every owner keeps stalling")
    func allOwnersBehind() {
        let test = QuorumGrepCluster { $0.repair.gracePeriod = .seconds(3600) }
        for (index, key) in (["a", "b", "c"] as [GrepvineKey]).enumerated() {
            test.store(key, "needle", 1, on: [index, (index + 1) % 3])
        }
        test.store("current", "needle", 1, on: [0, 1, 2])
        test.store("deleted", "needle", 1, on: [1])
        test.store("deleted", nil, 2, on: [0, 2])
        for member in test.cluster.nodes {
            for key in ["a", "b", "c", "deleted"] as [GrepvineKey] {
                member.node.withReplica {
                    $0.markBehind(Partition(of: key), delay: .seconds(3600), $1)
                }
            }
        }
        let first = test.grep { $0.limit = 2 }
        #expect(first.isComplete && first.keys == ["a", "b"])
        let rest = test.grep { $0.cursor = first.summary?.cursor }
        #expect(rest.isComplete && rest.keys == ["c", "current"])
        let total = test.grep { $0.grouping = .total }
        #expect(total.isComplete && total.summary?.counts.map(\.count) == [4])
        #expect(test.cluster.nodes.allSatisfy { !$0.hasOpenGreps })
    }
}
