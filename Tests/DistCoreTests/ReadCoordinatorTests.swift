import Testing

@testable import GrepvineDistCore

@Suite("Read coordinator")
struct ReadCoordinatorTests {
    private static func record(_ clock: Int) -> Record {
        Record(key: "k", version: version(clock), value: [UInt8(clock)])
    }

    private static func valueReply(_ clock: Int, isRecovering: Bool = false) -> ReplicaReadReply {
        ReplicaReadReply(record(clock), at: .init(milliseconds: 0), isRecovering: isRecovering)
    }

    private static func versionReply(_ clock: Int, isRecovering: Bool = false) -> ReplicaReadReply {
        ReplicaReadReply(version: version(clock), state: .value, isRecovering: isRecovering)
    }

    private static func read(_ level: GrepvineConsistency, owners: Int = 3) -> ReadCoordinator {
        var read = ReadCoordinator(owners: nodes(owners), level: level)
        _ = read.start()
        return read
    }

    private static func request(_ owner: Int, value: Bool) -> ReadCoordinator.ReplicaRequest {
        ReadCoordinator.ReplicaRequest(owner: node(owner), wantsValue: value)
    }

    @Test(
        "a read requests the value from the first owner and versions from the rest (R1)",
        arguments: [(GrepvineConsistency.one, 1), (.quorum, 2), (.all, 3)])
    func first(level: GrepvineConsistency, count: Int) {
        var read = ReadCoordinator(owners: nodes(3), level: level)
        #expect(read.start() == (0..<count).map { Self.request($0, value: $0 == 0) })
    }

    @Test("a read finishes without repair when the versions agree")
    func agreement() {
        var read = Self.read(.quorum)
        #expect(read.receive(Self.versionReply(4), from: node(1)) == .wait)
        #expect(
            read.receive(Self.valueReply(4), from: node(0)) == .finish(.value(Self.record(4))))
        #expect(read.backgroundRepairs == nil)
        #expect(!read.mayBeStale)
    }

    @Test("a Paxos read aborts when one owner rejects it and the next is silent (C2)")
    func abortsOnConflict() {
        var read = Self.read(.quorum)
        #expect(read.receive(Self.valueReply(4), from: node(0)) == .wait)
        #expect(read.abortOnConflict() == .wait, "no owner has rejected the read yet")
        #expect(
            read.receiveFailure(.refused(.conflict), from: node(1))
                == .send([Self.request(2, value: false)]))
        guard case .finish(.failed(let quorumFailure)) = read.abortOnConflict() else {
            Issue.record("the read did not abort")
            return
        }
        #expect(quorumFailure.code == .conflict)
        #expect(quorumFailure.isDefinite)
    }

    @Test("a read fetches a newer version and repairs stale owners before replying (R2)")
    func fetchAndWriteBack() {
        var read = Self.read(.quorum)
        #expect(read.receive(Self.valueReply(4), from: node(0)) == .wait)
        #expect(
            read.receive(Self.versionReply(6), from: node(1))
                == .send([Self.request(1, value: true)]))
        #expect(
            read.receive(Self.versionReply(6), from: node(1)) == .wait,
            "a duplicate version reply is ignored")
        #expect(
            read.receive(Self.valueReply(6), from: node(1))
                == .readRepair(Self.valueReply(6), to: [node(0)]))
        #expect(Self.ackRepair(6, &read, at: 0) == .finish(.value(Self.record(6))))
        #expect(Self.ackRepair(6, &read, at: 0) == .wait)
    }

    private static func ackRepair(
        _ clock: Int, _ read: inout ReadCoordinator, at owner: Int
    ) -> ReadCoordinator.Step {
        read.repairCompleted(version(clock), on: node(owner), .held)
    }

    /// Counter-example: Only A has version 6 of a `SET`, and a read finds it there. B and C store
    /// version 9 before the repair or the `SET` arrives, so the `SET` has lost and is repeated as
    /// version 10. If the read had returned version 6, clients could see that value both before and
    /// after version 9.
    @Test("a repair superseded on an owner that never held the version is not an ack (W2)")
    func supersededRepair() {
        var read = Self.read(.quorum)
        _ = read.receive(Self.valueReply(6), from: node(0))
        _ = read.receive(Self.versionReply(4), from: node(1))
        let step = read.repairCompleted(version(6), on: node(1), .superseded(version(9)))
        #expect(step == .send([Self.request(1, value: true)]))
        #expect(
            read.receive(Self.valueReply(9), from: node(1))
                == .readRepair(Self.valueReply(9), to: [node(0)]))
        #expect(
            Self.ackRepair(6, &read, at: 0) == .wait, "an ack for the previous version is ignored")
        #expect(Self.ackRepair(9, &read, at: 0) == .finish(.value(Self.record(9))))
    }

    /// A read whose repair of version 6 the second owner has rejected as too old.
    private static func readWithRejectedRepair() -> ReadCoordinator {
        var read = read(.quorum)
        _ = read.receive(valueReply(6), from: node(0))
        _ = read.receive(versionReply(4), from: node(1))
        let step = read.repairCompleted(version(6), on: node(1), tooOld)
        #expect(step == .send([request(1, value: true)]))
        return read
    }

    private static let tooOld = ReadCoordinator.RepairResult.superseded(
        .upperBound(version(9).clock))

    @Test("a repair below the purge horizon of an owner with an older value is not an ack (R2)")
    func repairBelowHorizon() {
        var read = Self.readWithRejectedRepair()
        _ = read.receive(Self.valueReply(4), from: node(1))
        let step = read.repairCompleted(version(6), on: node(1), Self.tooOld)
        #expect(step == .readRepair(Self.valueReply(6), to: [node(2)]))
        #expect(Self.ackRepair(6, &read, at: 2) == .finish(.value(Self.record(6))))
    }

    @Test("a read succeeds if its version is evicted during the repair (E1)")
    func evictionDuringRepair() {
        var read = Self.readWithRejectedRepair()
        let floor = ReplicaReadReply.evicted(upTo: version(9).clock)
        let step = read.receive(floor, from: node(1))
        #expect(step == .finish(.evicted(floor.version)))
    }

    @Test("an eviction floor hides versions at or below it, without read repair (E1)")
    func evicted() {
        let limit = ReplicaReadReply.evicted(upTo: version(4).clock)
        for old in [Self.valueReply(3), Self.valueReply(4), .absent()] {
            var read = Self.read(.quorum)
            #expect(read.receive(old, from: node(0)) == .wait)
            #expect(read.receive(limit, from: node(1)) == .finish(.evicted(limit.version)))
            #expect(read.backgroundRepairs == nil)
        }
        var read = Self.read(.quorum)
        #expect(read.receive(limit, from: node(0)) == .wait)
        #expect(
            read.receive(Self.versionReply(5), from: node(1))
                == .send([Self.request(1, value: true)]))
        #expect(
            read.receive(Self.valueReply(5), from: node(1))
                == .readRepair(Self.valueReply(5), to: [node(0)]))
        #expect(Self.ackRepair(5, &read, at: 0) == .finish(.value(Self.record(5))))
    }

    @Test("an owner that fails before sending the value is replaced by another")
    func fetchFails() {
        var read = Self.read(.quorum)
        _ = read.receive(Self.valueReply(4), from: node(0))
        _ = read.receive(Self.versionReply(6), from: node(1))
        #expect(
            read.receiveFailure(.unreachable, from: node(1))
                == .send([Self.request(2, value: false)]))
        #expect(
            read.receive(Self.versionReply(4), from: node(2)) == .finish(.value(Self.record(4))))
    }

    @Test("a failed read repair moves to another owner; the read fails if none is left")
    func writeBackFails() {
        var read = Self.read(.quorum)
        _ = read.receive(Self.valueReply(6), from: node(0))
        #expect(
            read.receive(Self.versionReply(4), from: node(1))
                == .readRepair(Self.valueReply(6), to: [node(1)]))
        #expect(
            read.repairCompleted(version(6), on: node(1), .failed)
                == .readRepair(Self.valueReply(6), to: [node(2)]))
        var other = read
        #expect(Self.ackRepair(6, &read, at: 2) == .finish(.value(Self.record(6))))
        #expect(read.backgroundRepairs?.owners == [node(1)])
        let end = other.repairCompleted(version(6), on: node(2), .failed)
        guard case .finish(.failed(let quorumFailure)) = end else {
            Issue.record("no end")
            return
        }
        #expect(quorumFailure.missing == [node(1), node(2)])
    }

    @Test("a ONE read replies at once, may be stale, and repairs in the background (R4)")
    func one() {
        var read = Self.read(.one)
        #expect(read.hedge() == Self.request(1, value: true))
        #expect(read.receive(Self.valueReply(4), from: node(0)) == .finish(.value(Self.record(4))))
        #expect(read.mayBeStale)
        #expect(read.receive(Self.valueReply(6), from: node(1)) == .wait)
        #expect(read.backgroundRepairs?.owners == [node(0)])
        #expect(read.backgroundRepairs?.reply == Self.valueReply(6))
        #expect(!Self.read(.one, owners: 1).mayBeStale)
    }

    /// Starts a ONE read with minimum version 6 whose first owner has replied with version 4.
    private static func staleFirstReply() -> (read: ReadCoordinator, step: ReadCoordinator.Step) {
        var read = ReadCoordinator(owners: nodes(3), level: .one, atLeast: version(6))
        _ = read.start()
        let step = read.receive(valueReply(4), from: node(0))
        return (read, step)
    }

    @Test("a reply below the minimum version makes the read query all other owners (R4)")
    func atLeast() {
        var (read, step) = Self.staleFirstReply()
        #expect(step == .send([Self.request(1, value: true), Self.request(2, value: true)]))
        #expect(read.receive(Self.valueReply(4), from: node(1)) == .wait)
        #expect(read.receive(Self.valueReply(7), from: node(2)) == .finish(.value(Self.record(7))))
        var known = ReadCoordinator(owners: nodes(3), level: .one, atLeast: version(6))
        _ = known.start()
        #expect(known.receive(Self.valueReply(6), from: node(0)) == .finish(.value(Self.record(6))))
    }

    @Test("a read fails as stale if no reachable owner has the minimum version (R4)")
    func stale() {
        var (read, _) = Self.staleFirstReply()
        _ = read.receive(Self.valueReply(4), from: node(1))
        guard case .finish(.failed(let silent)) = read.receiveFailure(.unreachable, from: node(2))
        else {
            Issue.record("no end")
            return
        }
        #expect(silent.code == .stale && silent.missing == [node(2)])
        #expect(silent.failure().message.contains("unavailable: \(node(2).short)"))
        (read, _) = Self.staleFirstReply()
        _ = read.receive(Self.valueReply(4), from: node(1))
        guard case .finish(.failed(let older)) = read.receive(Self.valueReply(4), from: node(2))
        else {
            Issue.record("the read did not fail on an older version")
            return
        }
        #expect(older.code == .stale && older.missing.isEmpty && older.isDefinite)
    }

    @Test("one owner's stable point proves a deletion, unless it is recovering (R4, T4)")
    func stablePoint() {
        let cases: [(settled: Int, isRecovering: Bool, isGone: Bool)] = [
            (6, false, true), (7, false, true), (5, false, false), (7, true, false),
        ]
        for (stablePoint, isRecovering, isGone) in cases {
            var read = ReadCoordinator(owners: nodes(3), level: .one, atLeast: version(6))
            _ = read.start()
            let reply = ReplicaReadReply.absent(
                stablePoint: version(stablePoint).clock, isRecovering: isRecovering)
            let step = read.receive(reply, from: node(0))
            #expect((step == .finish(.absent)) == isGone, "\(stablePoint), \(isRecovering)")
        }
    }

    @Test("a recovering owner cannot resurrect a value below the stable point (T4, R5)")
    func valueBelowStablePoint() {
        let gone = ReplicaReadReply.absent(stablePoint: version(4).clock)
        for (level, owner) in [(GrepvineConsistency.one, 1), (.quorum, 2)] {
            var read = Self.read(level)
            let next = read.receive(Self.valueReply(4, isRecovering: true), from: node(0))
            #expect(next == .send([Self.request(owner, value: false)]))
            if level == .quorum { #expect(read.receive(gone, from: node(1)) == .wait) }
            let step = read.receive(gone, from: node(owner))
            #expect(step == .finish(.absent))
            #expect(read.backgroundRepairs == nil)
        }
        var read = Self.read(.quorum)
        _ = read.receive(gone, from: node(1))
        #expect(
            read.receive(Self.valueReply(5), from: node(0))
                == .readRepair(Self.valueReply(5), to: [node(1)]),
            "a version above the stable point is repaired as usual")
    }

    @Test("a key that no owner holds is absent, unless an owner is recovering (R4, R5)")
    func gone() {
        for isRecovering in [false, true] {
            var read = ReadCoordinator(owners: nodes(2), level: .one, atLeast: version(6))
            _ = read.start()
            _ = read.receive(.absent(), from: node(0))
            let end = read.receive(.absent(isRecovering: isRecovering), from: node(1))
            if isRecovering {
                guard case .finish(.failed(let quorumFailure)) = end else {
                    Issue.record("the read did not fail although an owner is recovering")
                    return
                }
                #expect(quorumFailure.code == .stale)
            } else {
                #expect(end == .finish(.absent))
            }
        }
        var deleted = ReadCoordinator(owners: nodes(2), level: .one, atLeast: version(6))
        _ = deleted.start()
        let tombstone = ReplicaReadReply(version: version(8), state: .tombstone)
        #expect(deleted.receive(tombstone, from: node(0)) == .finish(.tombstone(version(8))))
    }

    @Test("a recovering owner does not count for the quorum, but its newer version wins (R5)")
    func recovering() {
        var read = Self.read(.quorum)
        _ = read.receive(Self.valueReply(4), from: node(0))
        #expect(
            read.receive(Self.versionReply(6, isRecovering: true), from: node(1))
                == .send([Self.request(2, value: false)]))
        #expect(
            read.receive(Self.versionReply(4), from: node(2))
                == .send([Self.request(1, value: true)]))
        #expect(
            read.receive(Self.valueReply(6, isRecovering: true), from: node(1))
                == .readRepair(Self.valueReply(6, isRecovering: true), to: [node(0), node(2)]))
        #expect(
            Self.ackRepair(6, &read, at: 0) == .wait,
            "two owners that are not recovering must hold the version")
        #expect(Self.ackRepair(6, &read, at: 2) == .finish(.value(Self.record(6))))
    }

    @Test("a read repair is hedged to the next owner when the first is silent (R2)")
    func hedgedRepair() {
        var read = Self.read(.quorum)
        _ = read.receive(Self.valueReply(6), from: node(0))
        #expect(read.hedgeRepair() == .wait)
        #expect(
            read.receive(Self.versionReply(4), from: node(1))
                == .readRepair(Self.valueReply(6), to: [node(1)]))
        #expect(read.hedgeRepair() == .readRepair(Self.valueReply(6), to: [node(2)]))
        #expect(read.hedgeRepair() == .wait)
        #expect(Self.ackRepair(6, &read, at: 2) == .finish(.value(Self.record(6))))
    }

    @Test("a read without a quorum of recovered owners fails and names the recovering ones")
    func onlyRecovering() {
        var read = Self.read(.quorum)
        _ = read.receive(.absent(isRecovering: true), from: node(0))
        _ = read.receive(Self.valueReply(4), from: node(2))
        let step = read.receive(.absent(isRecovering: true), from: node(1))
        guard case .finish(.failed(let quorumFailure)) = step else {
            Issue.record("expected a failure, got \(step)")
            return
        }
        #expect(quorumFailure.missing == [node(0), node(1)])
        #expect(quorumFailure.isDefinite)
    }

    @Test("absent, tombstone and expired are distinct outcomes")
    func missingValueOutcomes() {
        let tombstone = ReplicaReadReply(version: version(5), state: .tombstone)
        let expired = ReplicaReadReply(
            Record(key: "k", version: version(5), expiry: .init(milliseconds: 1)),
            at: .init(milliseconds: 1))
        for (reply, outcome) in [
            (ReplicaReadReply.absent(), ReadCoordinator.Outcome.absent),
            (tombstone, .tombstone(version(5))), (expired, .expired(version(5))),
        ] {
            var read = Self.read(.quorum)
            _ = read.receive(reply, from: node(0))
            #expect(read.receive(reply, from: node(1)) == .finish(outcome))
        }
    }

    @Test("absence never beats a value, and a tombstone is repaired to stale owners")
    func absenceLoses() {
        let tombstone = ReplicaReadReply(version: version(5), state: .tombstone)
        var read = Self.read(.quorum)
        _ = read.receive(Self.valueReply(4), from: node(0))
        #expect(read.receive(tombstone, from: node(1)) == .readRepair(tombstone, to: [node(0)]))
        #expect(tombstone.record(of: "k") == .tombstone("k", version(5)))
        read = Self.read(.quorum)
        _ = read.receive(.absent(), from: node(0))
        #expect(
            read.receive(Self.versionReply(4), from: node(1))
                == .send([Self.request(1, value: true)]))
    }

    @Test("failed owners are replaced until none is left; the failure then names them")
    func failedOwners() {
        var read = Self.read(.quorum)
        #expect(
            read.receiveFailure(.unreachable, from: node(0))
                == .send([Self.request(2, value: true)]))
        let step = read.receiveFailure(.notOwner(epoch: 8), from: node(2))
        guard case .finish(.failed(let quorumFailure)) = step else {
            Issue.record("expected a failure, got \(step)")
            return
        }
        #expect(quorumFailure.code == .notOwner)
        #expect(quorumFailure.epoch == 8)
        #expect(quorumFailure.missing == [node(0), node(2)], "owner 1 may still reply")
        #expect(read.receive(Self.valueReply(4), from: node(1)) == .wait)
    }

    @Test("a timeout names the owners that did not reply")
    func timeout() {
        var read = Self.read(.all)
        _ = read.receive(Self.valueReply(4), from: node(0))
        guard case .finish(.failed(let quorumFailure)) = read.timeOut() else {
            Issue.record("no end")
            return
        }
        #expect(quorumFailure.code == .timedOut)
        #expect(quorumFailure.missing == [node(1), node(2)])
        #expect(read.timeOut() == .wait)
    }

    @Test("a timeout during read repair does not claim that replies are missing")
    func timeoutInRepair() {
        var read = Self.read(.quorum)
        _ = read.receive(Self.valueReply(4), from: node(0))
        _ = read.receive(Self.valueReply(3), from: node(1))
        guard case .finish(.failed(let quorumFailure)) = read.timeOut() else {
            Issue.record("no end")
            return
        }
        #expect(
            quorumFailure.failure().message.hasPrefix(
                "QUORUM needs 2 of 3 replicas, 2 replied, but too few confirmed the value"))
    }
}
