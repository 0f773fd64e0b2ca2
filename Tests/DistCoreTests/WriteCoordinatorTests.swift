import GrepvineDistCore
import Testing

/// A test case: the replies of owners 0, 1 and 2 in order, and the expected outcome of the write.
struct WriteCase: Sendable, CustomTestStringConvertible {
    enum Outcome: Sendable, Equatable {
        case pending
        case written(acks: Int)
        case retry(Version)
        case failed(Failure.Code, definite: Bool)
    }

    let name: String
    var level = Consistency.quorum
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
            name: "superseded on a quorum: retry with a higher version",
            replies: [.superseded(version(9)), .superseded(version(8))], outcome: .retry(version(9))
        ),
        WriteCase(
            name: "one owner accepted, so a read may have returned it: no retry (W2)",
            replies: [.accepted, .superseded(version(9)), .unreachable],
            outcome: .failed(.conflict, definite: false)),
        WriteCase(
            name: "two owners may have held the version: no retry (W2)",
            replies: [
                .supersededMayHaveHeld(version(9)), .supersededMayHaveHeld(version(9)), .accepted,
            ],
            outcome: .failed(.conflict, definite: false)),
        WriteCase(
            name: "no owner accepted, though two may have held the version: retry (W2)",
            replies: [
                .supersededMayHaveHeld(version(9)), .superseded(version(8)),
                .supersededMayHaveHeld(version(9)),
            ],
            outcome: .retry(version(9))),
        WriteCase(
            name: "below the purge horizon on a quorum: retry above the horizon",
            replies: [
                .belowHorizon(HybridTimestamp(rawValue: 9), wasNeverHeld: true),
                .belowHorizon(HybridTimestamp(rawValue: 8), wasNeverHeld: true),
            ], outcome: .retry(version(9, .max))),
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
            name: "a not-owner reply is never an ack",
            replies: [.notOwner(epoch: 5), .notOwner(epoch: 4)],
            outcome: .failed(.notOwner, definite: false)),
    ]
}

@Suite("Write coordinator")
struct WriteCoordinatorTests {
    private static let writeVersion = version(5)

    private static func write(
        _ level: Consistency, owners: Int = 3,
        versionSource: WriteCoordinator.VersionSource = .localClock,
        deferredLocal: NodeID? = nil
    ) -> WriteCoordinator {
        WriteCoordinator(
            owners: nodes(owners), level: level, version: self.writeVersion,
            versionSource: versionSource,
            deferredLocal: deferredLocal)
    }

    @Test("the owners' replies determine the outcome of a write", arguments: WriteCase.all)
    func table(_ sample: WriteCase) {
        var write = Self.write(sample.level)
        var end = WriteCase.Outcome.pending
        for (owner, reply) in sample.replies.enumerated() where end == .pending {
            switch write.receive(reply, from: node(owner), attempt: Self.writeVersion) {
            case .wait: break
            case .storeLocally:
                Issue.record("the coordinator is not an owner and must not store locally")
            case .retry(let above): end = .retry(above)
            case .finish(.written(_, let acks)): end = .written(acks: acks)
            case .finish(.conflict): Issue.record("an unconditional write ended in a conflict")
            case .finish(.failed(let quorumFailure)):
                end = .failed(quorumFailure.code, definite: quorumFailure.isDefinite)
                #expect(quorumFailure.version == Self.writeVersion)
            }
        }
        #expect(end == sample.outcome)
    }

    @Test("duplicate acks and acks from non-owners or old attempts are ignored (W1, W3)")
    func duplicates() {
        var write = Self.write(.quorum)
        #expect(write.receive(.accepted, from: node(0), attempt: Self.writeVersion) == .wait)
        #expect(write.receive(.accepted, from: node(0), attempt: Self.writeVersion) == .wait)
        #expect(write.receive(.accepted, from: node(9), attempt: Self.writeVersion) == .wait)
        #expect(write.receive(.accepted, from: node(1), attempt: version(4)) == .wait)
        #expect(write.acks == 1)
        #expect(write.missing == [node(1), node(2)])
    }

    @Test("a retry with a new version starts with zero acks (W2)")
    func retryWithNewVersion() {
        var write = Self.write(.quorum)
        _ = write.receive(.accepted, from: node(0), attempt: Self.writeVersion)
        _ = write.receive(.superseded(version(9)), from: node(1), attempt: Self.writeVersion)
        let step = write.receive(.superseded(version(7)), from: node(2), attempt: Self.writeVersion)
        #expect(step == .retry(above: version(9)))
        #expect(write.receive(.accepted, from: node(2), attempt: Self.writeVersion) == .wait)
        write.startAttempt(version: version(10))
        #expect(write.acks == 0)
        #expect(write.receive(.accepted, from: node(1), attempt: Self.writeVersion) == .wait)
        #expect(write.receive(.accepted, from: node(1), attempt: version(10)) == .wait)
        let last = write.receive(.accepted, from: node(2), attempt: version(10))
        #expect(last == .finish(.written(version(10), acks: 2)))
        #expect(write.attempts == 2)
    }

    @Test(
        "a failure is indefinite if an earlier attempt was stored", arguments: [true, false])
    func indefiniteAcrossAttempts(wasStored: Bool) {
        var write = Self.write(.one, owners: 2)
        _ = write.receive(.superseded(version(9)), from: node(0), attempt: Self.writeVersion)
        _ = write.receive(.superseded(version(9)), from: node(1), attempt: Self.writeVersion)
        write.startAttempt(version: version(10))
        if wasStored { _ = write.receive(.accepted, from: node(0), attempt: Self.writeVersion) }
        _ = write.receive(.unreachable, from: node(0), attempt: version(10))
        let step = write.receive(.unreachable, from: node(1), attempt: version(10))
        guard case .finish(.failed(let quorumFailure)) = step else {
            Issue.record("expected a failure, got \(step)")
            return
        }
        #expect(quorumFailure.isDefinite == !wasStored)
        #expect(write.missing.isEmpty == !wasStored, "nothing is sent after a definite failure")
    }

    @Test("a timeout is indefinite and reports the version and the missing owners (W4)")
    func timeout() {
        var write = Self.write(.quorum)
        _ = write.receive(.accepted, from: node(1), attempt: Self.writeVersion)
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
        _ = write.receive(.overloaded, from: node(0), attempt: Self.writeVersion)
        let step = write.receive(.unreachable, from: node(2), attempt: Self.writeVersion)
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
            write.receive(.accepted, from: node(2), attempt: Self.writeVersion)
                == .finish(.written(Self.writeVersion, acks: 1)))
        #expect(write.receive(.unreachable, from: node(0), attempt: Self.writeVersion) == .wait)
        #expect(write.missing == [node(0), node(1)])
        #expect(write.receive(.accepted, from: node(1), attempt: Self.writeVersion) == .wait)
        #expect(write.receive(.accepted, from: node(0), attempt: Self.writeVersion) == .wait)
        #expect(write.acks == 3)
        #expect(write.missing.isEmpty)
        #expect(write.isDrained)
    }

    @Test("a superseded write of an existing version ends in a conflict, not a retry (W4)")
    func conflict() {
        var write = Self.write(.quorum, versionSource: .existing)
        _ = write.receive(.superseded(version(4)), from: node(0), attempt: Self.writeVersion)
        let step = write.receive(.superseded(version(9)), from: node(1), attempt: Self.writeVersion)
        #expect(step == .finish(.conflict(version(9), isDefinite: true)))
        #expect(write.missing.isEmpty)

        write = Self.write(.quorum, versionSource: .existing)
        _ = write.receive(
            .supersededMayHaveHeld(version(4)), from: node(0), attempt: Self.writeVersion)
        let indefinite = write.receive(
            .superseded(version(9)), from: node(1), attempt: Self.writeVersion)
        #expect(indefinite == .finish(.conflict(version(9), isDefinite: false)))
    }

    @Test("the local replica is written last, and not if all other owners reject (W2)")
    func localWriteLast() {
        var write = Self.write(.quorum, deferredLocal: node(0))
        #expect(write.missing == [node(1), node(2)])
        #expect(
            write.receive(.accepted, from: node(2), attempt: Self.writeVersion) == .storeLocally)
        let step = write.receive(.accepted, from: node(0), attempt: Self.writeVersion)
        #expect(step == .finish(.written(Self.writeVersion, acks: 2)))

        write = Self.write(.quorum, deferredLocal: node(0))
        _ = write.receive(.refused(.clockSkew), from: node(1), attempt: Self.writeVersion)
        let end = write.receive(.refused(.clockSkew), from: node(2), attempt: Self.writeVersion)
        guard case .finish(.failed(let quorumFailure)) = end else {
            Issue.record("\(end)")
            return
        }
        #expect(quorumFailure.isDefinite && quorumFailure.code == .clockSkew)

        // The same holds for the result of an atomic command while the third owner is unreachable.
        write = Self.write(.quorum, versionSource: .existing, deferredLocal: node(0))
        _ = write.receive(.unreachable, from: node(2), attempt: Self.writeVersion)
        let superseded = write.receive(
            .superseded(version(9)), from: node(1), attempt: Self.writeVersion)
        #expect(superseded == .finish(.conflict(version(9), isDefinite: true)))

        // One owner never held the version and the local one never will, so no read can have
        // returned it.
        write = Self.write(.quorum, deferredLocal: node(0))
        let retry = write.receive(
            .superseded(version(9)), from: node(1), attempt: Self.writeVersion)
        #expect(retry == .retry(above: version(9)))
        #expect(write.cancelRetry(.accepted) == .wait, "read repair has stored the version locally")
        #expect(
            write.receive(.accepted, from: node(2), attempt: Self.writeVersion)
                == .finish(.written(Self.writeVersion, acks: 3)))
    }

    @Test(
        "an atomic write that one owner rejects fails once the local replica rejects it too",
        arguments: [nil, WriteCoordinator.Reply.lost, .acceptedWhileRecovering])
    func silentOwner(_ third: WriteCoordinator.Reply?) {
        // The third owner may hold the version, and read repair may copy it to the local replica.
        var write = Self.write(.quorum, versionSource: .existing, deferredLocal: node(0))
        if let third { _ = write.receive(third, from: node(2), attempt: Self.writeVersion) }
        #expect(!write.needsQuorumRead)
        let open = write.receive(.superseded(version(9)), from: node(1), attempt: Self.writeVersion)
        #expect(open == .wait)
        #expect(write.needsQuorumRead)
        let end = write.receive(.superseded(version(9)), from: node(0), attempt: Self.writeVersion)
        #expect(end == .finish(.conflict(version(9), isDefinite: true)))
        #expect(!write.needsQuorumRead)
    }

    @Test("a quorum read resolves a write with one ack, one rejection and a recovering owner")
    func resolvedByQuorumRead() {
        var undecided = Self.write(.quorum, versionSource: .existing)
        let replies = [
            WriteCoordinator.Reply.accepted, .superseded(version(9)), .acceptedWhileRecovering,
        ]
        for (owner, reply) in replies.enumerated() {
            #expect(
                undecided.receive(reply, from: node(owner), attempt: Self.writeVersion) == .wait)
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
        let late = applied.receive(.accepted, from: node(2), attempt: Self.writeVersion)
        #expect(late == .finish(.written(Self.writeVersion, acks: 3)))
        let end = undecided.receive(
            .acceptedWhileRecovering, from: node(2), attempt: Self.writeVersion)
        #expect(end == .finish(.conflict(version(9), isDefinite: true)))

    }

    @Test(
        "a write stays undecided while read repair could still copy it to a third owner",
        arguments: [nil, WriteCoordinator.Reply.promised, .overloaded, .unreachable])
    func mayHaveBeenApplied(_ third: WriteCoordinator.Reply?) {
        var open = Self.write(.quorum, versionSource: .existing)
        _ = open.receive(.accepted, from: node(0), attempt: Self.writeVersion)
        if let third { _ = open.receive(third, from: node(2), attempt: Self.writeVersion) }
        _ = open.receive(.superseded(version(9)), from: node(1), attempt: Self.writeVersion)
        #expect(!open.needsQuorumRead)
        #expect(open.receiveQuorumRead(version(9)) == .wait)
    }

    @Test("a superseded reply is an ack if the version was chosen above a quorum's (W2)")
    func majority() {
        var write = Self.write(.quorum, versionSource: .aboveQuorum)
        _ = write.receive(.superseded(version(9)), from: node(0), attempt: Self.writeVersion)
        let end = write.receive(
            .supersededMayHaveHeld(version(8)), from: node(2), attempt: Self.writeVersion)
        #expect(end == .finish(.written(Self.writeVersion, acks: 2)))

        write = Self.write(.quorum, versionSource: .aboveQuorum)
        _ = write.receive(.superseded(version(90)), from: node(0), attempt: Self.writeVersion)
        let horizon = HybridTimestamp(rawValue: 9)
        _ = write.receive(
            .belowHorizon(horizon, wasNeverHeld: false), from: node(1), attempt: Self.writeVersion)
        let retry = write.receive(
            .belowHorizon(horizon, wasNeverHeld: true), from: node(2), attempt: Self.writeVersion)
        #expect(
            retry == .retry(above: version(9, .max)),
            "the retry is above the purge horizon and below the later write")
    }

    @Test("a second attempt exceeds all earlier versions, so no third is needed (W2)")
    func contention() {
        var write = Self.write(.quorum)
        _ = write.receive(.superseded(version(10)), from: node(0), attempt: Self.writeVersion)
        _ = write.receive(.superseded(version(12)), from: node(1), attempt: Self.writeVersion)
        write.startAttempt(version: version(13))
        _ = write.receive(.superseded(version(20)), from: node(0), attempt: version(13))
        let end = write.receive(.superseded(version(21)), from: node(1), attempt: version(13))
        #expect(end == .finish(.written(version(13), acks: 2)))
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
        _ = write.receive(.acceptedWhileRecovering, from: node(0), attempt: Self.writeVersion)
        _ = write.receive(.accepted, from: node(1), attempt: Self.writeVersion)
        #expect(write.missing == [node(0), node(2)])
        let step = write.receive(.accepted, from: node(0), attempt: Self.writeVersion)
        #expect(step == .finish(.written(Self.writeVersion, acks: 2)))
        #expect(write.missing == [node(2)])
        _ = write.receive(.acceptedWhileRecovering, from: node(2), attempt: Self.writeVersion)
        #expect(write.missing == [])
    }

    @Test(
        "a rejection is definite unless the message was retransmitted (W4)",
        arguments: [WriteCoordinator.Reply.overloaded, .refused(.clockSkew), .notOwner(epoch: 2)])
    func repeated(_ reply: WriteCoordinator.Reply) {
        for (isRepeated, isDefinite) in [(false, true), (true, false)] {
            var write = Self.write(.one)
            if isRepeated { write.recordRetransmission() }
            _ = write.receive(reply, from: node(0), attempt: Self.writeVersion)
            _ = write.receive(reply, from: node(1), attempt: Self.writeVersion)
            let step = write.receive(reply, from: node(2), attempt: Self.writeVersion)
            guard case .finish(.failed(let quorumFailure)) = step else {
                Issue.record("\(step)")
                continue
            }
            #expect(quorumFailure.isDefinite == isDefinite)
        }
    }
}
