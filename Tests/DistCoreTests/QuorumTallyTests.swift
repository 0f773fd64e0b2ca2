import GrepvineDistCore
import TestSupport
import Testing

/// Compares the tallies with coordinators that see every event themselves.
@Suite("Tallies of quorums")
struct QuorumTallyTests {
    private static let key = GrepvineKey("key")
    private static let old = GrepvineVersion(clock: HybridTimestamp(rawValue: 10), origin: 2)
    private static let new = GrepvineVersion(clock: HybridTimestamp(rawValue: 20), origin: 2)

    private static func owners(using random: inout SeededGenerator) -> [NodeID] {
        (1...UInt64.random(in: 1...5, using: &random)).map { NodeID(high: 0, low: $0) }
    }

    private static func value(
        _ version: GrepvineVersion, withRecord: Bool, isRecovering: Bool = false
    )
        -> ReplicaReadReply
    {
        ReplicaReadReply(
            version: version, state: .value,
            record: withRecord ? Record(key: key, version: version, value: [1]) : nil,
            isRecovering: isRecovering)
    }

    /// The replies that an owner can give. The first six are those on which owners may agree.
    private static func readReplies(wantsValue: Bool) -> [ReplicaReadReply] {
        [
            value(new, withRecord: wantsValue), .absent(), .absent(stablePoint: new.clock),
            .evicted(upTo: new.clock), .evicted(upTo: old.clock),
            ReplicaReadReply(version: new, state: .tombstone),
            value(old, withRecord: wantsValue), value(new, withRecord: false),
            value(new, withRecord: wantsValue, isRecovering: true),
            value(.zero, withRecord: wantsValue), .absent(isRecovering: true),
            .absent(stablePoint: old.clock), ReplicaReadReply(version: new, state: .expired),
        ]
    }

    @Test(
        "a counted read takes the same steps as a read coordinator",
        arguments: [GrepvineConsistency.one, .quorum, .all])
    func reads(_ level: GrepvineConsistency) throws {
        var random = SeededGenerator(testSeed: 1)
        var counted = 0
        for _ in 0..<1500 where try compareRead(at: level, using: &random) { counted += 1 }
        #expect(counted > 300)
    }

    /// Returns whether the read has ended without a coordinator.
    private func compareRead(at level: GrepvineConsistency, using random: inout SeededGenerator)
        throws -> Bool
    {
        let owners = Self.owners(using: &random)
        let preferred = owners.shuffled(using: &random)
        var tally = QuorumRead(ownerCount: owners.count, level: level)
        var eager = ReadCoordinator(owners: preferred, level: level)
        var pending = eager.start()
        var held: Record?
        var lazy: ReadCoordinator?
        func index(_ request: ReadCoordinator.ReplicaRequest) throws -> Int {
            try #require(owners.firstIndex(of: request.owner))
        }
        for request in pending { tally.ask(try index(request), forValue: request.wantsValue) }
        let usual = Int(random.next() % 6)
        while !pending.isEmpty {
            try #require((lazy?.canHedge ?? tally.canHedge) == eager.canHedge)
            if random.next() % 10 == 0, let hedge = eager.hedge() {
                if lazy != nil {
                    let request = lazy?.hedge()
                    try #require(request == hedge)
                } else {
                    try #require(hedge.wantsValue == !tally.hasValue)
                    tally.ask(try index(hedge), forValue: hedge.wantsValue)
                }
                pending.append(hedge)
            }
            let request = pending.remove(at: .random(in: pending.indices, using: &random))
            let replies = Self.readReplies(wantsValue: request.wantsValue)
            let reply = replies[
                random.next() % 4 == 0 ? .random(in: replies.indices, using: &random) : usual]
            let expected = eager.receive(reply, from: request.owner)
            let step: ReadCoordinator.Step
            switch tally.count(reply.status, hasValue: reply.record != nil, at: try index(request))
            {
            case .incomplete:
                held = held ?? reply.record
                step = .wait
            case .agreed: step = .finish(tally.status.outcome(with: held ?? reply.record))
            case .disputed:
                var coordinator =
                    lazy ?? tally.handOver(owners: owners, preferred: preferred, value: held)
                step = coordinator.receive(reply, from: request.owner)
                lazy = coordinator
            }
            try #require(step == expected)
            switch step {
            case .wait: break
            case .send(let requests): pending += requests
            case .readRepair, .reconcile: return false
            case .finish:
                try #require((lazy?.summary ?? tally.summary) == eager.summary)
                return lazy == nil
            }
        }
        return false
    }

    @Test("a client leaves a wrong key, a repair and a recovering value to a node")
    func directRead() {
        let owners = (1...3).map { NodeID(high: 0, low: $0) }
        func step(_ level: GrepvineConsistency, _ replies: ReplicaReadReply...) -> DirectRead.Step?
        {
            var read = DirectRead(Self.key, owners: owners, level: level, atLeast: .zero)
            return replies.enumerated().map { read.receive($1, at: $0) }.last
        }
        let value = Self.value(Self.new, withRecord: true)
        let entry = value.record.map { StoredEntry($0, mayBeStale: false) }
        #expect(step(.quorum, value, Self.value(Self.new, withRecord: false)) == .finish(entry))
        #expect(step(.quorum, value, Self.value(Self.old, withRecord: false)) == .fallBack)
        #expect(step(.one, Self.value(Self.new, withRecord: true, isRecovering: true)) == .fallBack)
        let other = ReplicaReadReply(value.status, record: Record(key: "other", version: Self.new))
        #expect(step(.one, other) == .fallBack)
    }

    @Test(
        "a counted write takes the same steps as a write coordinator",
        arguments: [GrepvineConsistency.one, .quorum, .all],
        [WriteCoordinator.Kind.new, .committed])
    func writes(_ level: GrepvineConsistency, kind: WriteCoordinator.Kind) throws {
        let others: [WriteCoordinator.Reply] = [
            .unreachable, .unreachable, .unreachable, .lost, .acceptedWhileRecovering,
            .superseded(Self.new), .supersededMayHaveHeld(Self.new), .notOwner(epoch: 2),
            .belowHorizon(Self.new.clock, wasNeverHeld: true), .overloaded, .promised,
            .acceptedWhileLocked, .refused(.clockSkew),
        ]
        var random = SeededGenerator(testSeed: 1)
        for _ in 0..<600 {
            let owners = Self.owners(using: &random)
            let local = owners.count > 1 && random.next() % 2 == 0 ? 1 : nil
            var tally = QuorumWrite(
                ownerCount: owners.count, level: level, version: Self.old, kind: kind,
                deferredLocal: local)
            var eager = WriteCoordinator(
                owners: owners, level: level, version: Self.old, kind: kind,
                deferredLocal: local.map { owners[$0] })
            let peers = owners.indices.filter { $0 != local }
            var order = (peers + peers.prefix(1)).shuffled(using: &random)
            while let index = order.popLast() {
                let reply =
                    random.next() % 3 == 0
                    ? others[.random(in: others.indices, using: &random)] : .accepted
                let step = tally.receive(reply, at: index, of: owners)
                try #require(step == eager.receive(reply, from: owners[index]))
                if step == .storeLocally, let local { order.append(local) }
                try #require(tally.isLocalWriteDeferred == eager.isLocalWriteDeferred)
                try #require(!tally.isAcceptedByAll || eager.holders == owners)
                var copy = tally
                copy.createCoordinator(owners: owners)
                let state = copy.coordinator
                try #require(state.missing == eager.missing && state.holders == eager.holders)
                try #require(state.isCertainlyAbsent == eager.isCertainlyAbsent)
            }
        }
    }
}
