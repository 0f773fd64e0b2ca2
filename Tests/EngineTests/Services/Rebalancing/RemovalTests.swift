import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineNodeCore
@testable import GrepvineServices

@Suite("Removals of dead members")
struct RemovalTests {
    private static let partition = Partition(number: 0)

    private static func refusal(of change: TopologyChange, in view: ClusterView) -> GrepvineError? {
        do { _ = try view.topology(after: change) } catch { return error }
        return nil
    }

    /// The view after the last `count` members have died and were removed with one request.
    private static func removing(_ count: Int, from view: ClusterView) throws -> ClusterView {
        let (dead, change) = removal(of: count, from: view)
        return try dead.starting(change)
    }

    private static func removal(of count: Int, from view: ClusterView) -> (
        view: ClusterView, change: TopologyChange
    ) {
        let numbers = view.topology.members.indices.suffix(count).map { $0 + 1 }
        return (
            numbers.reduce(view) { $0.killing($1) }, .remove(numbers.map { "n\($0)" }, force: false)
        )
    }

    /// Runs a plan to its end, and returns the topologies of its epochs.
    private static func epochs(from view: ClusterView) throws -> [Topology] {
        var history = [view.topology]
        while let current = history.last, current.plan != nil {
            try #require(history.count < 20, "the plan does not end")
            var draft = TopologyDraft(current)
            for partition in Partition.all {
                draft.finishMove(of: partition)
                if let move = current.nextMove(of: partition) { draft.begin(move, of: partition) }
            }
            if current.remainingMoves == 0 { draft.finishPlan() }
            history.append(draft.build())
        }
        return history
    }

    @Test(
        "quorums intersect the earlier ones, or the removal is refused (M5)", .long,
        arguments: 2...7, [false, true])
    func intersection(replicas: Int, isOneByOne: Bool) throws {
        let start = ClusterView.healthy(members: replicas, replicas: replicas)
        let majority = replicas / 2 + 1
        var view = start
        for count in 1..<replicas {
            let (dead, change) = Self.removal(
                of: isOneByOne ? 1 : count, from: isOneByOne ? view : start)
            guard count < majority else {
                #expect(Self.refusal(of: change, in: dead)?.code == .dataLoss)
                return
            }
            view = try dead.starting(change)
            let quorum = view.topology.repliesNeeded(at: .quorum, for: Self.partition)
            let owners = replicas - count
            let holders = majority - count
            #expect(quorum + holders > owners && quorum <= min(owners, majority))
            #expect(view.topology.isUniform(Self.partition) == (quorum == owners / 2 + 1))
        }
    }

    @Test("a majority is a quorum again once the remaining owners have caught up")
    func catchUp() throws {
        let view = try Self.removing(2, from: .healthy(members: 5, replicas: 5))
        #expect(view.topology.remainingMoves == 1024 && view.topology.plan?.moveCount == 1024)
        let step = view.nextStep(overdueEpoch: 0)
        #expect(!step.begun.isEmpty && step.begun.allSatisfy { $0.move == .catchUp })
        let epochs = try Self.epochs(from: view)
        #expect(epochs.map { $0.repliesNeeded(at: .quorum, for: Self.partition) } == [3, 3, 2, 2])
        #expect(epochs[1].receivers(of: Self.partition).count == 3)
    }

    @Test("a new owner catches up with enough owners to find a write from before the removal")
    func addition() throws {
        let removed = try Self.removing(3, from: .healthy(members: 7, replicas: 7))
        var draft = TopologyDraft(removed.topology)
        draft.members.append(ClusterView.member(8))
        draft.replan()
        let epochs = try Self.epochs(from: .healthy(draft.build()))
        #expect(epochs[1].establishedQuorum(of: Self.partition) == 4)
        #expect(
            epochs.map { $0.repliesNeeded(at: .quorum, for: Self.partition) } == [4, 5, 4, 4, 3, 3])
    }

    @Test("a second removal is safe only after the owners have caught up")
    func secondRemoval() throws {
        let first = try Self.removing(1, from: .healthy(members: 5))
        let (early, change) = Self.removal(of: 1, from: first)
        #expect(Self.refusal(of: change, in: early)?.message.contains("only n4 may have") == true)
        #expect(early.removableMembers(downFor: .zero).isEmpty)
        #expect(early.report(autoJoin: true).obstacles.first?.hasSuffix("--force n4") == true)
        let late = ClusterView.healthy(try #require(Self.epochs(from: first).last)).killing(4)
        #expect(Self.refusal(of: change, in: late) == nil)
        #expect(late.removableMembers(downFor: .zero).map(\.name) == ["n4"])
    }

    /// Counter-example: A and B have a write. B restarts empty, and A is removed before B has
    /// recovered. Two owners remain, but neither has the write.
    @Test("an owner counts as a copy unless it reports that it has lost the partition")
    func recoveringOwner() {
        var (view, change) = Self.removal(of: 1, from: .healthy(members: 3))
        view.recovering = [ClusterView.id(1), ClusterView.id(2)]
        #expect(Self.refusal(of: change, in: view) == nil, "both only wait for the cluster time")
        view.reports[ClusterView.id(2)]?.recovering.insert(Self.partition)
        #expect(Self.refusal(of: change, in: view)?.message.hasPrefix("in 1 of the 1024") == true)
    }

    /// Gives each member `bytes` for every partition that it owns, and a limit of 800,000 bytes.
    private static func filled(_ view: ClusterView, bytes: Int) -> ClusterView {
        var view = view
        for id in view.reachable {
            let size = view.topology.partitions(ownedBy: id).count * bytes
            view.reports[id]?.dataBytes = size
            view.reports[id]?.capacityBytes = 800_000
        }
        return view
    }

    @Test("a node joins a removal that lacks space, even if it will be full too")
    func joinDuringRemoval() throws {
        var view = Self.filled(try Self.removing(1, from: .healthy(members: 4)), bytes: 1040)
        view = view.offering(5)
        view.reports[ClusterView.id(5)] = RebalanceReport()
        view.reports[ClusterView.id(5)]?.capacityBytes = 790_000
        #expect(Self.refusal(of: .join, in: view)?.code == .conflict)
        view.reports[ClusterView.id(1)]?.flags.insert(.isOutOfSpace)
        let next = try #require(try view.topology(after: .join))
        #expect(
            Partition.all.allSatisfy {
                next.nextMove(of: $0)?.destination ?? ClusterView.id(5) == ClusterView.id(5)
            })
        view.reports[ClusterView.id(5)]?.capacityBytes = 100_000
        #expect(Self.refusal(of: .join, in: view)?.code == .overloaded)
    }

    @Test("an abort is refused if the old members lack the space, or are too few")
    func impossibleAbort() throws {
        let joining = try ClusterView.healthy(members: 3).offering(4).starting(.join)
        let late = ClusterView.healthy(try #require(Self.epochs(from: joining).dropLast().last))
        #expect(Self.refusal(of: .abort, in: Self.filled(late, bytes: 700)) == nil)
        #expect(Self.refusal(of: .abort, in: Self.filled(late, bytes: 1000))?.code == .overloaded)
        let removed = try late.killing(1).starting(.remove(["n1"], force: false))
        #expect(Self.refusal(of: .abort, in: removed)?.message.contains("2 of the 3") == true)
    }

    @Test("an abort of a plan that replaced a rollback removes all nodes that have joined")
    func replacedRollback() throws {
        let joining = try ClusterView.healthy(members: 4).offering(5).starting(.join)
        let late = ClusterView.healthy(try #require(Self.epochs(from: joining).dropLast().last))
        let replaced = try late.starting(.abort).killing(1).offering(6).starting(.join)
        #expect(replaced.topology.plan?.isRollback == false)
        let members = try replaced.starting(.abort).topology.members
        #expect(members.filter { $0.state == .leaving }.map(\.name) == ["n5", "n6"])
    }

    @Test("the time until an automatic removal starts again after an outage or a pause")
    func timer() {
        var timer = AutoRemovalTimer()
        var now = Instant.start
        func hasRun(after seconds: [Int], isPossible: Bool = true) -> Bool {
            for interval in seconds {
                now = now + .seconds(interval)
                timer.update(isRemovalPossible: isPossible, at: now, maxInterval: .seconds(5))
            }
            return timer.hasRun(for: .seconds(10))
        }
        let results = [
            hasRun(after: [1, 5, 5]), hasRun(after: [1], isPossible: false),
            hasRun(after: [1, 5, 4]), hasRun(after: [1]), hasRun(after: [6]),
        ]
        #expect(results == [true, false, false, true, false])
    }
}
