import GrepvineDistCore
import Testing

/// Replies of owners 0, 1, 2 in turn, and how the write must end.
struct WriteCase: Sendable, CustomTestStringConvertible {
    enum End: Sendable, Equatable {
        case open
        case written(acks: Int)
        case restamp(Version)
        case failed(Failure.Code, definite: Bool)
    }

    let name: String
    var level = Consistency.quorum
    let replies: [WriteCoordinator.Reply]
    let end: End

    var testDescription: String { name }

    static let all: [WriteCase] = [
        WriteCase(name: "one ack is no quorum", replies: [.accepted], end: .open),
        WriteCase(
            name: "two acks are a quorum", replies: [.accepted, .accepted], end: .written(acks: 2)),
        WriteCase(
            name: "one ack is ONE", level: .one, replies: [.accepted], end: .written(acks: 1)),
        WriteCase(
            name: "two acks are not ALL", level: .all, replies: [.accepted, .accepted], end: .open),
        WriteCase(
            name: "superseded is no ack", replies: [.accepted, .superseded(version(9))], end: .open),
        WriteCase(
            name: "a quorum that lies above is jumped over",
            replies: [.superseded(version(9)), .superseded(version(8))], end: .restamp(version(9))),
        WriteCase(
            name: "one took it, and nobody knows whether a read found it: no second time (W2)",
            replies: [.accepted, .superseded(version(9)), .unreachable],
            end: .failed(.conflict, definite: false)),
        WriteCase(
            name: "two that forgot whether they had it: no second time (W2)",
            replies: [
                .supersededMayHaveHeld(version(9)), .supersededMayHaveHeld(version(9)), .accepted,
            ],
            end: .failed(.conflict, definite: false)),
        WriteCase(
            name: "none took it, though none knows what it held before it started: once more (W2)",
            replies: [
                .supersededMayHaveHeld(version(9)), .superseded(version(8)),
                .supersededMayHaveHeld(version(9)),
            ],
            end: .restamp(version(9))),
        WriteCase(
            name: "a quorum behind a fence is jumped over",
            replies: [
                .belowHorizon(HybridClock(rawValue: 9), wasNeverHeld: true),
                .belowHorizon(HybridClock(rawValue: 8), wasNeverHeld: true),
            ], end: .restamp(version(9, .max))),
        WriteCase(
            name: "a quorum took it, and the last owner has what came later: ALL", level: .all,
            replies: [.accepted, .superseded(version(9)), .accepted], end: .written(acks: 3)),
        WriteCase(
            name: "two down, the third unknown: indefinite", replies: [.unreachable, .unreachable],
            end: .failed(.unavailable, definite: false)),
        WriteCase(
            name: "all down: definite", level: .one,
            replies: [.unreachable, .unreachable, .unreachable],
            end: .failed(.unavailable, definite: true)),
        WriteCase(
            name: "one of the messages may have arrived: indefinite", level: .one,
            replies: [.unreachable, .lost, .refused(.notReady)],
            end: .failed(.notReady, definite: false)),
        WriteCase(
            name: "one took it, two are down: indefinite",
            replies: [.accepted, .unreachable, .unreachable],
            end: .failed(.unavailable, definite: false)),
        WriteCase(
            name: "overload says nothing was stored", level: .all, replies: [.overloaded],
            end: .failed(.overloaded, definite: false)),
        WriteCase(
            name: "an owner that recovers is good for ONE", level: .one,
            replies: [.acceptedWhileRecovering],
            end: .written(acks: 1)),
        WriteCase(
            name: "an owner that recovers orders nothing: wait for one that knows (W2, R5)",
            replies: [.acceptedWhileRecovering, .accepted], end: .open),
        WriteCase(
            name: "with two that know, the one that recovers is an ack (W2, R5)",
            replies: [.acceptedWhileRecovering, .accepted, .accepted], end: .written(acks: 3)),
        WriteCase(
            name: "one that recovers may hold it: indefinite", level: .all,
            replies: [.acceptedWhileRecovering, .unreachable],
            end: .failed(.unavailable, definite: false)),
        WriteCase(
            name: "a stranger to the key never counts",
            replies: [.notOwner(epoch: 5), .notOwner(epoch: 4)],
            end: .failed(.notOwner, definite: false)),
    ]
}

@Suite("A write")
struct WriteCoordinatorTests {
    private static let stamp = version(5)

    private static func write(
        _ level: Consistency, owners: Int = 3, stamp: WriteCoordinator.VersionSource = .localClock,
        last: NodeID? = nil
    ) -> WriteCoordinator {
        WriteCoordinator(
            owners: nodes(owners), level: level, version: self.stamp, versionSource: stamp,
            deferredLocal: last)
    }

    @Test("ends as the replies say", arguments: WriteCase.all)
    func table(_ sample: WriteCase) {
        var write = Self.write(sample.level)
        var end = WriteCase.End.open
        for (owner, reply) in sample.replies.enumerated() where end == .open {
            switch write.receive(reply, from: node(owner), attempt: Self.stamp) {
            case .wait: break
            case .storeLocally: Issue.record("this node is no owner")
            case .retry(let above): end = .restamp(above)
            case .finish(.written(_, let acks)): end = .written(acks: acks)
            case .finish(.conflict): Issue.record("a conflict without a condition")
            case .finish(.failed(let shortfall)):
                end = .failed(shortfall.code, definite: shortfall.isDefinite)
                #expect(shortfall.version == Self.stamp)
            }
        }
        #expect(end == sample.end)
    }

    @Test("counts an owner once, and strangers and old attempts never (W1, W3)")
    func duplicates() {
        var write = Self.write(.quorum)
        #expect(write.receive(.accepted, from: node(0), attempt: Self.stamp) == .wait)
        #expect(write.receive(.accepted, from: node(0), attempt: Self.stamp) == .wait)
        #expect(write.receive(.accepted, from: node(9), attempt: Self.stamp) == .wait)
        #expect(write.receive(.accepted, from: node(1), attempt: version(4)) == .wait)
        #expect(write.acks == 1)
        #expect(write.missing == [node(1), node(2)])
    }

    @Test("a restamped attempt starts at nothing and reaches its level anew (W2)")
    func restamp() {
        var write = Self.write(.quorum)
        _ = write.receive(.accepted, from: node(0), attempt: Self.stamp)
        _ = write.receive(.superseded(version(9)), from: node(1), attempt: Self.stamp)
        let step = write.receive(.superseded(version(7)), from: node(2), attempt: Self.stamp)
        #expect(step == .retry(above: version(9)))
        #expect(write.receive(.accepted, from: node(2), attempt: Self.stamp) == .wait)
        write.startAttempt(version: version(10))
        #expect(write.acks == 0)
        #expect(write.receive(.accepted, from: node(1), attempt: Self.stamp) == .wait)
        #expect(write.receive(.accepted, from: node(1), attempt: version(10)) == .wait)
        let last = write.receive(.accepted, from: node(2), attempt: version(10))
        #expect(last == .finish(.written(version(10), acks: 2)))
        #expect(write.attempts == 2)
    }

    @Test(
        "what an earlier attempt left behind keeps a failure indefinite", arguments: [true, false])
    func indefiniteAcrossAttempts(landed: Bool) {
        var write = Self.write(.one, owners: 2)
        _ = write.receive(.superseded(version(9)), from: node(0), attempt: Self.stamp)
        _ = write.receive(.superseded(version(9)), from: node(1), attempt: Self.stamp)
        write.startAttempt(version: version(10))
        if landed { _ = write.receive(.accepted, from: node(0), attempt: Self.stamp) }
        _ = write.receive(.unreachable, from: node(0), attempt: version(10))
        let step = write.receive(.unreachable, from: node(1), attempt: version(10))
        guard case .finish(.failed(let shortfall)) = step else {
            Issue.record("no end but \(step)")
            return
        }
        #expect(shortfall.isDefinite == !landed)
        #expect(write.missing.isEmpty == !landed, "nothing is sent after a definite failure")
    }

    @Test("a timeout is indefinite, carries the version and names who is missing (W4)")
    func timeout() {
        var write = Self.write(.quorum)
        _ = write.receive(.accepted, from: node(1), attempt: Self.stamp)
        guard case .finish(.failed(let shortfall)) = write.fail() else {
            Issue.record("no end")
            return
        }
        #expect(shortfall.code == .timedOut)
        #expect(!shortfall.isDefinite)
        #expect(shortfall.missing == [node(0), node(2)])
        let failure = shortfall.failure { "n\($0.low)" }
        #expect(failure.version == Self.stamp)
        #expect(
            failure.message
                == "QUORUM needs 2 of 3 replicas, 1 replied (unreachable: n0, n2); "
                + "the write may have been applied (version \(Self.stamp))")
        #expect(write.fail() == .wait)
    }

    @Test("owners without memory are named as such, beside those that are missing (E1)")
    func full() {
        var write = Self.write(.quorum)
        _ = write.receive(.overloaded, from: node(0), attempt: Self.stamp)
        let step = write.receive(.unreachable, from: node(2), attempt: Self.stamp)
        guard case .finish(.failed(let shortfall)) = step else {
            Issue.record("no end")
            return
        }
        #expect(shortfall.code == .overloaded)
        #expect(
            shortfall.failure { "n\($0.low)" }.message.hasPrefix(
                "QUORUM needs 2 of 3 replicas, 0 replied (out of memory or disk space: n0;"
                    + " unreachable: n2); "))
    }

    @Test("goes on counting after the end, and ends only once")
    func lateReplies() {
        var write = Self.write(.one)
        #expect(
            write.receive(.accepted, from: node(2), attempt: Self.stamp)
                == .finish(.written(Self.stamp, acks: 1)))
        #expect(write.receive(.unreachable, from: node(0), attempt: Self.stamp) == .wait)
        #expect(write.missing == [node(0), node(1)])
        #expect(write.receive(.accepted, from: node(1), attempt: Self.stamp) == .wait)
        #expect(write.receive(.accepted, from: node(0), attempt: Self.stamp) == .wait)
        #expect(write.acks == 3)
        #expect(write.missing.isEmpty)
        #expect(write.isDrained)
    }

    @Test("an earlier version once more is not jumped over (W4)")
    func conflict() {
        var write = Self.write(.quorum, stamp: .existing)
        _ = write.receive(.superseded(version(4)), from: node(0), attempt: Self.stamp)
        let step = write.receive(.superseded(version(9)), from: node(1), attempt: Self.stamp)
        #expect(step == .finish(.conflict(version(9), isDefinite: true)))
        #expect(write.missing.isEmpty)

        write = Self.write(.quorum, stamp: .existing)
        _ = write.receive(.supersededMayHaveHeld(version(4)), from: node(0), attempt: Self.stamp)
        let perhaps = write.receive(.superseded(version(9)), from: node(1), attempt: Self.stamp)
        #expect(perhaps == .finish(.conflict(version(9), isDefinite: false)))
    }

    @Test("this node's own store takes a write last, and nothing that all others refuse (W2)")
    func last() {
        var write = Self.write(.quorum, last: node(0))
        #expect(write.missing == [node(1), node(2)])
        #expect(write.receive(.accepted, from: node(2), attempt: Self.stamp) == .storeLocally)
        let step = write.receive(.accepted, from: node(0), attempt: Self.stamp)
        #expect(step == .finish(.written(Self.stamp, acks: 2)))

        write = Self.write(.quorum, last: node(0))
        _ = write.receive(.refused(.clockSkew), from: node(1), attempt: Self.stamp)
        let end = write.receive(.refused(.clockSkew), from: node(2), attempt: Self.stamp)
        guard case .finish(.failed(let shortfall)) = end else {
            Issue.record("\(end)")
            return
        }
        #expect(shortfall.isDefinite && shortfall.code == .clockSkew)

        // The same of what an operation has made, while a third owner is away.
        write = Self.write(.quorum, stamp: .existing, last: node(0))
        _ = write.receive(.unreachable, from: node(2), attempt: Self.stamp)
        let beaten = write.receive(.superseded(version(9)), from: node(1), attempt: Self.stamp)
        #expect(beaten == .finish(.conflict(version(9), isDefinite: true)))

        // One owner never held it and this one never will: no read can have found it.
        write = Self.write(.quorum, last: node(0))
        let jump = write.receive(.superseded(version(9)), from: node(1), attempt: Self.stamp)
        #expect(jump == .retry(above: version(9)))
        #expect(write.cancelRetry(.accepted) == .wait, "a read brought it here")
        #expect(
            write.receive(.accepted, from: node(2), attempt: Self.stamp)
                == .finish(.written(Self.stamp, acks: 3)))
    }

    @Test(
        "an operation that another owner refuses ends once this node's own store refuses it, too",
        arguments: [nil, WriteCoordinator.Reply.lost, .acceptedWhileRecovering])
    func silentOwner(_ third: WriteCoordinator.Reply?) {
        // The third one may hold it, and a read may bring it here.
        var write = Self.write(.quorum, stamp: .existing, last: node(0))
        if let third { _ = write.receive(third, from: node(2), attempt: Self.stamp) }
        #expect(!write.needsQuorumRead)
        let open = write.receive(.superseded(version(9)), from: node(1), attempt: Self.stamp)
        #expect(open == .wait)
        #expect(write.needsQuorumRead)
        let end = write.receive(.superseded(version(9)), from: node(0), attempt: Self.stamp)
        #expect(end == .finish(.conflict(version(9), isDefinite: true)))
        #expect(!write.needsQuorumRead)
    }

    @Test("what one owner has taken, another refuses and a third cannot judge, a read tells")
    func opposed() {
        var opposed = Self.write(.quorum, stamp: .existing)
        let replies = [
            WriteCoordinator.Reply.accepted, .superseded(version(9)), .acceptedWhileRecovering,
        ]
        for (owner, reply) in replies.enumerated() {
            #expect(opposed.receive(reply, from: node(owner), attempt: Self.stamp) == .wait)
        }
        #expect(opposed.needsQuorumRead)
        #expect(opposed.receiveQuorumRead(version(4)) == .wait, "a majority that has neither")
        var written = opposed
        #expect(written.receiveQuorumRead(Self.stamp) == .finish(.written(Self.stamp, acks: 2)))
        // The third one may have counted meanwhile, so it is asked once more.
        #expect(opposed.newestSuperseding == version(9) && opposed.recovering == [node(2)])
        #expect(opposed.receiveQuorumRead(version(9)) == .wait)
        #expect(opposed.missing == [node(2)])
        var counted = opposed
        let late = counted.receive(.accepted, from: node(2), attempt: Self.stamp)
        #expect(late == .finish(.written(Self.stamp, acks: 3)))
        let end = opposed.receive(.acceptedWhileRecovering, from: node(2), attempt: Self.stamp)
        #expect(end == .finish(.conflict(version(9), isDefinite: true)))

    }

    @Test(
        "a reader may bring a version to an owner that has not taken it, so it may have counted",
        arguments: [nil, WriteCoordinator.Reply.promised, .overloaded, .unreachable])
    func mayHaveCounted(_ third: WriteCoordinator.Reply?) {
        var open = Self.write(.quorum, stamp: .existing)
        _ = open.receive(.accepted, from: node(0), attempt: Self.stamp)
        if let third { _ = open.receive(third, from: node(2), attempt: Self.stamp) }
        _ = open.receive(.superseded(version(9)), from: node(1), attempt: Self.stamp)
        #expect(!open.needsQuorumRead)
        #expect(open.receiveQuorumRead(version(9)) == .wait)
    }

    @Test("above a stamp that a majority made room for is only what came later (W2)")
    func majority() {
        var write = Self.write(.quorum, stamp: .aboveQuorum)
        _ = write.receive(.superseded(version(9)), from: node(0), attempt: Self.stamp)
        let end = write.receive(
            .supersededMayHaveHeld(version(8)), from: node(2), attempt: Self.stamp)
        #expect(end == .finish(.written(Self.stamp, acks: 2)))

        write = Self.write(.quorum, stamp: .aboveQuorum)
        _ = write.receive(.superseded(version(90)), from: node(0), attempt: Self.stamp)
        let fence = HybridClock(rawValue: 9)
        _ = write.receive(
            .belowHorizon(fence, wasNeverHeld: false), from: node(1), attempt: Self.stamp)
        let jump = write.receive(
            .belowHorizon(fence, wasNeverHeld: true), from: node(2), attempt: Self.stamp)
        #expect(jump == .retry(above: version(9, .max)), "above the fence, below what came later")
    }

    @Test("a second attempt is above all that was there, so there is no third (W2)")
    func contention() {
        var write = Self.write(.quorum)
        _ = write.receive(.superseded(version(10)), from: node(0), attempt: Self.stamp)
        _ = write.receive(.superseded(version(12)), from: node(1), attempt: Self.stamp)
        write.startAttempt(version: version(13))
        _ = write.receive(.superseded(version(20)), from: node(0), attempt: version(13))
        let end = write.receive(.superseded(version(21)), from: node(1), attempt: version(13))
        #expect(end == .finish(.written(version(13), acks: 2)))
    }

    @Test("too few live owners fail before anything is sent, by name (W5)")
    func shortfall() {
        let live: (NodeID) -> Bool = { $0 == node(1) }
        let missing = QuorumFailure.ifUnavailable(owners: nodes(3), level: .quorum, isLive: live)
        #expect(missing?.missing == [node(0), node(2)])
        #expect(missing?.isDefinite == true)
        #expect(missing?.failure(naming: \.short).code == .unavailable)
        #expect(QuorumFailure.ifUnavailable(owners: nodes(3), level: .one, isLive: live) == nil)
        #expect(QuorumFailure.ifUnavailable(owners: [], level: .one, isLive: live) != nil)
    }

    @Test("an owner that recovers is asked again while the level is open, and no longer")
    func asksAgain() {
        var write = Self.write(.quorum)
        _ = write.receive(.acceptedWhileRecovering, from: node(0), attempt: Self.stamp)
        _ = write.receive(.accepted, from: node(1), attempt: Self.stamp)
        #expect(write.missing == [node(0), node(2)])
        let step = write.receive(.accepted, from: node(0), attempt: Self.stamp)
        #expect(step == .finish(.written(Self.stamp, acks: 2)))
        #expect(write.missing == [node(2)])
        _ = write.receive(.acceptedWhileRecovering, from: node(2), attempt: Self.stamp)
        #expect(write.missing == [])
    }

    @Test(
        "a refusal is certain, unless there was another copy of the message (W4)",
        arguments: [WriteCoordinator.Reply.overloaded, .refused(.clockSkew), .notOwner(epoch: 2)])
    func repeated(_ reply: WriteCoordinator.Reply) {
        for (isRepeated, isDefinite) in [(false, true), (true, false)] {
            var write = Self.write(.one)
            if isRepeated { write.recordRetransmission() }
            _ = write.receive(reply, from: node(0), attempt: Self.stamp)
            _ = write.receive(reply, from: node(1), attempt: Self.stamp)
            let step = write.receive(reply, from: node(2), attempt: Self.stamp)
            guard case .finish(.failed(let shortfall)) = step else {
                Issue.record("\(step)")
                continue
            }
            #expect(shortfall.isDefinite == isDefinite)
        }
    }
}
