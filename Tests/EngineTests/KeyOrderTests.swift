import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import NodeTestSupport

@Suite("Requests of one connection about one key")
struct KeyOrderTests {
    private static let written = Version(clock: HybridClock(rawValue: 7), origin: 1)

    private static func enter(
        _ order: inout PerKeySequencer, _ request: Request, _ number: UInt64, session: UInt64 = 1
    ) -> Bool {
        guard let key = request.orderedKey else { return false }
        return order.admit(
            PerKeySequencer.queueID(of: session, key), request,
            RequestID(session: session, number: number), deadline: .distantFuture)
    }

    @Test("begin one after the other, and others do not wait for them")
    func oneAfterTheOther() {
        var order = PerKeySequencer()
        #expect(Self.enter(&order, .delete("k", nil), 1))
        #expect(!Self.enter(&order, .set("k", value: [1, 2], .bytes, .never, nil), 2))
        #expect(!Self.enter(&order, .get("k", nil), 3))
        #expect(Self.enter(&order, .get("other", nil), 4))
        #expect(Self.enter(&order, .get("k", nil), 5, session: 2))
        #expect(order.bytes == 2)
        #expect(order.takeReady() == nil)
        let line = PerKeySequencer.queueID(of: 1, "k")
        order.complete(line, wrote: Self.written)
        #expect(order.takeReady()?.waiting.id.number == 2)
        #expect(order.bytes == 0)
        order.complete(line, wrote: Self.written)
        let last = order.takeReady()
        #expect(last?.waiting.id.number == 3)
        #expect(last?.after.clock.rawValue == 7, "it reads nothing older than what was written")
        order.complete(line, wrote: .zero)
        #expect(order.takeReady() == nil)
        #expect(Self.enter(&order, .get("k", nil), 6), "the line is over")
    }

    @Test("equal reads that wait share one answer, up to the next write")
    func equalReads() {
        var order = PerKeySequencer()
        _ = Self.enter(&order, .delete("k", nil), 1)
        for number: UInt64 in 2...4 { _ = Self.enter(&order, .get("k", nil), number) }
        _ = Self.enter(&order, .delete("k", nil), 5)
        _ = Self.enter(&order, .get("k", nil), 6)
        let line = PerKeySequencer.queueID(of: 1, "k")
        order.complete(line, wrote: Self.written)
        #expect(order.takeReady()?.waiting.id.number == 2)
        #expect(order.takeIdentical(line, to: .get("k", nil)).map(\.number) == [3, 4])
    }

    @Test("operations that wait are done in one step, up to what is none or a script")
    func operations() {
        var order = PerKeySequencer()
        let count = { (number: UInt64) in (Request.atomic("k", AtomicCommand("incr")), number) }
        for (request, number) in (1...300).map(count) { _ = Self.enter(&order, request, number) }
        _ = Self.enter(&order, .get("k", nil), 301)
        _ = Self.enter(&order, .atomic("k", AtomicCommand("incr")), 302)
        let line = PerKeySequencer.queueID(of: 1, "k")
        #expect(order.takeBatchableCommands(line).map(\.id.number) == Array(2...256))
        #expect(order.takeBatchableCommands(line).map(\.id.number) == Array(257...300))
        #expect(order.takeBatchableCommands(line).isEmpty)
        #expect(order.takeIdentical(line, to: .get("k", nil)).count == 1)
        #expect(order.takeBatchableCommands(line).map(\.id.number) == [302])
        #expect(order.bytes == 0)
    }

    @Test("a thousand that fail at once need no deep stack")
    func manyFailures() {
        let test = TestNode { $0.expectedNodes = 3 }
        for number in 0..<100_000 as Range<UInt64> {
            let id = RequestID(session: 1, number: number)
            test.node.handle(.request(.get("k", nil), id, deadline: nil), at: test.now)
        }
        #expect(test.effects.count >= 100_000)
    }
}

@Suite("A set of names that are hashes")
struct LineSetTests {
    @Test("holds what a set holds, also when many belong to one place and most go again")
    func behavesAsSet() {
        var random = SeededGenerator(seed: 5)
        var lines = QueueIDSet()
        var known: Set<UInt64> = []
        for round in 0..<20_000 {
            // Few places at first, and then more than fit.
            let line = UInt64.random(in: 0..<(round < 10_000 ? 40 : 3000), using: &random) << 1 | 1
            let name = line | UInt64(round % 3) << 40
            if Bool.random(using: &random) || round > 18_000 {
                lines.remove(name)
                known.remove(name)
            } else {
                lines.insert(name)
                known.insert(name)
            }
            #expect(lines.contains(name) == known.contains(name))
            if round % 500 == 0 { lines.releaseSpareCapacity() }
        }
        #expect(lines.count == known.count)
        #expect(known.allSatisfy { lines.contains($0) })
    }
}
