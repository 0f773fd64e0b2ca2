import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("The memory of greps")
struct GrepMemoryTests {
    private let test = TestNode()
    private let other = MemoryHolder(.replies, session: 77)
    private let id = RequestID(session: 5, number: 1)
    private var heldBytes: Int { test.node.context.budget.bytes(for: .greps) }

    init() {
        let large = "needle" + String(repeating: "x", count: 600_000)
        for (key, value) in [("a", large), ("b", large), ("c", large), ("d", "small")] {
            #expect(TestRedisClient(test).call("SET", key, value) == "+OK\r\n")
        }
    }

    private func fillBudget() {
        let limit = test.node.context.budget.limit
        test.node.context.budget.hold(limit, for: other)
    }

    /// Runs the node until it is idle, and returns its batches.
    private func run(_ request: Request? = nil, readsAll: Bool = true) -> [GrepBatch] {
        if let request { test.node.handle(.request(request, id, deadline: nil), at: test.now) }
        var batches: [GrepBatch] = []
        while !test.node.effects.isEmpty {
            let effect = test.node.effects.removeFirst()
            if !test.search(effect), case .reply(.hits(let batch), _) = effect {
                batches.append(batch)
            }
        }
        guard readsAll, let last = batches.last, last.summary == nil else { return batches }
        return batches + run(.grepNext(stream: last.stream))
    }

    @Test("a large hit waits for memory, and a small result does not")
    func waiting() {
        fillBudget()
        #expect(run(.grep(GrepQuery("small"))).last?.summary?.isComplete == true)
        #expect(run(.grep(GrepQuery("needle"))).isEmpty)
        #expect(heldBytes < 100_000)
        test.node.context.budget.release(other)
        test.change { $0.grantMemory() }
        let keys: [GrepvineKey] = run().flatMap(\.hits).map(\.key)
        #expect(keys == ["a", "b", "c"])
        #expect(heldBytes == 0)
    }

    @Test("an idle grep frees its memory while others wait, and loses no hit")
    func idle() throws {
        let first = try #require(run(.grep(GrepQuery("needle")), readsAll: false).first)
        #expect(heldBytes > 600_000)
        fillBudget()
        let waiter = MemoryHolder(.feeds, session: 78)
        _ = test.node.context.reserve(1 << 20, for: waiter, then: .event(.metadataChanged))
        test.advance(.seconds(2))
        #expect(heldBytes < 100_000)
        for holder in [other, waiter] { test.node.context.budget.release(holder) }
        let batches = [first] + run(.grepNext(stream: first.stream))
        let keys: [GrepvineKey] = batches.flatMap(\.hits).map(\.key)
        #expect(keys == ["a", "b", "c"])
        #expect(batches.last?.summary?.isComplete == true)
    }
}
