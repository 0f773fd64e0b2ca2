import GrepvineDistCore
import Testing

@testable import GrepvineNodeCore

@Suite("The memory budget and the eviction of clients (W6)")
struct MemoryBudgetTests {
    private final class Fixture {
        var budget = MemoryBudget(limit: 64 << 20)
        private var eviction = ClientEviction()

        @discardableResult
        func reserve(_ bytes: Int, _ session: UInt64, _ use: MemoryHolder.Use = .greps) -> Bool {
            let holder = MemoryHolder(use, session: session)
            if budget.reserveIfPossible(bytes, for: holder) { return true }
            budget.enqueue(
                MemoryBudget.Waiter(
                    holder: holder, bytes: bytes, continuation: .effect(.resume(session)),
                    since: .start))
            return false
        }

        func grant() -> UInt64? { budget.grantNext(at: .start)?.holder.session }
        func close(_ session: UInt64) { _ = budget.releaseAll(of: session) }

        /// Returns the closed sessions. A reader transfers 1 MiB per second, the others nothing.
        func evict(atSecond second: Int, readers: Set<UInt64> = []) -> [UInt64] {
            let clients = budget.sessions.map {
                ClientEviction.Client(
                    session: $0, bytes: budget.bytes(ofSession: $0),
                    progress: readers.contains($0) ? UInt64(second) << 20 : 0, isBlocking: true)
            }
            var closed: [UInt64] = []
            _ = eviction.evict(among: clients, budget, at: .start + .seconds(second)) {
                closed.append($0.session)
                close($0.session)
                return budget.bytes
            }
            return closed
        }
    }

    private let test = Fixture()

    @Test("a user waits at half of the budget, and all users at three quarters")
    func shares() {
        for session: UInt64 in 10...13 { test.budget.setUser("other", of: session) }
        #expect((1...5).map { test.reserve(8 << 20, $0) } == [true, true, true, true, false])
        #expect((10...12).map { test.reserve(8 << 20, $0) } == [true, true, false])
        #expect(test.reserve(1000, 6))
        test.close(1)
        #expect(test.grant() == 12)
        #expect(test.grant() == nil)
    }

    @Test("a user who holds little has room although another has overdrawn its half")
    func newcomer() {
        test.budget.setUser("other", of: 3)
        #expect(test.reserve(30 << 20, 1) && test.reserve(30 << 20, 2))
        #expect(test.reserve(8 << 20, 3))
    }

    @Test("holders that grow in steps all finish within the budget", arguments: [10, 400])
    func noDeadlock(_ count: UInt64) {
        var sizes = Dictionary(uniqueKeysWithValues: (1...count).map { ($0, 64 << 10) })
        var peak = 0
        for _ in 0..<count * 8 {
            for session in sizes.keys.sorted() {
                guard let size = sizes[session], test.reserve(size, session) else { continue }
                peak = max(peak, test.budget.bytes)
                sizes[session] = size < 16 << 20 ? size * 16 : nil
                if sizes[session] == nil { test.close(session) }
            }
            while test.grant() != nil {}
        }
        #expect(sizes.isEmpty && test.budget.bytes == 0 && !test.budget.hasWaiters)
        #expect(peak <= 64 << 20)
    }

    @Test("requests that fill the budget do not keep their own replies waiting")
    func pipeline() {
        #expect(test.reserve(50 << 20, 1, .requests) && !test.reserve(1 << 20, 2, .requests))
        test.reserve(1 << 20, 1, .reads)
        #expect(test.grant() == 1)
    }

    @Test(
        "the latest pipeline is answered, one large result at a time, and keeps its turn",
        arguments: [MemoryHolder.Use.reads, .greps])
    func latestPipeline(_ use: MemoryHolder.Use) {
        test.budget.hold(20 << 20, for: MemoryHolder(.replies, session: 1))
        #expect(test.reserve(30 << 20, 2, .requests))
        for session: UInt64 in 1...2 { test.reserve(4 << 20, session, use) }
        test.reserve(1 << 20, 2, .listings)
        #expect([test.grant(), test.grant()] == [2, nil])
        test.budget.release(MemoryHolder(use, session: 2))
        #expect([test.grant(), test.grant()] == [2, nil])
        #expect(test.reserve(40 << 20, 2, .requests))
    }

    @Test("one upload proceeds while unread results fill the budget")
    func upload() {
        for session: UInt64 in 1...5 { test.reserve(16 << 20, session) }
        for session: UInt64 in 6...7 { test.reserve(8 << 20, session, .requests) }
        #expect([test.grant(), test.grant()] == [6, nil])
    }

    @Test("stalled clients are closed only while others wait, the largest first")
    func stalled() {
        for (session, size) in [(1, 7), (2, 9), (3, 16)] {
            test.reserve(size << 20, UInt64(session))
        }
        #expect(test.evict(atSecond: 0, readers: [3]).isEmpty)
        #expect(test.evict(atSecond: 5, readers: [3]).isEmpty)
        for session: UInt64 in 4...6 { test.reserve(1 << 20, session) }
        #expect(test.evict(atSecond: 6, readers: [3]) == [2, 1])
        test.budget.promoteNewest()
        #expect([test.grant(), test.grant()] == [6, 4])
    }

    @Test("a client that cannot send its pipeline is spared while another holds the memory")
    func blockedPipeline() {
        test.reserve(8 << 20, 1, .requests)
        test.reserve(25 << 20, 2, .requests)
        #expect(!test.reserve(12 << 20, 1, .requests))
        _ = test.evict(atSecond: 0, readers: [2])
        #expect(test.evict(atSecond: 3, readers: [2]).isEmpty)
    }

    @Test("a user who waits for its own share does not close the clients of another")
    func isolation() {
        test.budget.setUser("other", of: 1)
        for session: UInt64 in 1...4 { test.reserve(16 << 20, session) }
        _ = test.evict(atSecond: 0, readers: [2, 3])
        #expect(test.evict(atSecond: 2, readers: [2, 3]).isEmpty)
        #expect(test.evict(atSecond: 30, readers: [2, 3]) == [3])
    }

    @Test("beyond the limit and the largest client, clients are closed at once")
    func overLimit() {
        test.budget.hold(60 << 20, for: MemoryHolder(.replies, session: 1))
        test.budget.hold(50 << 20, for: MemoryHolder(.replies, session: 2))
        #expect(test.evict(atSecond: 0, readers: [1]).isEmpty)
        test.budget.hold(20 << 20, for: MemoryHolder(.replies, session: 3))
        #expect(test.evict(atSecond: 3, readers: [1]) == [2])
    }

    @Test("a payload for many receivers is counted once, until the last has it")
    func shared() {
        let bytes = [UInt8](repeating: 1, count: 5000)
        let payloads = test.budget.shared
        var receivers = (0..<60).map { _ in payloads.share(bytes) }
        #expect(payloads.size == 5000 && receivers.count == 60)
        receivers.removeLast(59)
        #expect(payloads.size == 5000 && receivers.count == 1)
        receivers = []
        #expect(payloads.size == 0)
    }
}
