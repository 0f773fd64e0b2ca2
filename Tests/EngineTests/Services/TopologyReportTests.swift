import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineServices
@testable import NodeTestSupport

@Suite("Topology reports and the check before a stop")
struct TopologyReportTests {
    private static func member(_ number: UInt64) -> Member {
        Member(
            id: id(number), name: "n\(number)",
            address: GrepvineAddress(host: "h\(number)", port: 1))
    }

    private static func id(_ number: UInt64) -> NodeID { NodeID(high: number, low: 0) }

    private static func view(of topology: Topology) -> ClusterView {
        var view = ClusterView(topology)
        view.reachable = Set(topology.members.map(\.id))
        return view
    }

    private static func view(members: UInt64, replicas: Int = 3) -> ClusterView {
        view(
            of: .initial(
                cluster: "c", clusterID: id(99), members: (1...members).map(member),
                replicas: replicas))
    }

    /// Three members, and a fourth that has just been admitted.
    private static func joining() throws -> Topology {
        var view = view(members: 3)
        view.candidates = [member(4)]
        return try #require(try view.topology(after: .join))
    }

    @Test("a member is safe to stop only while the other owners are reachable and recovered")
    func safeToStop() throws {
        var view = Self.view(members: 3)
        #expect(try view.reasonsNotToStop(["n1"]) == [])
        #expect(try view.reasonsNotToStop(["n1", "n2"]).count == 2)
        view.recovering = [Self.id(2)]
        #expect(
            try view.reasonsNotToStop(["n1"]) == [
                "1024 of the 1024 partitions would have too few owners for QUORUM: n2 is recovering"
            ])
        #expect(try view.reasonsNotToStop(["n2"]) == [])
        #expect(throws: GrepvineError.self) { try view.reasonsNotToStop(["n9"]) }
    }

    @Test("a member is not safe to stop if another one cannot vote in the council")
    func council() throws {
        var view = Self.view(members: 3)
        view.reports[Self.id(2)] = RebalanceReport()
        #expect(
            try view.reasonsNotToStop(["n1"]) == [
                "the council would have no majority: 1 of its 3 members could vote"
            ])
    }

    @Test("a partition in its joint phase needs three of its four owners (M2)")
    func jointQuorum() throws {
        let planned = try Self.joining()
        let partition = try #require(Partition.all.first { planned.nextMove(of: $0) != nil })
        var draft = TopologyDraft(planned)
        draft.begin(try #require(planned.nextMove(of: partition)), of: partition)
        #expect(try Self.view(of: planned).reasonsNotToStop(["n1", "n4"]) == [])
        #expect(
            try Self.view(of: draft.build()).reasonsNotToStop(["n1", "n4"]) == [
                "1 of the 1024 partitions would have too few owners for QUORUM"
            ])
    }

    @Test("the report says why a node has not been admitted")
    func waiting() throws {
        var view = Self.view(members: 3)
        view.candidates = [Self.member(4)]
        #expect(view.report(autoJoin: true).waiting.map(\.admission) == [.automatic])
        #expect(view.report(autoJoin: false).waiting.map(\.admission) == [.manual])
        var full = RebalanceReport()
        var small = RebalanceReport()
        full.flags = .isVoter
        full.dataBytes = 1 << 30
        small.capacityBytes = 1 << 20
        view.reports = [Self.id(1): full, Self.id(4): small]
        let refused = try #require(view.report(autoJoin: true).waiting.first)
        #expect(refused.admission == .refused && refused.reason.hasPrefix("n4 would hold"))
        var busy = Self.view(of: try Self.joining())
        busy.candidates = [Self.member(5)]
        #expect(
            busy.report(autoJoin: true).waiting.map(\.reason) == [
                "another rebalance is in progress"
            ])
    }

    @Test("the report names only the members that hold up a plan")
    func obstacles() throws {
        var view = Self.view(of: try Self.joining())
        view.reachable.remove(Self.id(1))
        #expect(view.report(autoJoin: true).obstacles == [])
        var report = RebalanceReport()
        report.flags = .isOutOfSpace
        view.reports[Self.id(4)] = report
        #expect(
            view.report(autoJoin: true).obstacles == [
                "n4 is out of memory or disk space; add a node, delete keys, or restart it with"
                    + " more space"
            ])
        view.reachable.remove(Self.id(4))
        view.downFor[Self.id(4)] = .seconds(1)
        #expect(
            view.report(autoJoin: true).obstacles == [
                "n4 is dead; restart it, or run grepvine remove n4"
            ])
    }

    @Test("a preview has the plan of the change, or fails as the change would")
    func preview() throws {
        var view = Self.view(members: 4)
        #expect(try view.report(after: .leave(["n4"])).topology.remainingMoves >= 768)
        #expect(throws: GrepvineError.self) { try view.report(after: .leave(["n3", "n4"])) }
        view.reachable = [Self.id(3), Self.id(4)]
        let failure = #expect(throws: GrepvineError.self) {
            try view.report(after: .leave(["n4"]))
        }
        #expect(failure?.code == .unavailable)
    }

    @Test("a node serves the requests for a report, a check and a change")
    func requests() throws {
        let test = TestNode()
        func response(to request: Request) -> Response? {
            test.node.effects = []
            test.node.handle(
                .request(request, RequestID(session: 1, number: 2), deadline: nil), at: test.now)
            for case .reply(let response, _) in test.effects { return response }
            return nil
        }
        guard case .topologyReport(let report) = response(to: .topologyReport(after: nil)),
            case .stopCheck(let reasons) = response(to: .stopCheck(["n1"])),
            case .failure(let failure) = response(to: .topologyChange(.abort))
        else {
            Issue.record("a request got the wrong kind of response")
            return
        }
        #expect(report.members.map(\.name) == ["n1"] && report.members[0].condition == .up)
        #expect(reasons.count == 2)
        #expect(failure.message == "no rebalance is in progress; nothing was changed")
    }
}
