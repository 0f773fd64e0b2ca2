public import GrepvineDistCore

/// A span that a node has recorded, in OpenTelemetry's data model. It never contains keys, values,
/// patterns or credentials.
public struct GrepvineFinishedSpan: Hashable, Sendable {
    /// A span's role in a trace. The raw values are those of OTLP's `SpanKind`.
    @nonexhaustive public enum Kind: Int, Sendable {
        /// Work that a node does by itself.
        case `internal` = 1
        /// The handling of a request from a client or a peer.
        case server = 2
        /// A request to a peer.
        case client = 3
    }

    /// The ID of the trace, never zero. Its W3C and OTLP encodings are big-endian.
    public var traceID: UInt128
    /// The ID of the span, never zero. Its W3C and OTLP encodings are big-endian.
    public var spanID: UInt64
    /// The ID of the parent span; nil for the root of a trace.
    public var parentSpanID: UInt64?
    /// The span's name, such as `SET` or `POST /v1/ingest`.
    public var name: String
    /// The span's role in the trace.
    public var kind: Kind
    /// The start, in nanoseconds since the Unix epoch.
    public var startTime: Int64
    /// The end, in nanoseconds since the Unix epoch. It is later than `startTime`.
    public var endTime: Int64
    /// The attributes by their OpenTelemetry names.
    public var attributes: [String: GrepvineSpanAttribute]
    /// Whether the span's status is `Error` rather than `Unset`. If so, `attributes` has
    /// `error.type`.
    public var isError: Bool

    /// Creates a span, for example to test a sink.
    public init(
        traceID: UInt128, spanID: UInt64, parentSpanID: UInt64? = nil, name: String, kind: Kind,
        startTime: Int64, endTime: Int64, attributes: [String: GrepvineSpanAttribute] = [:],
        isError: Bool = false
    ) {
        self.traceID = traceID
        self.spanID = spanID
        self.parentSpanID = parentSpanID
        self.name = name
        self.kind = kind
        self.startTime = startTime
        self.endTime = endTime
        self.attributes = attributes
        self.isError = isError
    }
}
