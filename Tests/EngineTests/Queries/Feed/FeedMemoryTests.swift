import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("The memory of streams of changes")
struct FeedMemoryTests {
    private static let value = "needle" + String(repeating: "v", count: 270_000)

    private func cluster(limit: Int, owners: [Int] = [0, 1, 2]) -> FeedCluster {
        FeedCluster(owners: owners) { $0.limits.maxClientMemory = limit }
    }

    @Test("readers of large events take turns, and each gets all", arguments: [false, true])
    func takesTurns(isGrep: Bool) {
        let feed = cluster(limit: 1 << 20, owners: [1])
        let readers = (0..<6).map { _ in
            feed.open {
                $0.includesValues = !isGrep
                $0.grep = isGrep ? GrepQuery("needle") : nil
            }
        }
        for key in ["a", "b"] { feed.set(key, Self.value) }
        for _ in 0..<20 where readers.contains(where: { $0.events.count < 2 }) {
            feed.run(for: .milliseconds(100))
        }
        feed.run(for: .milliseconds(200))
        #expect(readers.allSatisfy { $0.events.count == 2 && $0.gaps.isEmpty })
        #expect(feed.peakMemory < 5 * Self.value.utf8.count)
        let delays = feed.nodes[0].node.context.budget.delays
        let bytes = feed.nodes[0].node.context.budget.bytes
        #expect(delays > 0 && bytes == 0)
    }

    @Test("stalled HTTP readers share one copy of a value")
    func sharesValues() {
        let feed = cluster(limit: 64 << 20)
        let readers = (0..<3).map { _ in feed.open(isPolling: false) { $0.includesValues = true } }
        for reader in readers { feed.stream(of: reader)?.isStreamed = true }
        feed.set("a", Self.value)
        feed.run()
        let held = feed.nodes[0].node.context.budget.bytes
        for reader in readers { feed.close(reader) }
        let left = feed.nodes[0].node.context.budget.bytes
        #expect(held / Self.value.utf8.count == 1 && left == 0)
    }

    @Test("a key that exceeds the credit is announced and then delivered")
    func longKeys() {
        let feed = cluster(limit: 64 << 10)
        let reader = feed.open()
        let keys = ["a", String(repeating: "k", count: 20_000), "z"]
        for key in keys { feed.set(key, "v") }
        feed.run(for: .milliseconds(200))
        #expect(reader.lines == keys.map { "set \($0)" })
    }

    @Test("a stream that is not read ends when another waits for its memory")
    func evictsIdleStream() {
        let feed = cluster(limit: 512 << 10)
        let idle = feed.open(isPolling: false) { $0.includesValues = true }
        feed.set("a", Self.value)
        feed.run()
        let reader = feed.open { $0.includesValues = true }
        feed.set("b", Self.value)
        feed.run(for: .milliseconds(1500))
        feed.poll(idle)
        #expect(reader.events.count == 1 && idle.failure?.code == .unknownStream)
    }
}
