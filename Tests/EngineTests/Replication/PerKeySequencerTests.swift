import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Per-key ordering of a connection's requests")
struct PerKeySequencerTests {
    private static let written = GrepvineVersion(clock: HybridTimestamp(rawValue: 7), origin: 1)

    private static func admit(
        _ sequencer: inout PerKeySequencer, _ request: Request, _ number: UInt64,
        session: UInt64 = 1
    ) -> Bool {
        guard let key = request.orderedKey else { return false }
        return sequencer.admit(
            PerKeySequencer().queueID(of: session, key), request,
            RequestID(session: session, number: number), deadline: .distantFuture)
    }

    @Test("requests for one key run in sequence and do not block other keys or sessions")
    func oneAfterTheOther() {
        var sequencer = PerKeySequencer()
        #expect(Self.admit(&sequencer, .delete("k", nil), 1))
        #expect(!Self.admit(&sequencer, .set("k", value: [1, 2], .bytes, .never, nil), 2))
        #expect(!Self.admit(&sequencer, .get("k", nil), 3))
        #expect(Self.admit(&sequencer, .get("other", nil), 4))
        #expect(Self.admit(&sequencer, .get("k", nil), 5, session: 2))
        #expect(sequencer.bytes == 2)
        #expect(sequencer.takeReady(until: .distantFuture) == nil)
        let queueID = PerKeySequencer().queueID(of: 1, "k")
        sequencer.complete(queueID, wrote: Self.written)
        #expect(sequencer.takeReady(until: .distantFuture)?.waiting.id.number == 2)
        #expect(sequencer.bytes == 0)
        sequencer.complete(queueID, wrote: Self.written)
        let last = sequencer.takeReady(until: .distantFuture)
        #expect(last?.waiting.id.number == 3)
        #expect(last?.after.clock.rawValue == 7, "the read must see the preceding write")
        sequencer.complete(queueID, wrote: .zero)
        #expect(sequencer.takeReady(until: .distantFuture) == nil)
        #expect(Self.admit(&sequencer, .get("k", nil), 6), "the queue is empty")
    }

    @Test("identical queued reads share one reply, up to the next write")
    func equalReads() {
        var sequencer = PerKeySequencer()
        _ = Self.admit(&sequencer, .delete("k", nil), 1)
        for number: UInt64 in 2...4 { _ = Self.admit(&sequencer, .get("k", nil), number) }
        _ = Self.admit(&sequencer, .delete("k", nil), 5)
        _ = Self.admit(&sequencer, .get("k", nil), 6)
        let queueID = PerKeySequencer().queueID(of: 1, "k")
        sequencer.complete(queueID, wrote: Self.written)
        #expect(sequencer.takeReady(until: .distantFuture)?.waiting.id.number == 2)
        #expect(sequencer.takeIdentical(queueID, to: .get("k", nil)).map(\.id.number) == [3, 4])
    }

    @Test("queued atomic commands are batched, up to the next non-batchable request")
    func atomicCommands() {
        var sequencer = PerKeySequencer()
        let count = { (number: UInt64) in (Request.atomic("k", AtomicCommand("incr")), number) }
        for (request, number) in (1...300).map(count) {
            _ = Self.admit(&sequencer, request, number)
        }
        _ = Self.admit(&sequencer, .get("k", nil), 301)
        _ = Self.admit(&sequencer, .atomic("k", AtomicCommand("incr")), 302)
        let queueID = PerKeySequencer().queueID(of: 1, "k")
        func takeBatch() -> [UInt64] {
            let count = sequencer.batchableCommands(queueID, on: "k", NodeConfiguration()).count
            return sequencer.take(count, from: queueID).map(\.number)
        }
        #expect(takeBatch() == Array(2...256))
        #expect(takeBatch() == Array(257...300))
        #expect(takeBatch().isEmpty)
        #expect(sequencer.takeIdentical(queueID, to: .get("k", nil)).count == 1)
        #expect(takeBatch() == [302])
        #expect(sequencer.bytes == 0)
    }

    @Test("a batch ends before a command for another key that shares the queue")
    func collidingKeys() {
        var sequencer = PerKeySequencer()
        let keys: [GrepvineKey] = ["k", "k", "other", "k"]
        for (number, key) in keys.enumerated() {
            _ = sequencer.admit(
                1, .atomic(key, AtomicCommand("incr")),
                RequestID(session: 1, number: UInt64(number)), deadline: .distantFuture)
        }
        #expect(sequencer.batchableCommands(1, on: "k", NodeConfiguration()).count == 1)
    }

    @Test("the similar keys of two connections have different queues")
    func similarKeys() {
        let first = PerKeySequencer().queueID(of: 2, "counter:0:visits")
        #expect(first != PerKeySequencer().queueID(of: 3, "counter:1:visits"))
    }

    @Test("a deadline starts with its request, unless the request before it has failed")
    func deadlines() {
        var sequencer = PerKeySequencer()
        let queueID = PerKeySequencer().queueID(of: 1, "k")
        let arrival = Instant(nanoseconds: 5)
        let later = Instant(nanoseconds: 9)
        for number: UInt64 in 1...4 {
            _ = sequencer.admit(
                queueID, .delete("k", nil), RequestID(session: 1, number: number),
                deadline: arrival, hasClientDeadline: number == 3)
        }
        let deadlines = [false, false, true].map { hasFailed in
            sequencer.complete(queueID, wrote: .zero, hasFailed: hasFailed)
            return sequencer.takeReady(until: later)?.waiting.deadline
        }
        #expect(deadlines == [later, arrival, arrival])
    }

    @Test("100,000 requests that fail immediately do not overflow the stack", .long)
    func manyFailures() {
        let test = TestNode { $0.expectedNodes = 3 }
        for number in 0..<100_000 as Range<UInt64> {
            let id = RequestID(session: 1, number: number)
            test.node.handle(.request(.get("k", nil), id, deadline: nil), at: test.now)
        }
        #expect(test.effects.count >= 100_000)
    }
}

@Suite("Queue ID set")
struct QueueIDSetTests {
    @Test("QueueIDSet behaves like Set under hash collisions and mass removal")
    func behavesAsSet() {
        var random = SeededGenerator(testSeed: 5)
        var queueIDs = QueueIDSet()
        var known: Set<UInt64> = []
        for round in 0..<20_000 {
            // Use few slots at first, then enough IDs to force growth.
            let queueID =
                UInt64.random(in: 0..<(round < 10_000 ? 40 : 3000), using: &random) << 1 | 1
            let name = queueID | UInt64(round % 3) << 40
            if Bool.random(using: &random) || round > 18_000 {
                queueIDs.remove(name)
                known.remove(name)
            } else {
                queueIDs.insert(name)
                known.insert(name)
            }
            #expect(queueIDs.contains(name) == known.contains(name))
            if round % 500 == 0 { queueIDs.releaseSpareCapacity() }
        }
        #expect(queueIDs.count == known.count)
        #expect(known.allSatisfy { queueIDs.contains($0) })
    }
}
