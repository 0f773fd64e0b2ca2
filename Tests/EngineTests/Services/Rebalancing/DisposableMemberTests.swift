import GrepvineDistCore
import Testing

@testable import GrepvineNodeCore
@testable import GrepvineServices

@Suite("Changes of a cache's members")
struct DisposableMemberTests {
    private func cache(_ view: ClusterView) -> ClusterView {
        var view = view
        view.isDisposable = true
        return view
    }

    @Test("a cache may shrink to one member, but not to none")
    func shrinks() throws {
        let view = cache(.healthy(members: 3))
        #expect(try view.starting(.leave(["n2", "n3"])).topology.targetCopies == 1)
        #expect(throws: GrepvineError.self) { try view.starting(.leave(["n1", "n2", "n3"])) }
    }

    @Test("exactly the partitions of a cache that lose two of three owners are reset (M7)")
    func resets() throws {
        let store = ClusterView.healthy(members: 5).killing(4, 5)
        let change = TopologyChange.remove(["n4", "n5"], force: true)
        #expect(try store.starting(change).topology.rebalance.resets.isEmpty)
        let next = try cache(store).starting(change).topology
        let shared = store.topology.partitions(sharedBy: ClusterView.id(4), and: ClusterView.id(5))
        #expect(!shared.isEmpty && next.rebalance.resets.keys.sorted() == shared)
        let decoded = TopologyMessage(next).encoded().withUnsafeBytes {
            TopologyMessage(decoding: $0.bytes)
        }
        #expect(decoded?.topology == next)
    }

    @Test("a minority removes no member unless the setting allows it")
    func minority() {
        var view = cache(.healthy(members: 3).killing(2, 3))
        #expect(view.removableMembers(downFor: .zero).isEmpty)
        view.mayBypassCouncil = true
        #expect(view.removableMembers(downFor: .zero).count == 2)
    }

    @Test("a leave does not wait for a dead member that has no write alone")
    func deadMemberDuringLeave() throws {
        let idle = ClusterView.healthy(members: 5)
        let leaving = try idle.starting(.leave(["n1"]))
        #expect(cache(leaving.killing(5)).membersDelayingLeave.map(\.name) == ["n5"])
        for view in [cache(idle.killing(5)), leaving.killing(5), cache(leaving.killing(4, 5))] {
            #expect(view.membersDelayingLeave.isEmpty)
        }
    }

    @Test(
        "a stopping node hands over only if enough members keep running",
        arguments: [(3, false, true), (4, false, false), (4, true, true), (5, true, false)])
    func stopping(_ count: Int, isDisposable: Bool, handsOver: Bool) {
        var view = ClusterView.healthy(members: 5)
        view.isDisposable = isDisposable
        for number in 1...count { view.reports[ClusterView.id(number)]?.flags.insert(.isStopping) }
        #expect(view.outlastsStoppingMembers == handsOver)
        #expect(view.stoppingProcesses.count == (!handsOver ? 0 : isDisposable ? count : 2))
    }
}
