import GrepvineDistCore
import TestSupport
import Testing

/// A test case: a change of a cluster's size or replication factor, and its number of moves.
struct PlanCase: Sendable, CustomTestStringConvertible {
    let members: (old: Int, new: Int)
    let replicas: (old: Int, new: Int)
    /// The number of replicas that must be copied, and the number that are only dropped.
    let copies: Int
    var drops = 0

    var testDescription: String {
        "\(members.old) to \(members.new) members, \(replicas.old) to \(replicas.new) replicas"
    }

    static let all = [
        PlanCase(members: (1, 3), replicas: (3, 3), copies: 2048),
        PlanCase(members: (1, 2), replicas: (1, 1), copies: 512),
        PlanCase(members: (3, 4), replicas: (3, 3), copies: 768),
        PlanCase(members: (4, 3), replicas: (3, 3), copies: 768),
        PlanCase(members: (5, 3), replicas: (3, 3), copies: 1228),
        PlanCase(members: (3, 3), replicas: (1, 3), copies: 2048),
        PlanCase(members: (3, 3), replicas: (3, 2), copies: 0, drops: 1024),
        PlanCase(members: (4, 4), replicas: (3, 1), copies: 0, drops: 2048),
    ]

    /// The topology before the change, and the one that introduces its plan.
    func topologies() -> (origin: Topology, planned: Topology) {
        let origin = initialTopology((0..<members.old).map { member($0) }, replicas: replicas.old)
        var draft = TopologyDraft(origin)
        draft.members = (0..<max(members.old, members.new)).map {
            member($0, state: $0 >= members.old ? .joining : $0 >= members.new ? .leaving : .active)
        }
        draft.replicas = replicas.new
        draft.replan()
        return (origin, draft.build())
    }
}

@Suite("Plans that move partitions", .long)
struct TopologyDraftTests {
    /// Returns the epochs of a plan, from `planned` to the first without a plan. The odd partitions
    /// start one epoch late, so that all phases of a move occur together.
    private static func epochs(from planned: Topology) throws -> [Topology] {
        var history = [planned]
        while let current = history.last, current.plan != nil {
            try #require(history.count < 12, "the plan does not end")
            var draft = TopologyDraft(current)
            for partition in Partition.all where history.count > 1 || partition.number % 2 == 0 {
                draft.finishMove(of: partition)
                if let move = current.nextMove(of: partition) { draft.begin(move, of: partition) }
            }
            if current.remainingMoves == 0 { draft.finishPlan() }
            history.append(draft.build())
        }
        return history
    }

    /// The partitions that change in a way that rules M1 and M2 do not allow.
    private static func unsafeChanges(from old: Topology, to new: Topology) -> [Partition] {
        Partition.all.filter { partition in
            var expected = Set(old.establishedOwners(of: partition))
            let actual = Set(new.establishedOwners(of: partition))
            if actual != expected, let move = old.move(of: partition) {
                if let source = move.source { expected.remove(source) }
                if let destination = move.destination { expected.insert(destination) }
            }
            let hasChanged = old.move(of: partition) != new.move(of: partition)
            return actual != expected
                || new.changedAt(partition) != (hasChanged ? new.epoch : old.changedAt(partition))
        }
    }

    private static func expectSafe(_ history: [Topology]) {
        for (old, new) in zip(history, history.dropFirst()) {
            #expect(new.epoch == old.epoch + 1)
            #expect(unsafeChanges(from: old, to: new).isEmpty, "in epoch \(new.epoch)")
        }
    }

    @Test(
        "a plan reaches its target with the fewest moves, one owner at a time (P1, M2)",
        arguments: PlanCase.all)
    func completes(_ change: PlanCase) throws {
        let (origin, planned) = change.topologies()
        let history = try Self.epochs(from: planned)
        let end = try #require(history.last)
        Self.expectSafe([origin] + history)
        #expect(end.members == (0..<change.members.new).map { member($0) })
        #expect(Partition.all.allSatisfy { end.owners(of: $0) == planned.targetOwners(of: $0) })
        #expect(Partition.all.allSatisfy(end.isUniform))
        #expect(end.ownersPerPartition == min(change.members.new, change.replicas.new))
        // Each move is in its joint phase for one epoch.
        let moves = history.flatMap(\.rebalance.moves.values)
        let copies = moves.count { $0.destination != nil }
        #expect((change.copies...change.copies + change.copies / 50).contains(copies))
        #expect(moves.count - copies == change.drops)
        var remaining = moves.count
        #expect(planned.plan?.moveCount == remaining)
        for topology in history {
            #expect(topology.remainingMoves == remaining)
            remaining -= topology.rebalance.moves.count
        }
    }

    @Test("an abort in any epoch returns to the old members and owners", arguments: PlanCase.all)
    func abort(_ change: PlanCase) throws {
        let (origin, planned) = change.topologies()
        for topology in try Self.epochs(from: planned).dropLast() {
            var draft = TopologyDraft(topology)
            draft.rollBack()
            let history = try Self.epochs(from: draft.build())
            let end = try #require(history.last)
            Self.expectSafe([topology] + history)
            #expect(history[0].plan?.isRollback == true && history[0].rebalance.moves.isEmpty)
            #expect(end.members == origin.members && end.replicas == origin.replicas)
            let isRestored = end.owners == origin.owners
            #expect(isRestored, "after epoch \(topology.epoch)")
        }
    }

    @Test(
        "a member that is removed during a plan loses all its replicas at once (M5)",
        arguments: [0, 4])
    func removal(of number: Int) throws {
        let planned = PlanCase(members: (3, 5), replicas: (3, 3), copies: 0).topologies().planned
        for old in try Self.epochs(from: planned).dropLast() {
            var draft = TopologyDraft(old)
            draft.remove(node(number))
            draft.replan()
            let history = try Self.epochs(from: draft.build())
            let new = history[0]
            let end = try #require(history.last)
            let wrong = Partition.all.filter { partition in
                let others = old.establishedOwners(of: partition).filter { $0 != node(number) }
                let hasChanged = old.isJoint(partition) || old.isOwner(node(number), of: partition)
                return new.owners(of: partition) != others
                    || (new.changedAt(partition) == new.epoch) != hasChanged
            }
            #expect(wrong.isEmpty)
            Self.expectSafe(history)
            #expect(end.members == (0..<5).filter { $0 != number }.map { member($0) })
            #expect(PartitionCounts(end).all == [768, 768, 768, 768])
        }
    }

    @Test("a partition whose only owner is removed gets a new owner at once")
    func lostPartitions() {
        var draft = TopologyDraft(initialTopology([member(0), member(1)], replicas: 1))
        draft.remove(node(1))
        #expect(draft.owners.count(where: \.isEmpty) == 512)
        draft.replan()
        let next = draft.build()
        #expect(PartitionCounts(next).all == [1024] && next.remainingMoves == 0)
        #expect(Partition.all.count { next.changedAt($0) == next.epoch } == 512)
    }

    @Test("the destination of a move votes but is not established, until the move is cancelled")
    func jointPhase() throws {
        let planned = PlanCase(members: (3, 4), replicas: (3, 3), copies: 0).topologies().planned
        let partition = try #require(Partition.all.first { planned.nextMove(of: $0) != nil })
        let owners = planned.owners(of: partition)
        var draft = TopologyDraft(planned)
        draft.begin(try #require(planned.nextMove(of: partition)), of: partition)
        let joint = draft.build()
        #expect(joint.owners(of: partition) == owners + [node(3)])
        #expect(joint.establishedOwners(of: partition) == owners)
        #expect(joint.receivers(of: partition) == [node(3)])
        #expect(joint.repliesNeeded(at: .quorum, for: partition) == 3)
        #expect(joint.partitions(sharedBy: node(0), and: node(3)).isEmpty)
        #expect(!joint.isUniform(partition) && joint.nextMove(of: partition) == nil)
        draft = TopologyDraft(joint)
        draft.cancelMove(of: partition)
        let cancelled = draft.build()
        #expect(cancelled.owners(of: partition) == owners)
        #expect(cancelled.changedAt(partition) == cancelled.epoch)
        #expect(cancelled.nextMove(of: partition) == planned.nextMove(of: partition))
    }

    @Test("the replicas of a partition stay in different zones throughout a plan")
    func zones() throws {
        let members = (0..<6).map { member($0, zone: "z\($0 % 3)") }
        var draft = TopologyDraft(initialTopology(Array(members[..<3])))
        draft.members = members
        draft.replan()
        for topology in try Self.epochs(from: draft.build()) {
            let zones = Partition.all.map { partition in
                Set(topology.establishedOwners(of: partition).map { topology.member($0)?.zone })
            }
            #expect(zones.allSatisfy { $0.count == 3 })
        }
    }

    @Test("the council is at most five active members, spread over zones (P3)")
    func council() {
        let zones = ["a", "a", "a", "a", "a", "a", "b", "c"]
        var members = zones.enumerated().map { member($0, zone: $1) }
        members[0].state = .joining
        members[1].state = .leaving
        // A second member from zone a would leave no majority without that zone.
        #expect(initialTopology(members).council == [2, 6, 7].map(node))
        members[4].zone = "b"
        members[5].zone = "c"
        #expect(Set(initialTopology(members).council) == Set([2, 3, 4, 5, 6].map(node)))
        #expect(initialTopology(Array(members[..<4])).council == [2, 3, 1].map(node))
    }
}
