import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineServices

/// Each letter of a layout such as `aabbcc` is the zone of one member.
@Suite("Adding and losing a zone")
struct ZoneChangeTests {
    private static func members(_ layout: String, from first: Int = 0) -> [Member] {
        zip(first..., layout).map { number, zone in
            Member(
                id: NodeID(high: 7, low: UInt64(number)), name: "n\(number)",
                address: GrepvineAddress(host: "h\(number)", port: 1), zone: String(zone))
        }
    }

    private static func cluster(_ members: [Member], replicas: Int = 3) -> Topology {
        .initial(
            cluster: "c", clusterID: NodeID(high: 9, low: 9), members: members, replicas: replicas)
    }

    /// The view of a member outside the zone `down`, whose members have been dead for an hour.
    private static func view(of topology: Topology, down: String? = nil) -> ClusterView {
        var view = ClusterView(topology)
        for member in topology.members {
            if member.zone == down {
                view.downFor[member.id] = .seconds(3600)
            } else {
                view.reachable.insert(member.id)
            }
        }
        return view
    }

    private static func joining(_ members: [Member], to topology: Topology) throws -> Topology {
        var view = view(of: topology)
        view.candidates = members
        let next = try view.topology(after: .join)
        return try #require(next)
    }

    private static func beginningMoves(of topology: Topology) -> Topology {
        var step = RebalanceStep()
        step.begun = Partition.all.compactMap { partition in
            topology.nextMove(of: partition).map { (partition, $0) }
        }
        return step.applied(to: topology)
    }

    /// Runs the plan, and returns the topology after each round of moves, the final one last.
    private static func run(_ start: Topology) throws -> [Topology] {
        var epochs = [start]
        while let current = epochs.last, current.remainingMoves > 0 {
            try #require(epochs.count <= current.replicas + 1)
            let joint = beginningMoves(of: current)
            var step = RebalanceStep()
            step.finished = Partition.all.filter(joint.isJoint)
            epochs.append(step.applied(to: joint))
        }
        var draft = TopologyDraft(try #require(epochs.last))
        draft.finishPlan()
        return epochs + [draft.build()]
    }

    /// The number of distinct labels among the owners, and the most owners that share one.
    private static func spread(
        of partition: Partition, in topology: Topology, by label: (Member) -> String
    ) -> (distinct: Int, most: Int) {
        let labels = topology.owners(of: partition).compactMap(topology.member).map(label)
        return (Set(labels).count, labels.map { one in labels.count { $0 == one } }.max() ?? 0)
    }

    /// Counts the partitions that are spread worse in some epoch than in the first and the last.
    private static func regressions(in epochs: [Topology], by label: (Member) -> String) -> Int {
        Partition.all.count { partition in
            let spreads = epochs.map { spread(of: partition, in: $0, by: label) }
            let first = spreads[0]
            let last = spreads[spreads.count - 1]
            return spreads.contains {
                $0.distinct < min(first.distinct, last.distinct)
                    || $0.most > max(first.most, last.most)
            }
        }
    }

    @Test(
        "a new zone gets its share of every partition, and no epoch concentrates the replicas",
        .long,
        arguments: [("aaa", "bbb", 3), ("aabb", "cc", 3), ("aabbcc", "dd", 3), ("aaabbb", "cc", 5)])
    func adding(old: String, new: String, replicas: Int) throws {
        let before = Self.cluster(Self.members(old), replicas: replicas)
        let epochs = try Self.run(Self.joining(Self.members(new, from: old.count), to: before))
        let after = try #require(epochs.last)
        let zones = min(replicas, Set(old + new).count)
        let concentrated = Partition.all.count {
            Self.spread(of: $0, in: after, by: \.zone).distinct < zones
        }
        #expect(concentrated == 0)
        #expect(after.members.allSatisfy { !after.partitions(ownedBy: $0.id).isEmpty })
        #expect(Self.regressions(in: epochs, by: \.zone) == 0)
    }

    @Test(
        "a move takes its replica from the destination's host, or else from a crowded zone",
        arguments: [
            // Members 0 and 4 share a host.
            ("aaaaaa", [0, 1, 2], [4, 5, 2], 0),
            // Zone b gains a replica from zone a, and zone c keeps one.
            ("aabcbc", [0, 1, 2, 3], [0, 2, 4, 5], 1),
        ] as [(String, [UInt16], [UInt16], Int)])
    func source(layout: String, current: [UInt16], target: [UInt16], source: Int) throws {
        var members = Self.members(layout)
        if members[0].zone == members[4].zone {
            members[0].host = "h"
            members[4].host = "h"
        }
        func table(_ owners: [UInt16]) throws -> OwnerTable {
            try #require(OwnerTable(uniform: Partition.all.flatMap { _ in owners }))
        }
        var state = RebalanceState()
        state.plan = RebalancePlan(
            target: try table(target), origin: try table(current), originReplicas: current.count,
            originWeights: members.map(\.weight), originCopies: current.count,
            moveCount: 2 * Partition.count, epoch: 2,
            isRollback: false)
        let owners = try table(current)
        let topology = try #require(
            Topology(
                cluster: "c", clusterID: NodeID(high: 9, low: 9), epoch: 2,
                replicas: current.count, members: members, owners: owners, rebalance: state))
        let move = PartitionMove(source: members[source].id, destination: members[4].id)
        #expect(topology.nextMove(of: Partition(number: 0)) == move)
    }

    @Test(
        "with one of three zones down, every partition has a quorum and the council a majority",
        arguments: ["abc", "aabc", "aabbc", "aaaabc", "aabbcc", "aaabbbccc"])
    func losing(layout: String) {
        let topology = Self.cluster(Self.members(layout))
        for zone in ["a", "b", "c"] {
            let view = Self.view(of: topology, down: zone)
            #expect(view.hasCouncilMajority, "zone \(zone)")
            #expect(Self.partitionsWithoutQuorum(view) == 0, "zone \(zone)")
        }
    }

    @Test("five replicas survive the loss of the largest zone, in a new and in a grown cluster")
    func fiveReplicas() throws {
        let formed = Self.cluster(Self.members("aaaaaaaabbcc"), replicas: 5)
        let small = Self.cluster(Self.members("aaaaaaaabb"), replicas: 5)
        let grown = try Self.run(Self.joining(Self.members("cc", from: 10), to: small))
        for topology in [formed] + grown.suffix(1) {
            #expect(Self.partitionsWithoutQuorum(Self.view(of: topology, down: "a")) == 0)
        }
    }

    private static func partitionsWithoutQuorum(_ view: ClusterView) -> Int {
        Partition.all.count {
            view.topology.owners(of: $0).count(where: view.reachable.contains)
                < view.topology.repliesNeeded(at: .quorum, for: $0)
        }
    }

    @Test("moves within a zone that fails are cancelled, which restores their quorum (M2)")
    func losingDuringMoves() throws {
        let planned = try Self.joining(
            Self.members("a", from: 3), to: Self.cluster(Self.members("abc")))
        let joint = Self.view(of: Self.beginningMoves(of: planned), down: "a")
        #expect(Self.partitionsWithoutQuorum(joint) > 0)
        #expect(joint.hasCouncilMajority)
        let next = joint.nextStep(overdueEpoch: 0).applied(to: joint.topology)
        #expect(Self.partitionsWithoutQuorum(Self.view(of: next, down: "a")) == 0)
    }

    @Test("removing the members of a lost zone restores all copies in the other zones (M5)")
    func removing() throws {
        let view = Self.view(of: Self.cluster(Self.members("aabbcc")), down: "c")
        #expect(view.removableMembers(downFor: .seconds(60)).map(\.name) == ["n4", "n5"])
        let planned = try view.topology(after: .remove(["n4", "n5"], force: false))
        let epochs = try Self.run(#require(planned))
        let after = try #require(epochs.last)
        #expect(after.members.count == 4 && after.ownersPerPartition == 3)
        let concentrated = Partition.all.count {
            Self.spread(of: $0, in: after, by: \.zone).distinct < 2
        }
        #expect(concentrated == 0)
    }
}
