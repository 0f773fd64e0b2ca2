import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineServices

@Suite("Validation of topology changes")
struct TopologyChangeTests {
    private func expectRefusal(
        _ change: TopologyChange, in view: ClusterView, _ code: GrepvineError.Code,
        _ reason: String,
        at location: SourceLocation = #_sourceLocation
    ) {
        do {
            _ = try view.topology(after: change)
            Issue.record("\(change) was accepted", sourceLocation: location)
        } catch {
            #expect(error.code == code && error.isDefinite, sourceLocation: location)
            #expect(error.message.contains(reason), sourceLocation: location)
        }
    }

    @Test(
        "a change that makes no sense in a healthy cluster of three is refused",
        arguments: [
            (.leave(["n9"]), "no member is named \"n9\" (the members are n1, n2, n3)"),
            (.remove(["n1", "n9"], force: true), "no member is named \"n9\""),
            (.leave([""]), "no member is named \"\""), (.leave([]), "no member was named"),
            (.leave(["n3"]), "could keep 2 of the 3 replicas"),
            (.leave(["n1", "n2", "n3"]), "could keep 0 of the 3 replicas"),
            (.remove(["n3"], force: true), "n3 has not been declared dead"),
            (.join, "no node is waiting to join"), (.abort, "no rebalance is in progress"),
        ] as [(TopologyChange, String)])
    func senseless(_ change: TopologyChange, _ reason: String) {
        expectRefusal(change, in: .healthy(members: 3), .badRequest, reason)
    }

    @Test(
        "a second plan is refused",
        arguments: [TopologyChange.join, .set(name: "replicas", value: "2")])
    func secondPlan(_ change: TopologyChange) throws {
        let view = try ClusterView.healthy(members: 5).starting(.leave(["n5"])).offering(6)
        expectRefusal(change, in: view, .conflict, "a rebalance is in progress")
    }

    @Test("a leave joins the plan in progress")
    func leaveDuringJoin() throws {
        let joining = try ClusterView.healthy(members: 3).offering(4).starting(.join)
        let next = try joining.starting(.leave(["n1"])).topology
        #expect(next.members.map(\.state) == [.leaving, .active, .active, .joining])
        #expect(next.incomingPartitions(of: ClusterView.id(4)) == Partition.count)
        #expect(next.council.count == 3)
        var cache = joining
        cache.isDisposable = true
        let replaced = try cache.starting(.leave(["n1", "n2", "n3"])).topology
        #expect(replaced.council == [ClusterView.id(4)])
    }

    @Test("repeating a change that has started does nothing")
    func repetition() throws {
        let idle = ClusterView.healthy(members: 4).offering(5)
        let joining = try idle.starting(.join)
        for (view, change) in [(idle, .join), (idle, .leave(["n4"])), (joining, .abort)]
            as [(ClusterView, TopologyChange)]
        {
            let started = try view.starting(change)
            #expect(started.topology.plan?.epoch == view.topology.epoch + 1)
            #expect(try started.topology(after: change) == nil)
        }
    }

    @Test("a dead member cannot leave, and its removal cannot be aborted")
    func deadMember() throws {
        let view = ClusterView.healthy(members: 4).killing(4)
        expectRefusal(.leave(["n4"]), in: view, .unavailable, "use grepvine remove")
        let removed = try view.starting(.remove(["n4"], force: false))
        #expect(removed.topology.members.count == 3 && removed.topology.remainingMoves == 768)
        expectRefusal(.abort, in: removed, .badRequest, "cannot be aborted")
    }

    @Test("a leaving member stays if the removal of another leaves too few")
    func removalDuringLeave() throws {
        let view = try ClusterView.healthy(members: 4).starting(.leave(["n4"])).killing(1)
        let removed = try view.starting(.remove(["n1"], force: false))
        #expect(removed.topology.members.map(\.state) == [.active, .active, .active])
    }

    @Test("the nodes of one process leave together, and count as one replica")
    func processes() throws {
        let members = (1...6).map { number in
            var member = ClusterView.member(number)
            member.process = "p\((number + 1) / 2)"
            return member
        }
        func view(replicas: Int) -> ClusterView {
            .healthy(
                Topology.initial(
                    cluster: "c", clusterID: members[0].id, members: members, replicas: replicas))
        }
        expectRefusal(.leave(["n6"]), in: view(replicas: 2), .badRequest, "name the process")
        expectRefusal(.leave(["p3"]), in: view(replicas: 3), .badRequest, "2 of the 3 replicas")
        let next = try view(replicas: 2).starting(.leave(["p3"])).topology
        #expect(next.members.filter { $0.state == .leaving }.map(\.name) == ["n5", "n6"])
        for name in ["p3", "n6"] {
            let fewerCores = view(replicas: 3).killing(6)
            let members = try fewerCores.starting(.remove([name], force: false)).topology.members
            #expect(members.map(\.name) == ["n1", "n2", "n3", "n4", "n5"])
        }
    }

    @Test("a plan is refused if a receiver lacks the space for it")
    func space() throws {
        var view = ClusterView.healthy(members: 4)
        for id in view.reachable { view.reports[id]?.dataBytes = 768_000 }
        view.reports[ClusterView.id(2)]?.capacityBytes = 1_023_999
        expectRefusal(.leave(["n4"]), in: view, .overloaded, "n2 would hold about 1024000 bytes")
        view.reports[ClusterView.id(2)]?.capacityBytes = 1_024_000
        #expect(try view.topology(after: .leave(["n4"]))?.remainingMoves == 768)
    }

    @Test("a receiver that evicts needs space only for the data that cannot be evicted")
    func evictableSpace() throws {
        var view = ClusterView.healthy(members: 4)
        for id in view.reachable {
            view.reports[id]?.dataBytes = 768_000
            view.reports[id]?.evictableBytes = 192_000
        }
        view.reports[ClusterView.id(2)]?.capacityBytes = 767_999
        expectRefusal(.leave(["n4"]), in: view, .overloaded, "n2 would hold about 1024000 bytes")
        view.reports[ClusterView.id(2)]?.flags.insert(.evicts)
        expectRefusal(.leave(["n4"]), in: view, .overloaded, "n2 would hold about 768000 bytes")
        view.reports[ClusterView.id(2)]?.capacityBytes = 768_000
        #expect(try view.topology(after: .leave(["n4"]))?.remainingMoves == 768)
    }

    @Test("a receiver needs space for the originals that it does not compress")
    func compressedSpace() throws {
        var view = ClusterView.healthy(members: 4)
        for id in view.reachable {
            view.reports[id]?.dataBytes = 768_000
            view.reports[id]?.savedBytes = 768_000
        }
        view.reports[ClusterView.id(2)]?.capacityBytes = 1_024_000
        expectRefusal(.leave(["n4"]), in: view, .overloaded, "n2 would hold about 1280000 bytes")
        view.reports[ClusterView.id(2)]?.maxUncompressedBytes = 500
        expectRefusal(.leave(["n4"]), in: view, .overloaded, "n2 would hold about 1024500 bytes")
        view.reports[ClusterView.id(2)]?.maxUncompressedBytes = 0
        #expect(try view.topology(after: .leave(["n4"]))?.remainingMoves == 768)
    }

    @Test("the last owner of a partition is removed only by force")
    func lostPartitions() throws {
        let view = ClusterView.healthy(members: 4, replicas: 1).killing(4)
        expectRefusal(.remove(["n4"], force: false), in: view, .dataLoss, "256 of the 1024")
        let next = try #require(try view.topology(after: .remove(["n4"], force: true)))
        #expect(next.members.count == 3 && next.epoch == view.topology.epoch + 1)
    }

    @Test("a forced removal bypasses a council without a majority if all others agree (P3)")
    func bypass() throws {
        let view = ClusterView.healthy(members: 4).killing(3, 4)
        let change = TopologyChange.remove(["n3", "n4"], force: true)
        #expect(!view.hasCouncilMajority)
        let next = try view.topology(after: change)
        #expect(next?.epoch == view.topology.epoch + ClusterView.forcedEpochGap)
        expectRefusal(.remove(["n4"], force: true), in: view, .unavailable, "also remove n3")
        var behind = view
        behind.reports[ClusterView.id(2)]?.epoch = 0
        expectRefusal(change, in: behind, .unavailable, "also remove n2")
    }

    @Test("a member that has lost its votes does not count towards the council's majority")
    func voters() {
        var view = ClusterView.healthy(members: 3).killing(3)
        #expect(view.hasCouncilMajority)
        view.reports[ClusterView.id(2)]?.flags = []
        #expect(!view.hasCouncilMajority)
    }

    @Test("a member is removed automatically only if every acknowledged write survives")
    func automaticRemoval() {
        func names(_ view: ClusterView, after seconds: Int = 60) -> [String] {
            view.removableMembers(downFor: .seconds(seconds)).map(\.name)
        }
        #expect(names(.healthy(members: 4).killing(4)) == ["n4"])
        #expect(names(.healthy(members: 4).killing(4), after: 61).isEmpty)
        #expect(names(.healthy(members: 3).killing(3)).isEmpty, "too few members would remain")
        #expect(names(.healthy(members: 5).killing(4, 5)).isEmpty, "both may hold a write")
        #expect(names(.healthy(members: 4, replicas: 1).killing(4)).isEmpty)
    }
}
