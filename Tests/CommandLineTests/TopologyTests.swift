import Foundation
import GrepvineDistCore
import GrepvineReports
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Topology commands")
struct TopologyTests {
    private static func member(_ number: UInt64) -> Member {
        Member(
            id: NodeID(high: number, low: 0), name: "n\(number)",
            address: GrepvineAddress(host: "h\(number)", port: 1))
    }

    private static let three = Topology.initial(
        cluster: "c", clusterID: NodeID(high: 9, low: 9), members: (1...3).map(member), replicas: 3)

    /// The topology in which a fourth member joins, after this many moves.
    private static func joining(moves: Int = 0) -> Topology {
        var draft = TopologyDraft(three)
        draft.members.append(member(4))
        draft.members[3].state = .joining
        draft.replan()
        let planned = draft.build()
        draft = TopologyDraft(planned)
        let next = Partition.all.compactMap { partition in
            planned.nextMove(of: partition).map { (partition, $0) }
        }
        for (partition, move) in next.prefix(moves) {
            draft.begin(move, of: partition)
            draft.finishMove(of: partition)
        }
        return draft.build()
    }

    private static func report(
        _ topology: Topology, _ condition: TopologyReport.Condition = .up, received: Int = 0,
        waiting: TopologyReport.WaitingNode.Admission? = nil
    ) -> TopologyReport {
        let members = topology.members.map {
            TopologyReport.MemberState(
                name: $0.name, condition: condition, dataBytes: 2048,
                receivedBytes: $0.state == .joining ? received : 0)
        }
        var report = TopologyReport(topology: topology, members: members)
        report.partitionBytes = 4096
        if let waiting {
            report.waiting = [
                .init(name: "n5", address: member(5).address, admission: waiting, reason: "why")
            ]
        }
        return report
    }

    @Test("a report shows the moves left, both shares, the obstacles and the waiting nodes")
    func rendering() {
        var report = Self.report(Self.joining(moves: 256), waiting: .manual)
        report.obstacles = ["n4 is dead"]
        let formatter = TopologyFormatter(report)
        let lines = formatter.text(.wide).split(separator: "\n").map {
            $0.split(separator: " ").joined(separator: " ")
        }
        #expect(lines[1] == "rebalancing: 512 of 768 moves left, 0 in the joint phase")
        #expect(lines[2] == "held up: n4 is dead")
        #expect(lines.contains("n4 joining up h4:1 - no 100 256 8.3% 768 25.0% 2.0 KiB"))
        #expect(lines.last == "n5 at h5:1: why")
        #expect(formatter.previewText().contains("512 moves, which copy about 2.0 MiB"))
        #expect(formatter.json.contains(#""partitions":256,"target_partitions":768"#))
        #expect(TopologyFormatter(Self.report(Self.three)).json.contains(#""moving":false"#))
    }

    @Test("the owners and moves of a report add up to each member's shares")
    func owners() throws {
        struct Report: Decodable {
            struct Move: Decodable { let from: Int, to: Int, joint: Bool }
            let owners: [[Int]], moves: [Move]
        }
        let text = TopologyFormatter(Self.report(Self.joining(moves: 256))).json(listsOwners: true)
        let report = try JSONDecoder().decode(Report.self, from: Data(text.utf8))
        #expect(report.owners.count == 1024 && report.owners.allSatisfy { $0.count == 3 })
        #expect(report.owners.count { $0.contains(3) } == 256 && report.moves.count == 512)
        #expect(report.moves.allSatisfy { $0.from < 3 && $0.to == 3 && !$0.joint })
    }

    @Test("sums and rates of the largest counts that a node can report saturate")
    func largestCounts() {
        var sum = 0
        for _ in 0..<40_000 { sum.add(reported: ByteReader.maxCount) }
        #expect(sum == ByteReader.maxCount)
        var progress = RebalanceProgress()
        _ = progress.line(for: Self.report(Self.joining(), received: 0), at: .zero)
        let report = Self.report(Self.joining(), received: sum)
        let line = progress.line(for: report, at: .nanoseconds(1))
        #expect(line == "0 of 768 moves done, 8589934592.0 GiB/s")
    }

    @Test("progress has the rate and the time left, or the obstacle")
    func progress() {
        var progress = RebalanceProgress()
        #expect(progress.line(for: Self.report(Self.three), at: .zero) == nil)
        let first = Self.report(Self.joining(), received: 1 << 20)
        #expect(progress.line(for: first, at: .seconds(1)) == "0 of 768 moves done")
        var second = Self.report(Self.joining(moves: 256), received: 9 << 20)
        #expect(
            progress.line(for: second, at: .seconds(5))
                == "256 of 768 moves done, 2.0 MiB/s, about 8s left")
        second.obstacles = ["n4 is dead"]
        #expect(
            progress.line(for: second, at: .seconds(6))
                == "256 of 768 moves done; held up: n4 is dead")
    }

    @Test("a wait outlasts the discovery of a new node, its admission and the moves")
    func quiet() {
        var condition = QuietCondition()
        let steps: [(TopologyReport, seconds: Int, holds: Bool)] = [
            (Self.report(Self.three), 1, false), (Self.report(Self.three), 3, true),
            (Self.report(Self.three, waiting: .notRequested), 4, false),
            (Self.report(Self.three, waiting: .notRequested), 14, true),
            (Self.report(Self.three, waiting: .automatic), 15, false),
            (Self.report(Self.joining()), 16, false),
            (Self.report(Self.three, waiting: .manual), 17, true),
            (Self.report(Self.three, waiting: .refused), 18, true),
            (Self.report(Self.three, waiting: .automatic), 19, false),
            (Self.report(Self.three), 20, false), (Self.report(Self.three), 29, true),
        ]
        for (report, seconds, expected) in steps {
            let holds = condition.holds(in: report, at: .seconds(seconds))
            #expect(holds == expected, "after \(seconds) s")
        }
    }

    @Test("remove waits for an unreachable member, but only briefly for one that is up")
    func awaitingDeath() {
        #expect(Self.report(Self.three, .unreachable).mayBeDeclaredDead(["n1"], after: .seconds(9)))
        #expect(Self.report(Self.three).mayBeDeclaredDead(["n1"], after: .seconds(1)))
        #expect(!Self.report(Self.three).mayBeDeclaredDead(["n1"], after: .seconds(9)))
        #expect(!Self.report(Self.three, .dead).mayBeDeclaredDead(["n1"], after: .zero))
        #expect(!Self.report(Self.three).mayBeDeclaredDead(["n9"], after: .zero))
    }

    @Test(
        "a removal warns of lost majorities and missing replicas",
        arguments: [
            (1, ["keep only 2 of the 3"]), (2, ["1024 partitions lost a majority", "only 1 of"]),
        ])
    func warnings(removed: Int, expected: [String]) {
        var draft = TopologyDraft(Self.three)
        for member in Self.three.members.prefix(removed) { draft.remove(member.id) }
        draft.replan()
        let warnings = draft.build().removalWarnings(since: Self.report(Self.three), isForced: true)
        #expect(warnings.count == expected.count)
        for (warning, part) in zip(warnings, expected) { #expect(warning.contains(part)) }
    }

    @Test(
        "invalid arguments are rejected before a node is contacted",
        arguments: [
            ("topology plan leave", "invalid change `leave`"),
            ("topology plan replicas 2 3", "invalid change `replicas 2 3`"),
            ("topology plan --force leave n1", "--force applies only"),
            ("topology aply", "unexpected argument `aply`"), ("check n1", "no check was selected"),
        ])
    func invalidArguments(line: String, message: String) async {
        let run = await ToolRun(line.split(separator: " ").map(String.init))
        #expect(run.code == .failure)
        #expect(run.errors.contains(message))
    }
}
