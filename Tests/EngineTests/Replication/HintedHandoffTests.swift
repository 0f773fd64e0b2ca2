import GrepvineDistCore
import GrepvineSimulation
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Hinted handoff")
struct HintedHandoffTests {
    private static let owner = NodeID(high: 2, low: 2)
    private static let other = NodeID(high: 3, low: 3)

    private static func hint(
        _ key: String, clock: UInt64 = 1, value: Int = 100, missedAt: Instant = .start
    ) -> Hint {
        let key = GrepvineKey(key)
        let version = GrepvineVersion(clock: HybridTimestamp(rawValue: clock), origin: 5)
        let record = Record(
            key: key, version: version, kind: .value, expiry: nil, contentType: .bytes,
            value: [UInt8](repeating: 7, count: value))
        return Hint(record: record.encoded(), missedAt: missedAt)
    }

    private static func settings(memory: Int = 1 << 20, perNode: Int = 1 << 20) -> NodeHintSettings
    {
        var settings = NodeHintSettings()
        settings.memory = memory
        settings.memoryPerNode = perNode
        return settings
    }

    /// Replays and acknowledges all hints for `owner`, and returns them in replay order.
    private static func drain(_ state: inout HintedHandoff, _ owner: NodeID) -> [Hint] {
        var drained: [Hint] = []
        while let hint = state.update(owner, { $0.nextToReplay(now: .start) }) {
            state.update(owner) { target in
                target.markInFlight(hint, 1, deadline: .distantFuture)
                target.markDelivered(1)
            }
            drained.append(hint)
        }
        return drained
    }

    @Test("hints keep only the newest version of a key, in any arrival order (H1)")
    func coalescing() {
        for order in [[1, 2, 3], [3, 2, 1], [2, 3, 1], [3, 1, 2]] as [[UInt64]] {
            var state = HintedHandoff(seed: 1)
            for clock in order {
                let dropped = state.add(
                    Self.hint("k", clock: clock, value: Int(clock) * 10), for: Self.owner,
                    Self.settings())
                #expect(dropped.isEmpty)
            }
            #expect(state.count == 1)
            let drained = Self.drain(&state, Self.owner)
            #expect(drained.map(\.version.clock.rawValue) == [3])
            #expect(state.count == 0 && state.bytes == 0)
        }
    }

    @Test("exceeding the per-owner limit drops only that owner's largest partition (H1)")
    func perOwnerLimit() throws {
        var state = HintedHandoff(seed: 1)
        let settings = Self.settings(perNode: 4000)
        #expect(state.add(Self.hint("small"), for: Self.owner, settings).isEmpty)
        #expect(state.add(Self.hint("other", value: 3000), for: Self.other, settings).isEmpty)
        let large = Self.hint("large", value: 2500)
        #expect(state.add(large, for: Self.owner, settings).isEmpty)
        let dropped = state.add(Self.hint("third", value: 1500), for: Self.owner, settings)
        #expect(dropped.map(\.partition) == [large.partition])
        #expect(dropped.map(\.owner) == [Self.owner])
        let counts = try #require(state.targets[Self.owner]?.counts)
        #expect(counts.dropped == 1 && counts.queued == 3)
        // Further hints for that partition are dropped until the owner reconnects.
        let next = Self.hint("large", clock: 9)
        #expect(state.add(next, for: Self.owner, settings).isEmpty)
        #expect(state.update(Self.owner) { $0.takeDropped() } == [large.partition])
        #expect(state.update(Self.owner) { $0.takeDropped() } == [])
        state.update(Self.owner) { $0.resetAfterConnect() }
        #expect(state.add(next, for: Self.owner, settings).isEmpty)
        let keys = Set(Self.drain(&state, Self.owner).map(\.key))
        #expect(keys == ["small", "third", "large"])
        #expect(state.targets[Self.other]?.count == 1)
    }

    @Test("exceeding the total limit drops the largest partition of any owner (H1)")
    func totalLimit() {
        var state = HintedHandoff(seed: 1)
        let settings = Self.settings(memory: 4000)
        #expect(state.add(Self.hint("a", value: 2500), for: Self.other, settings).isEmpty)
        let dropped = state.add(Self.hint("b", value: 1500), for: Self.owner, settings)
        #expect(dropped.map(\.owner) == [Self.other])
        #expect(state.bytes <= 4000 && state.count == 1)
        // A hint larger than the limit is dropped without displacing others.
        let huge = state.add(Self.hint("c", value: 9000), for: Self.owner, settings)
        #expect(huge.map(\.partition) == [Partition(of: "c")])
        #expect(state.count == 1)
    }

    @Test("an expired hint drops its partition, which is reported (H1)")
    func age() throws {
        var state = HintedHandoff(seed: 1)
        let old = Self.hint("old")
        #expect(state.add(old, for: Self.owner, Self.settings()).isEmpty)
        // A newer version of the key does not reset the hint's age.
        _ = state.add(
            Self.hint("old", clock: 2, missedAt: .start + .seconds(50)), for: Self.owner,
            Self.settings())
        _ = state.add(
            Self.hint("new", missedAt: .start + .seconds(50)), for: Self.owner, Self.settings())
        let none = state.update(Self.owner) { $0.expire(before: .start) }
        #expect(none.isEmpty)
        let expired = state.update(Self.owner) { $0.expire(before: .start + .seconds(1)) }
        #expect(expired == [old.partition])
        #expect(state.targets[Self.owner]?.counts.expired == 1)
        #expect(Self.drain(&state, Self.owner).map(\.key) == ["new"])
    }

    @Test("replay limits the hints in flight and resumes after each ack (H2)")
    func pace() {
        var state = HintedHandoff(seed: 1)
        for index in 0..<300 {
            _ = state.add(Self.hint("k\(index)"), for: Self.owner, Self.settings())
        }
        var sent: [UInt64] = []
        while let hint = state.update(Self.owner, { $0.nextToReplay(now: .start) }) {
            let number = UInt64(sent.count)
            state.update(Self.owner) {
                $0.markInFlight(hint, number, deadline: .start + .seconds(5))
            }
            sent.append(number)
        }
        #expect(sent.count == NodeHintSettings.maxInFlight)
        #expect(state.count == 300)
        state.update(Self.owner) { $0.markDelivered(3) }
        let next = state.update(Self.owner) { $0.nextToReplay(now: .start) }
        #expect(next != nil)
        // After a timeout all hints in flight are resent, with exponential backoff.
        let late = Instant.start + .seconds(5)
        state.update(Self.owner) { target in
            for number in target.overdue(at: late) { target.requeue(number) }
            target.backOff(now: late)
        }
        let early = state.update(Self.owner) { $0.nextToReplay(now: late + .milliseconds(999)) }
        #expect(early == nil)
        let again = state.update(Self.owner) { $0.nextToReplay(now: late + .seconds(1)) }
        #expect(again != nil)
        state.update(Self.owner) { $0.backOff(now: late + .seconds(1)) }
        #expect(state.targets[Self.owner]?.resumeAt == late + .seconds(3))
    }

    @Test("hints are replayed partition by partition, in order of first miss (H2)")
    func order() {
        var state = HintedHandoff(seed: 1)
        for index in 0..<64 {
            _ = state.add(
                Self.hint("key \(index % 40)", clock: UInt64(index + 1)),
                for: Self.owner, Self.settings())
        }
        let drained = Self.drain(&state, Self.owner)
        #expect(drained.count == 40)
        #expect(drained.map(\.partition.number) == drained.map(\.partition.number).sorted())
        #expect(
            drained.allSatisfy { hint in
                let number = Int(hint.version.clock.rawValue) - 1
                return hint.key == GrepvineKey("key \(number % 40)") && (number >= 24)
            })
    }

    @Test("a queue agrees with a dictionary while it is filled and drained (H1)", arguments: 0..<4)
    func model(seed: UInt64) {
        var random = SeededGenerator(testSeed: seed)
        var queue = HintQueue(seed: seed)
        var expected: [GrepvineKey: Hint] = [:]
        for step in 0..<6000 {
            if random.next() % 10 < (step / 1000 % 2 == 0 ? 2 : 8) {
                let hint = queue.popFirst()
                #expect((hint == nil) == expected.isEmpty)
                #expect(
                    hint?.record == hint.flatMap { expected.removeValue(forKey: $0.key) }?.record)
            } else {
                let hint = Self.hint(
                    "k\(random.next() % 200)", clock: UInt64(step) + random.next() % 500,
                    value: Int(random.next() % 3) * 40)
                hint.withRecord { queue.add($0, missedAt: .start) }
                if expected[hint.key].map({ $0.version < hint.version }) ?? true {
                    expected[hint.key] = hint
                }
            }
            #expect(queue.count == expected.count && queue.bytes < 64 << 10)
        }
    }

    @Test("a coordinator stores no hint for its own replica (H1)")
    func ownMiss() throws {
        let cluster = ThreeNodeCluster()
        let test = cluster.nodes[0]
        let owners = cluster.nodes[1...].map(\.node.id)
        _ = cluster.client.call("SET", "k", "v")
        let write = try #require(test.takeItems().writes.first)
        // A promise keeps the local replica from storing the write.
        let isPromised = test.node.withReplica { replica, context in
            let prepare = PaxosPrepareMessage(context.clock.nextBallot(at: context.now.wall))
            return write.record.key.bytes.withUnsafeBytes {
                replica.handlePrepare(prepare, on: $0, Partition(of: "k"), context)
            }
        }
        test.answer(write: write.id, with: .accepted, from: owners[0])
        test.pause(for: .seconds(6))
        #expect(isPromised && cluster.value(of: "k", at: 0) == nil)
        #expect(test.node.handoff.owners == [owners[1]])
        #expect(test.node.pendingWork.hints == 1)
    }
}

extension Hint {
    fileprivate var key: GrepvineKey { withRecord { GrepvineKey(Array($0.key)) } }
    fileprivate var version: GrepvineVersion { withRecord { $0.version } }
}

extension HintedHandoff {
    fileprivate mutating func add(
        _ hint: Hint, for owner: NodeID, _ settings: NodeHintSettings
    ) -> [(owner: NodeID, partition: Partition)] {
        hint.record.withUnsafeBytes { add($0, for: owner, missedAt: hint.missedAt, settings) }
    }
}
