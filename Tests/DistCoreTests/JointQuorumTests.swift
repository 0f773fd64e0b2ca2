import GrepvineDistCore
import Testing

@Suite("Quorums while a partition moves")
struct JointQuorumTests {
    private static let newer = WriteCoordinator.Reply.superseded(version(9))

    /// The subsets of `owners` with `size` members. Sets of owners are bit masks.
    private static func quorums(of owners: Int, size: Int) -> [Int] {
        (0...owners).filter { $0 & ~owners == 0 && $0.nonzeroBitCount == size }
    }

    /// Passes one reply from each of `owners` to the coordinator, and returns its last step.
    private static func receive(
        _ replies: [WriteCoordinator.Reply], from owners: [NodeID], _ write: inout WriteCoordinator
    ) -> WriteCoordinator.Step {
        var step = WriteCoordinator.Step.wait
        for (reply, owner) in zip(replies, owners) {
            #expect(step == .wait, "decided before the reply of \(owner)")
            step = write.receive(reply, from: owner)
        }
        return step
    }

    private static func jointWrite(
        _ level: GrepvineConsistency = .quorum, _ kind: WriteCoordinator.Kind = .new
    ) -> WriteCoordinator {
        WriteCoordinator(
            owners: nodes(4), rule: .joint, level: level, version: version(5),
            kind: kind)
    }

    /// Counter-example: With two replicas, D replaces A. A majority of ABD is only two, so A and D
    /// acknowledge a write. Afterwards it is on one of the owners B and D, and a read during the
    /// next move can miss it.
    @Test(
        "a joint quorum intersects every majority before and after the move (M2)",
        arguments: 1...7, ["replace", "add", "drop"])
    func intersection(replicas: Int, move: String) {
        // Owner 0 is a replacement's source, and the last one is added, or dropped.
        let all = 1 << (replicas + 1) - 1
        let old = move == "drop" ? all : all >> 1
        let new = move == "replace" ? all - 1 : move == "add" ? all : all >> 1
        let joint = Self.quorums(
            of: all, size: GrepvineConsistency.quorum.required(of: replicas + 1, under: .joint))
        #expect(!joint.isEmpty)
        for owners in [old, new] {
            let size = GrepvineConsistency.quorum.required(of: owners.nonzeroBitCount)
            let majorities = Self.quorums(of: owners, size: size)
            #expect(joint.allSatisfy { quorum in majorities.allSatisfy { $0 & quorum != 0 } })
        }
    }

    @Test(
        "a write in a joint phase needs one more ack than before it (M2)",
        arguments: [(GrepvineConsistency.one, 2), (.quorum, 3), (.all, 4)])
    func acks(level: GrepvineConsistency, needed: Int) {
        var write = Self.jointWrite(level)
        let step = Self.receive(Array(repeating: .accepted, count: needed), from: nodes(4), &write)
        #expect(step == .finish(.written(version(5), acks: needed)))
    }

    /// A write that began with three owners, and continues with the fourth as a move's destination.
    private static func writeFromBeforeJointPhase() -> WriteCoordinator {
        var write = WriteCoordinator(owners: nodes(3), level: .quorum, version: version(5))
        write.reroute(to: nodes(4), rule: .joint, destination: nodes(4)[3])
        return write
    }

    /// Counter-example: B and C accept an `INCR`, but the epoch changes before their replies
    /// arrive. A `SET` reaches A and D. Two holders are too few for a joint quorum, and too many to
    /// have lost in the earlier epoch.
    @Test("a write that two old owners hold is chosen once the others have moved past it (M8)")
    func chosenBeforeJointPhase() {
        var write = Self.writeFromBeforeJointPhase()
        let step = Self.receive(
            [Self.newer, .accepted, .accepted, Self.newer], from: nodes(4), &write)
        #expect(step == .finish(.written(version(5), acks: 4)))
    }

    @Test("a write that only one old owner and the destination hold has lost to a newer one (M8)")
    func lostBeforeJointPhase() {
        var write = Self.writeFromBeforeJointPhase()
        let step = Self.receive(
            [Self.newer, Self.newer, .accepted, .accepted], from: nodes(4), &write)
        #expect(step == .wait && write.needsQuorumRead)
        #expect(
            write.receiveQuorumRead(version(9)) == .finish(.conflict(version(9), isDefinite: true)))
    }

    @Test(
        "a write from before a move that only drops an owner has a known outcome (M8)",
        arguments: 2...5)
    func beforeDrop(owners: Int) {
        for holders in 0..<1 << owners {
            var write = WriteCoordinator(owners: nodes(owners), level: .quorum, version: version(5))
            write.reroute(to: nodes(owners), rule: .joint)
            var steps = nodes(owners).enumerated().map {
                write.receive(holders >> $0 & 1 == 1 ? .accepted : Self.newer, from: $1)
            }
            steps.append(write.receiveQuorumRead(version(9)))
            switch steps.first(where: { $0 != .wait }) {
            case .finish(.written): #expect(holders.nonzeroBitCount * 2 > owners)
            case .finish(.conflict(_, isDefinite: true)):
                #expect(holders.nonzeroBitCount * 2 <= owners)
            case let step: Issue.record("\(String(describing: step)) with holders \(holders)")
            }
        }
    }

    @Test("a write has lost if the one owner that remains never held it (M8)")
    func lostToLastOwner() {
        var write = WriteCoordinator(
            owners: nodes(2), rule: .joint, level: .quorum, version: version(5))
        write.reroute(to: nodes(1), rule: .majority)
        let step = Self.receive([Self.newer], from: nodes(1), &write)
        #expect(step == .finish(.conflict(version(9), isDefinite: true)))
    }

    @Test("the destination of a cancelled move does not count as an earlier holder (M8)")
    func cancelledMove() {
        var write = Self.writeFromBeforeJointPhase()
        write.reroute(to: nodes(3), rule: .majority)
        let step = Self.receive([.accepted, Self.newer, Self.newer], from: nodes(3), &write)
        #expect(step == .finish(.conflict(version(9), isDefinite: true)))
    }

    @Test("a request in a joint phase is refused without a joint quorum of live owners (W5)")
    func availability() {
        func failure(live: Int) -> QuorumFailure? {
            QuorumFailure.ifUnavailable(
                owners: nodes(2), rule: .joint, level: .one, isLive: nodes(live).contains)
        }
        #expect(failure(live: 1)?.needed == 2)
        #expect(failure(live: 2) == nil)
    }

    @Test(
        "a quorum read decides a write that only half of the joint owners hold (W2)",
        arguments: [
            (4, WriteCoordinator.Step.wait), (5, .finish(.written(version(5), acks: 3))),
            (9, .finish(.conflict(version(9), isDefinite: true))),
        ])
    func confirmingRead(found: Int, expected: WriteCoordinator.Step) {
        var write = Self.jointWrite()
        let replies = [.accepted, .accepted, Self.newer, Self.newer]
        let step = Self.receive(replies, from: nodes(4), &write)
        #expect(step == .wait && write.needsQuorumRead)
        let decision = write.receiveQuorumRead(version(found))
        #expect(decision == expected)
    }

    @Test("a write that no quorum can hold before or after the move has lost at once (W2)")
    func lost() {
        var write = Self.jointWrite()
        let replies = [.accepted, Self.newer, Self.newer, Self.newer]
        let step = Self.receive(replies, from: nodes(4), &write)
        #expect(step == .finish(.conflict(version(9), isDefinite: true)))
    }

    @Test("a resent version that a quorum of the previous epoch holds may have been read")
    func previousEpoch() {
        var own = Self.jointWrite(.quorum, .resent)
        var resent = Self.jointWrite(.quorum, .resent)
        resent.includePreviousEpoch()
        let replies = [.accepted, .accepted, Self.newer, Self.newer]
        let steps = [
            Self.receive(replies, from: nodes(4), &resent),
            Self.receive(replies, from: nodes(4), &own), own.receiveQuorumRead(version(9)),
        ]
        #expect(
            steps == [
                .finish(.conflict(version(9), isDefinite: false)), .wait,
                .finish(.conflict(version(9), isDefinite: true)),
            ])
    }

    @Test("a rerouted write counts only the acks of the new epoch (M1)")
    func reroute() {
        var write = WriteCoordinator(owners: nodes(3), level: .quorum, version: version(5))
        _ = Self.receive([.accepted], from: nodes(1), &write)
        write.reroute(to: nodes(4), rule: .joint)
        #expect(write.missing == nodes(4) && write.rule == .joint)
        let step = Self.receive(
            [.accepted, .accepted, .accepted], from: [1, 2, 3].map(node), &write)
        #expect(step == .finish(.written(version(5), acks: 3)))
    }

    @Test("the failure of a rerouted write is indefinite (W4)", arguments: [false, true])
    func failure(isRerouted: Bool) {
        var write = WriteCoordinator(owners: nodes(1), level: .quorum, version: version(5))
        if isRerouted { write.reroute(to: [node(1)], rule: .majority) }
        let step = Self.receive([.unreachable], from: write.owners, &write)
        guard case .finish(.failed(let failure)) = step else {
            Issue.record("the write did not fail: \(step)")
            return
        }
        #expect(failure.isDefinite == !isRerouted)
    }

    /// Counter-example: A and B hold a `SET`, but the reply of A is lost. D replaces A, and a later
    /// write reaches C and D. Both say that they never held the `SET`. If that made it lost, it
    /// would be repeated and take effect twice.
    @Test(
        "a write has not lost if a former owner may have completed its quorum (W2)",
        arguments: [(first: 0, hasLost: true), (1, false)])
    func departedOwner(first: Int, hasLost: Bool) {
        var write = WriteCoordinator(owners: nodes(3), level: .quorum, version: version(5))
        let owners = (first..<first + 3).map(node)
        write.reroute(to: owners, rule: .majority)
        let step = Self.receive([.accepted, Self.newer, Self.newer], from: owners, &write)
        #expect(step == .finish(.conflict(version(9), isDefinite: hasLost)))
    }

    @Test(
        "a rerouted write stays deferred on this node only if it is one of several owners",
        arguments: [([1, 0, 3], true), ([1, 2, 3], false), ([0], false)])
    func deferredWrite(owners: [Int], isDeferred: Bool) {
        var write = WriteCoordinator(
            owners: nodes(3), level: .quorum, version: version(5), deferredLocal: node(0))
        write.reroute(to: owners.map(node), rule: .majority)
        #expect(write.isLocalWriteDeferred == isDeferred)
        #expect(write.missing == owners.filter { $0 != 0 || !isDeferred }.map(node))
    }
}
