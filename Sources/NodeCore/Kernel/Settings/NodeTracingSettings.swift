/// Settings that select the requests that a node traces. They apply only to a node that has a
/// destination for its spans.
public struct NodeTracingSettings: Sendable {
    /// The share of requests without a trace context that start a trace, from 0 to 1. A request
    /// with a context is traced if the context is sampled. Background work is traced unless the
    /// share is 0. Default: 0.01.
    public var sampleRatio = 0.01
    /// Maximum number of requests that the node traces per second, at least 1. It applies
    /// separately to requests with and without a context. Further requests are served without a
    /// trace. Default: 200.
    public var maxTracesPerSecond = 200

    /// Creates the default settings.
    public init() {}
}
