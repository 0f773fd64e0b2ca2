/// The destination of the spans that a node records, such as an OTLP exporter.
public protocol GrepvineSpanSink: Sendable {
    /// Takes a batch of finished spans.
    ///
    /// The node's thread calls this method, so it must not block. It should put the batch into a
    /// bounded queue, and leave `GrepvineSpanBatch.makeSpans()` to another thread.
    func receive(_ batch: GrepvineSpanBatch)
}

/// Spans that one node has finished, in the compact form in which it recorded them.
public struct GrepvineSpanBatch: Sendable {
    /// The name of the node's cluster.
    public let cluster: String
    /// The name of the node.
    public let node: String
    /// The number of spans, at least 1.
    public let count: Int
    private let expand: @Sendable () -> [GrepvineFinishedSpan]

    /// Creates a batch, for example to test a sink.
    public init(cluster: String, node: String, spans: [GrepvineFinishedSpan]) {
        self.init(cluster: cluster, node: node, count: spans.count) { spans }
    }

    package init(
        cluster: String, node: String, count: Int,
        expand: @escaping @Sendable () -> [GrepvineFinishedSpan]
    ) {
        self.cluster = cluster
        self.node = node
        self.count = count
        self.expand = expand
    }

    /// Builds the spans with their names and attributes. Any thread may call this method.
    public func makeSpans() -> [GrepvineFinishedSpan] { expand() }
}
