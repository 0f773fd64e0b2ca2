import GrepvineDistCore
import GrepvineTransport

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// Three test nodes that record spans.
struct TracedCluster {
    /// A finished span and the index of the node that recorded it.
    struct Span {
        let node: Int
        let value: GrepvineFinishedSpan

        subscript(name: String) -> GrepvineSpanAttribute? { value.attributes[name] }
    }

    static let context = TraceContext(traceHigh: 0xA, traceLow: 0xB, span: 0xC)
    static let traceID = "000000000000000a000000000000000b"
    static let traceParent = "traceparent: 00-\(traceID)-000000000000000c-01"

    let cluster: ThreeNodeCluster
    var nodes: [TestNode] { cluster.nodes }

    /// - Parameter traced: The indexes of the nodes that have tracing turned on.
    init(
        ratio: Double = 1, traced: [Int] = [0, 1, 2],
        _ configure: (inout NodeConfiguration) -> Void = { _ in }
    ) {
        cluster = ThreeNodeCluster {
            $0.tracing.sampleRatio = ratio
            configure(&$0)
        }
        for index in traced { nodes[index].node.context.startTracing(seed: UInt64(index + 1)) }
    }

    var openCount: Int { nodes.reduce(0) { $0 + $1.node.context.spans.openCount } }

    func takeSpans() -> [Span] {
        nodes.enumerated().flatMap { index, test in
            test.node.context.spans.takeFinished().map {
                Span(node: index, value: $0.finished(wallOffset: 0))
            }
        }
    }

    /// Sends an HTTP request to the first node, and lets the nodes work until it is answered.
    @discardableResult
    func http(_ line: String, _ headers: [String] = [traceParent], body: String = "")
        -> (response: TestHTTPResponse, log: [LogEvent])
    {
        let client = TestHTTPClient(nodes[0])
        client.feed(TestHTTPClient.request(line, headers, body: Array(body.utf8)))
        for _ in 0..<2000 where client.isStreaming {
            settle()
            cluster.advance(.milliseconds(5))
            client.proceed()
        }
        return (TestHTTPResponse(client.takeAll()), client.log)
    }

    /// Delivers frames, and runs the searches of the other two nodes.
    func settle() {
        _ = cluster.exchange()
        for test in nodes.dropFirst() {
            let effects = test.effects
            test.node.effects = []
            for effect in effects { _ = test.search(effect) }
        }
        _ = cluster.exchange()
    }
}

extension [TracedCluster.Span] {
    /// For each span, the names and nodes from its root down to it, such as `SET@0 > a@1`. Sorted.
    var paths: [String] { map(path).sorted() }

    func named(_ name: String) -> Self { filter { $0.value.name == name } }

    private func path(to span: Element) -> String {
        let parent = first {
            $0.value.spanID == span.value.parentSpanID && $0.value.traceID == span.value.traceID
        }
        return (parent.map { path(to: $0) + " > " } ?? "") + "\(span.value.name)@\(span.node)"
    }
}
