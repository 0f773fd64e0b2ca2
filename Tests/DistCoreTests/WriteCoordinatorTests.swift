import GrepvineDistCore
import Testing

/// A test case: the replies of owners 0, 1 and 2 in order, and the expected outcome of the write.
struct WriteCase: Sendable, CustomTestStringConvertible {
    enum Outcome: Sendable, Equatable {
        case pending
        case written(acks: Int)
        case lost(GrepvineVersion)
        case undecided(GrepvineVersion)
        case failed(GrepvineError.Code, definite: Bool)
    }

    let name: String
    var level = GrepvineConsistency.quorum
    let replies: [WriteCoordinator.Reply]
    let outcome: Outcome

    var testDescription: String { name }

    static let all: [WriteCase] = [
        WriteCase(name: "one ack is not a quorum", replies: [.accepted], outcome: .pending),
        WriteCase(
            name: "two acks are a quorum", replies: [.accepted, .accepted],
            outcome: .written(acks: 2)),
        WriteCase(
            name: "one ack satisfies ONE", level: .one, replies: [.accepted],
            outcome: .written(acks: 1)),
        WriteCase(
            name: "two acks do not satisfy ALL", level: .all, replies: [.accepted, .accepted],
            outcome: .pending),
        WriteCase(
            name: "a superseded reply is not an ack",
            replies: [.accepted, .superseded(version(9))], outcome: .pending),
        WriteCase(
            name: "superseded on a quorum: lost",
            replies: [.superseded(version(9)), .superseded(version(8))], outcome: .lost(version(9))
        ),
        WriteCase(
            name: "one owner accepted, so a read may have returned it: undecided (W2)",
            replies: [.accepted, .superseded(version(9)), .unreachable],
            outcome: .undecided(version(9))),
        WriteCase(
            name: "two owners may have held the version: undecided (W2)",
            replies: [
                .supersededMayHaveHeld(version(9)), .supersededMayHaveHeld(version(9)), .accepted,
            ],
            outcome: .undecided(version(9))),
        WriteCase(
            name: "no owner accepted, though two may have held the version: lost (W2)",
            replies: [
                .supersededMayHaveHeld(version(9)), .superseded(version(8)),
                .supersededMayHaveHeld(version(9)),
            ],
            outcome: .lost(version(9))),
        WriteCase(
            name: "below the purge horizon on a quorum: lost",
            replies: [
                .belowHorizon(HybridTimestamp(rawValue: 9), wasNeverHeld: true),
                .belowHorizon(HybridTimestamp(rawValue: 8), wasNeverHeld: true),
            ], outcome: .lost(version(9, .max))),
        WriteCase(
            name: "a quorum accepted and the last owner has a later version: satisfies ALL",
            level: .all,
            replies: [.accepted, .superseded(version(9)), .accepted], outcome: .written(acks: 3)),
        WriteCase(
            name: "two down, the third unknown: indefinite", replies: [.unreachable, .unreachable],
            outcome: .failed(.unavailable, definite: false)),
        WriteCase(
            name: "all down: definite", level: .one,
            replies: [.unreachable, .unreachable, .unreachable],
            outcome: .failed(.unavailable, definite: true)),
        WriteCase(
            name: "one of the messages may have arrived: indefinite", level: .one,
            replies: [.unreachable, .lost, .refused(.notReady)],
            outcome: .failed(.notReady, definite: false)),
        WriteCase(
            name: "one accepted, two down: indefinite",
            replies: [.accepted, .unreachable, .unreachable],
            outcome: .failed(.unavailable, definite: false)),
        WriteCase(
            name: "one overloaded owner fails ALL: indefinite", level: .all, replies: [.overloaded],
            outcome: .failed(.overloaded, definite: false)),
        WriteCase(
            name: "a recovering owner satisfies ONE", level: .one,
            replies: [.acceptedWhileRecovering],
            outcome: .written(acks: 1)),
        WriteCase(
            name: "a recovering owner does not complete a quorum (W2, R5)",
            replies: [.acceptedWhileRecovering, .accepted], outcome: .pending),
        WriteCase(
            name: "a recovering owner counts as an ack once two others accepted (W2, R5)",
            replies: [.acceptedWhileRecovering, .accepted, .accepted], outcome: .written(acks: 3)),
        WriteCase(
            name: "a recovering owner may hold the write: indefinite", level: .all,
            replies: [.acceptedWhileRecovering, .unreachable],
            outcome: .failed(.unavailable, definite: false)),
        WriteCase(
            name: "a locked owner satisfies ONE", level: .one, replies: [.acceptedWhileLocked],
            outcome: .written(acks: 1)),
        WriteCase(
            name: "a not-owner reply is never an ack",
            replies: [.notOwner(epoch: 5), .notOwner(epoch: 4)],
            outcome: .failed(.notOwner, definite: false)),
    ]
}

@Suite("Write coordinator")
struct WriteCoordinatorTests {
    private static let writeVersion = version(5)

    private static func write(
        _ level: GrepvineConsistency, owners: Int = 3,
        kind: WriteCoordinator.Kind = .new,
        deferredLocal: NodeID? = nil
    ) -> WriteCoordinator {
        WriteCoordinator(
            owners: nodes(owners), level: level, version: self.writeVersion,
            kind: kind,
            deferredLocal: deferredLocal)
    }

    @Test("the owners' replies determine the outcome of a write", arguments: WriteCase.all)
    func table(_ sample: WriteCase) {
        var write = Self.write(sample.level)
        var end = WriteCase.Outcome.pending
        for (owner, reply) in sample.replies.enumerated() where end == .pending {
            switch write.receive(reply, from: node(owner)) {
            case .wait: break
            case .storeLocally:
                Issue.record("the coordinator is not an owner and must not store locally")
            case .finish(.written(_, let acks)): end = .written(acks: acks)
            case .finish(.conflict(let newer, let isDefinite)):
                end = isDefinite ? .lost(newer) : .undecided(newer)
            case .finish(.failed(let quorumFailure)):
                end = .failed(quorumFailure.code, definite: quorumFailure.isDefinite)
                #expect(quorumFailure.version == Self.writeVersion)
            }
        }
        #expect(end == sample.outcome)
    }

    @Test("duplicate acks and acks from non-owners are ignored (W1, W3)")
    func duplicates() {
        var write = Self.write(.quorum)
        #expect(write.receive(.accepted, from: node(0)) == .wait)
        #expect(write.receive(.accepted, from: node(0)) == .wait)
        #expect(write.receive(.accepted, from: node(9)) == .wait)
        #expect(write.acks == 1)
        #expect(write.missing == [node(1), node(2)])
    }

    @Test("a write that only a minority can hold has lost, and is not sent again (W2)")
    func lost() {
        var write = Self.write(.quorum, owners: 5)
        _ = write.receive(.accepted, from: node(0))
        let steps = (1...3).map { write.receive(.superseded(version(10 - $0)), from: node($0)) }
        #expect(steps == [.wait, .wait, .finish(.conflict(version(9), isDefinite: true))])
        #expect(write.missing.isEmpty && !write.isCertainlyAbsent)
    }

    @Test(
        "an unreachable owner may hold a write once it was sent again (W4)",
        arguments: [true, false])
    func retransmissionToUnreachableOwner(isResent: Bool) {
        var write = Self.write(.quorum, deferredLocal: node(0))
        _ = write.receive(.unreachable, from: node(2))
        if isResent { write.recordRetransmission(to: node(2)) }
        let step = write.receive(.superseded(version(9)), from: node(1))
        #expect(step == (isResent ? .wait : .finish(.conflict(version(9), isDefinite: true))))
        #expect(write.isCertainlyAbsent == !isResent)
    }

    @Test("a timeout is indefinite and reports the version and the missing owners (W4)")
    func timeout() {
        var write = Self.write(.quorum)
        _ = write.receive(.accepted, from: node(1))
        guard case .finish(.failed(let quorumFailure)) = write.fail() else {
            Issue.record("no end")
            return
        }
        #expect(quorumFailure.code == .timedOut)
        #expect(!quorumFailure.isDefinite)
        #expect(quorumFailure.missing == [node(0), node(2)])
        let failure = quorumFailure.failure { "n\($0.low)" }
        #expect(failure.version == Self.writeVersion)
        #expect(
            failure.message
                == "QUORUM needs 2 of 3 replicas, 1 replied (unavailable: n0, n2); "
                + "the write may have been applied (version \(Self.writeVersion))")
        #expect(write.fail() == .wait)
    }

    @Test("a failure lists out-of-memory owners separately from unreachable ones (E1)")
    func full() {
        var write = Self.write(.quorum)
        _ = write.receive(.overloaded, from: node(0))
        let step = write.receive(.unreachable, from: node(2))
        guard case .finish(.failed(let quorumFailure)) = step else {
            Issue.record("no end")
            return
        }
        #expect(quorumFailure.code == .overloaded)
        #expect(
            quorumFailure.failure { "n\($0.low)" }.message.hasPrefix(
                "QUORUM needs 2 of 3 replicas, 0 replied (out of memory or disk space: n0;"
                    + " unavailable: n2); "))
    }

    @Test("a write finishes only once and still counts late acks")
    func lateReplies() {
        var write = Self.write(.one)
        #expect(
            write.receive(.accepted, from: node(2))
                == .finish(.written(Self.writeVersion, acks: 1)))
        #expect(write.receive(.unreachable, from: node(0)) == .wait)
        #expect(write.missing == [node(0), node(1)])
        #expect(write.receive(.accepted, from: node(1)) == .wait)
        #expect(write.receive(.accepted, from: node(0)) == .wait)
        #expect(write.acks == 3)
        #expect(write.missing.isEmpty)
        #expect(write.isDrained)
    }

    @Test("a superseded write of an existing version ends in a conflict (W4)")
    func conflict() {
        var write = Self.write(.quorum, kind: .resent)
        _ = write.receive(.superseded(version(4)), from: node(0))
        let step = write.receive(.superseded(version(9)), from: node(1))
        #expect(step == .finish(.conflict(version(9), isDefinite: true)))
        #expect(write.missing.isEmpty)

        write = Self.write(.quorum, kind: .resent)
        _ = write.receive(
            .supersededMayHaveHeld(version(4)), from: node(0))
        let open = write.receive(.superseded(version(9)), from: node(1))
        #expect(open == .wait, "the third owner can still show that the write has lost")
        let indefinite = write.receive(.accepted, from: node(2))
        #expect(indefinite == .finish(.conflict(version(9), isDefinite: false)))
    }

    @Test("the local replica is written last, and not if all other owners reject (W2)")
    func localWriteLast() {
        var write = Self.write(.quorum, deferredLocal: node(0))
        #expect(write.missing == [node(1), node(2)])
        #expect(
            write.receive(.accepted, from: node(2)) == .storeLocally)
        let step = write.receive(.accepted, from: node(0))
        #expect(step == .finish(.written(Self.writeVersion, acks: 2)))

        write = Self.write(.quorum, deferredLocal: node(0))
        _ = write.receive(.refused(.clockSkew), from: node(1))
        let end = write.receive(.refused(.clockSkew), from: node(2))
        guard case .finish(.failed(let quorumFailure)) = end else {
            Issue.record("\(end)")
            return
        }
        #expect(quorumFailure.isDefinite && quorumFailure.code == .clockSkew)

        // The same holds for the result of an atomic command while the third owner is unreachable.
        write = Self.write(.quorum, kind: .resent, deferredLocal: node(0))
        _ = write.receive(.unreachable, from: node(2))
        let superseded = write.receive(
            .superseded(version(9)), from: node(1))
        #expect(superseded == .finish(.conflict(version(9), isDefinite: true)))

        // One rejection decides nothing, because read repair may store the version locally.
        write = Self.write(.quorum, deferredLocal: node(0))
        #expect(write.receive(.superseded(version(9)), from: node(1)) == .wait)
        #expect(write.receive(.accepted, from: node(0)) == .wait)
        #expect(
            write.receive(.accepted, from: node(2))
                == .finish(.written(Self.writeVersion, acks: 3)))
    }

    @Test(
        "an atomic write that one owner rejects fails once the local replica rejects it too",
        arguments: [nil, WriteCoordinator.Reply.lost, .acceptedWhileRecovering])
    func silentOwner(_ third: WriteCoordinator.Reply?) {
        // The third owner may hold the version, and read repair may copy it to the local replica.
        var write = Self.write(.quorum, kind: .resent, deferredLocal: node(0))
        if let third { _ = write.receive(third, from: node(2)) }
        #expect(!write.needsQuorumRead)
        let open = write.receive(.superseded(version(9)), from: node(1))
        #expect(open == .wait)
        #expect(write.needsQuorumRead)
        let end = write.receive(.superseded(version(9)), from: node(0))
        #expect(end == .finish(.conflict(version(9), isDefinite: true)))
        #expect(!write.needsQuorumRead)
    }

    @Test("a quorum read resolves a write with one ack, one rejection and a recovering owner")
    func resolvedByQuorumRead() {
        var undecided = Self.write(.quorum, kind: .resent)
        let replies = [
            WriteCoordinator.Reply.accepted, .superseded(version(9)), .acceptedWhileRecovering,
        ]
        for (owner, reply) in replies.enumerated() {
            #expect(
                undecided.receive(reply, from: node(owner)) == .wait)
        }
        #expect(undecided.needsQuorumRead)
        #expect(
            undecided.receiveQuorumRead(version(4)) == .wait, "the quorum holds neither version")
        var written = undecided
        #expect(
            written.receiveQuorumRead(Self.writeVersion)
                == .finish(.written(Self.writeVersion, acks: 2)))
        // The third owner may have finished recovering in the meantime, so the write is sent to it
        // again.
        #expect(undecided.newestSuperseding == version(9) && undecided.recovering == [node(2)])
        #expect(undecided.receiveQuorumRead(version(9)) == .wait)
        #expect(undecided.missing == [node(2)])
        var applied = undecided
        let late = applied.receive(.accepted, from: node(2))
        #expect(late == .finish(.written(Self.writeVersion, acks: 3)))
        let end = undecided.receive(
            .acceptedWhileRecovering, from: node(2))
        #expect(end == .finish(.conflict(version(9), isDefinite: true)))

    }

    @Test(
        "a write stays undecided while read repair could still copy it to a third owner",
        arguments: [nil, WriteCoordinator.Reply.promised, .overloaded, .unreachable])
    func mayHaveBeenApplied(_ third: WriteCoordinator.Reply?) {
        var open = Self.write(.quorum, kind: .resent)
        _ = open.receive(.accepted, from: node(0))
        if let third { _ = open.receive(third, from: node(2)) }
        _ = open.receive(.superseded(version(9)), from: node(1))
        #expect(!open.needsQuorumRead)
        #expect(open.receiveQuorumRead(version(9)) == .wait)
    }

    @Test(
        "a committed write is complete once a quorum has moved past it",
        arguments: [
            WriteCoordinator.Reply.superseded(version(9)), .supersededMayHaveHeld(version(9)),
            .belowHorizon(HybridTimestamp(rawValue: 9), wasNeverHeld: true),
        ])
    func committed(_ reply: WriteCoordinator.Reply) {
        var write = Self.write(.quorum, kind: .committed)
        let steps = nodes(2).map { write.receive(reply, from: $0) }
        #expect(steps == [.wait, .finish(.written(Self.writeVersion, acks: 2))])
    }

    @Test("a write above an intent counts towards QUORUM only after the intent has ended (C3)")
    func acceptedWhileLocked() {
        var write = Self.write(.quorum)
        let replies: [WriteCoordinator.Reply] = [.accepted, .acceptedWhileLocked, .unreachable]
        let steps = zip(replies, nodes(3)).map { write.receive($0, from: $1) }
        #expect(steps == [.wait, .wait, .wait])
        #expect(write.promised == [node(1)] && write.holders == nodes(2))
        let end = write.receive(.accepted, from: node(1))
        #expect(end == .finish(.written(Self.writeVersion, acks: 2)))
    }

    @Test("with too few live owners a write fails before sending and names the others (W5)")
    func tooFewLiveOwners() {
        let live: (NodeID) -> Bool = { $0 == node(1) }
        let missing = QuorumFailure.ifUnavailable(owners: nodes(3), level: .quorum, isLive: live)
        #expect(missing?.missing == [node(0), node(2)])
        #expect(missing?.isDefinite == true)
        #expect(missing?.failure(naming: \.short).code == .unavailable)
        #expect(QuorumFailure.ifUnavailable(owners: nodes(3), level: .one, isLive: live) == nil)
        #expect(QuorumFailure.ifUnavailable(owners: [], level: .one, isLive: live) != nil)
    }

    @Test("a write is resent to a recovering owner only until the level is reached")
    func resendsToRecoveringOwner() {
        var write = Self.write(.quorum)
        _ = write.receive(.acceptedWhileRecovering, from: node(0))
        _ = write.receive(.accepted, from: node(1))
        #expect(write.missing == [node(0), node(2)])
        let step = write.receive(.accepted, from: node(0))
        #expect(step == .finish(.written(Self.writeVersion, acks: 2)))
        #expect(write.missing == [node(2)])
        _ = write.receive(.acceptedWhileRecovering, from: node(2))
        #expect(write.missing == [])
    }

    /// Counter-example: A is slow, so the coordinator sends it a `SET` a second time. All three
    /// owners reject the first copy because they are overloaded. If the client were told that
    /// nothing was written, A could still store the second copy, and a read would return the value.
    @Test(
        "a rejection is definite unless the message was retransmitted (W4)",
        arguments: [WriteCoordinator.Reply.overloaded, .refused(.clockSkew), .notOwner(epoch: 2)])
    func repeated(_ reply: WriteCoordinator.Reply) {
        for (isRepeated, isDefinite) in [(false, true), (true, false)] {
            var write = Self.write(.one)
            if isRepeated { write.recordRetransmission(to: node(0)) }
            _ = write.receive(reply, from: node(0))
            _ = write.receive(reply, from: node(1))
            let step = write.receive(reply, from: node(2))
            guard case .finish(.failed(let quorumFailure)) = step else {
                Issue.record("\(step)")
                continue
            }
            #expect(quorumFailure.isDefinite == isDefinite)
        }
    }
}
