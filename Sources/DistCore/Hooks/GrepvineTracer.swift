/// A factory of spans, such as a bridge to swift-distributed-tracing.
public protocol GrepvineTracer: Sendable {
    /// Starts a span of kind `client`, or returns nil to leave the operation untraced.
    ///
    /// The client calls this method in the task that called the operation, so the parent span can
    /// be read from a task-local value.
    func startSpan(_ name: String) -> (any GrepvineSpan)?
}

/// The span of one client operation.
public protocol GrepvineSpan: Sendable {
    /// The span's W3C `traceparent` header, or nil if it has none. If the header is valid and its
    /// sampled flag is set, the operation's requests carry its trace ID and span ID to the nodes.
    var traceParent: String? { get }

    /// Ends the span. The client calls this method exactly once.
    ///
    /// - Parameter attributes: The span's attributes, by their OpenTelemetry names. An operation
    ///   that failed has `error.type`. They never contain keys or values.
    func end(attributes: [String: GrepvineSpanAttribute])
}

/// The value of a span's attribute.
@nonexhaustive public enum GrepvineSpanAttribute: Hashable, Sendable {
    /// A string.
    case string(String)
    /// An integer.
    case integer(Int)
}
