import GrepvineDistCore
import GrepvineTransport
import TestSupport
import Testing

@testable import Grepvine

/// Compares the client's lazy coordinators with coordinators that see every event themselves.
@Suite("Lazy coordinators", .long)
struct LazyCoordinatorTests {
    private static let key = GrepvineKey("key")
    private static let old = GrepvineVersion(clock: HybridTimestamp(rawValue: 10), origin: 2)
    private static let new = GrepvineVersion(clock: HybridTimestamp(rawValue: 20), origin: 2)

    private static func owners(using random: inout SeededGenerator) -> [NodeID] {
        (1...UInt64.random(in: 1...5, using: &random)).map { NodeID(high: 0, low: $0) }
    }

    private static func value(
        _ version: GrepvineVersion, of key: GrepvineKey?, isRecovering: Bool = false
    )
        -> ReplicaReadReply
    {
        let record = key.map {
            Record(key: $0, version: version, expiry: GrepvineTime(milliseconds: 5), value: [1])
        }
        return ReplicaReadReply(
            version: version, state: .value, record: record, isRecovering: isRecovering)
    }

    /// The replies that an owner can give. The first two are the usual ones.
    private static func readReplies(wantsValue: Bool) -> [ReplicaReadReply] {
        let key = wantsValue ? key : nil
        return [
            value(new, of: key), .absent(), value(old, of: key), value(new, of: nil),
            value(new, of: "other"), value(new, of: key, isRecovering: true),
            value(.zero, of: key), .absent(isRecovering: true), .absent(stablePoint: new.clock),
            .evicted(upTo: new.clock), ReplicaReadReply(version: new, state: .tombstone),
            ReplicaReadReply(version: new, state: .expired),
        ]
    }

    private static func expected(_ step: ReadCoordinator.Step, of read: ReadCoordinator)
        -> LazyReadCoordinator.Step
    {
        switch step {
        case .wait: .wait
        case .send(let requests): .send(requests)
        case .readRepair, .reconcile: .fallBack
        case .finish(let outcome):
            if case .entry(let entry) = read.clientResponse(outcome, of: key) {
                .finish(entry)
            } else {
                .fallBack
            }
        }
    }

    @Test(
        "a lazy read takes the same steps as a read coordinator",
        arguments: [GrepvineConsistency.one, .quorum, .all])
    func reads(_ level: GrepvineConsistency) throws {
        var random = SeededGenerator(testSeed: 1)
        for _ in 0..<3000 { try compareRead(at: level, using: &random) }
    }

    private func compareRead(at level: GrepvineConsistency, using random: inout SeededGenerator)
        throws
    {
        let owners = Self.owners(using: &random)
        let atLeast = random.next() % 8 == 0 ? Self.new : .zero
        var lazy = LazyReadCoordinator(Self.key, owners: owners, level: level, atLeast: atLeast)
        var eager = ReadCoordinator(owners: owners, level: level, atLeast: atLeast)
        var pending = eager.start()
        try #require(pending.map(\.wantsValue) == (0..<lazy.initialRequests).map { $0 == 0 })
        let usual = Int(random.next() % 2)
        while !pending.isEmpty {
            try #require(lazy.canHedge == eager.canHedge)
            if random.next() % 10 == 0 {
                let hedge = lazy.hedge()
                let expected = eager.hedge()
                try #require(hedge == expected)
                if let hedge { pending.append(hedge) }
            }
            let request = pending.remove(at: .random(in: pending.indices, using: &random))
            let index = try #require(owners.firstIndex(of: request.owner))
            let replies = Self.readReplies(wantsValue: request.wantsValue)
            let choice =
                random.next() % 4 == 0 ? Int.random(in: 0...replies.count, using: &random) : usual
            let step: LazyReadCoordinator.Step
            let general: ReadCoordinator.Step
            if choice == replies.count {
                step = lazy.disconnect(at: index)
                general = eager.receiveFailure(.unreachable, from: request.owner)
            } else {
                step = lazy.receive(replies[choice], at: index)
                guard eager.clientMayCount(replies[choice]) else {
                    return try #require(step == .fallBack)
                }
                general = eager.receive(replies[choice], from: request.owner)
            }
            try #require(step == Self.expected(general, of: eager))
            switch step {
            case .wait: break
            case .send(let requests): pending += requests
            case .finish, .fallBack: return
            }
        }
    }

    @Test(
        "a lazy write takes the same steps as a write coordinator",
        arguments: [GrepvineConsistency.quorum, .all])
    func writes(_ level: GrepvineConsistency) throws {
        let others: [WriteCoordinator.Reply] = [
            .acceptedWhileRecovering, .superseded(Self.new), .supersededMayHaveHeld(Self.new),
            .belowHorizon(Self.new.clock, wasNeverHeld: true), .notOwner(epoch: 2), .overloaded,
            .promised, .acceptedWhileLocked, .refused(.clockSkew), .unreachable, .lost,
        ]
        var random = SeededGenerator(testSeed: 1)
        for _ in 0..<2000 {
            let owners = Self.owners(using: &random)
            var lazy = LazyWriteCoordinator(owners: owners, level: level, version: Self.old)
            var eager = WriteCoordinator(owners: owners, level: level, version: Self.old)
            for index in owners.indices.shuffled(using: &random) {
                let reply =
                    random.next() % 3 == 0
                    ? others[.random(in: others.indices, using: &random)] : .accepted
                let step = lazy.receive(reply, at: index)
                let general = eager.receive(reply, from: owners[index])
                try #require(step == LazyWriteCoordinator.Step(general))
                let state = lazy.coordinator
                try #require(state.missing == eager.missing && state.holders == eager.holders)
                try #require(state.isCertainlyAbsent == eager.isCertainlyAbsent)
                try #require(!lazy.isAcceptedByAll || eager.holders == owners)
            }
        }
    }
}
