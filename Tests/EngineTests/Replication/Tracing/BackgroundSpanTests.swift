import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Spans of background work")
struct BackgroundSpanTests {
    private let test = TracedCluster(ratio: 1e-9) { $0.repair.gracePeriod = .milliseconds(10) }

    @Test("an idle cluster records no spans")
    func idle() {
        test.cluster.store("k", on: [0, 1, 2])
        test.cluster.run(for: .seconds(12))
        #expect(test.takeSpans().isEmpty)
    }

    @Test("a hint replay is one trace, however many hints it sends")
    func hintReplay() throws {
        let first = test.nodes[0]
        let third = test.nodes[2].node.id
        first.node.handle(.linkDown(third), at: first.now)
        _ = test.cluster.call((0..<300).map { ["SET", "k\($0)", "v"] })
        first.node.handle(.linkUp(third), at: first.now)
        _ = test.cluster.exchange()
        let spans = test.takeSpans()
        let root = try #require(spans.named("hint replay").first)
        let trace = spans.filter { $0.value.traceID == root.value.traceID }
        #expect(root["grepvine.hints"] == .integer(300) && !root.value.isError)
        #expect(trace.count < 20, "the hints of a frame share their spans")
        #expect(trace.paths.contains("hint replay@0 > replica/write@0 > replica/write@2"))
    }

    @Test("a trace counts the spans beyond its limit instead of recording them")
    func omittedSpans() throws {
        let peer = test.nodes[2].node.id
        let span = try #require(test.nodes[0].node.context.beginTrace("task", .hints, with: peer))
        for _ in 0..<300 { span.child("step")?.end() }
        span.end()
        let spans = test.takeSpans()
        let root = try #require(spans.named("task").first)
        #expect(root["grepvine.omitted_spans"] == .integer(300 - OpenSpan.maxDescendants))
        #expect(spans.count == 1 + OpenSpan.maxDescendants)
    }

    @Test("a Merkle repair has spans on both owners")
    func merkleRepair() {
        test.cluster.store("k", on: [0])
        test.cluster.run(for: .seconds(15))
        #expect(test.cluster.value(of: "k", at: 2) == "v")
        let spans = test.takeSpans()
        #expect(spans.named("merkle repair").contains { $0["grepvine.differences"] == .integer(1) })
        #expect(Set(spans.map(\.node)) == [0, 1, 2] && !spans.named("repair/fetch").isEmpty)
        #expect(spans.paths.allSatisfy { $0.hasPrefix("merkle repair@") } && test.openCount == 0)
    }

    @Test("the copies of partitions are traced within the rate limit")
    func recovery() {
        test.nodes[0].change { $0.recovery.start($0.context, $0.replica) }
        _ = test.cluster.exchange()
        let spans = test.takeSpans()
        #expect(spans.named("recovery").count == TraceSampler.backgroundRate)
        #expect(spans.paths.contains("recovery@0 > replica/pull@0 > replica/pull@1"))
        #expect(test.openCount == 0)
    }
}
