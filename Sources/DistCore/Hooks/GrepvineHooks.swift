/// The destinations of the logs, metrics and spans of a client or an embedded node.
///
/// Each hook is optional, and nothing is computed for a hook that is nil.
public struct GrepvineHooks: Sendable {
    /// The destination of log events.
    public var logger: GrepvineLogger?
    /// The factory of counters, gauges and timers.
    public var metrics: (any GrepvineMetricsRecorder)?
    /// The factory of spans. Only a client uses it.
    public var tracer: (any GrepvineTracer)?

    package init() {}
}
