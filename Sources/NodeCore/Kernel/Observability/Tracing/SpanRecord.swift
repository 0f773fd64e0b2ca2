import GrepvineDistCore
import GrepvineTransport

/// The data of one span, with times on the monotonic clock.
package struct SpanRecord: Sendable {
    let context: TraceContext
    /// The ID of the parent span; 0 for none.
    let parent: UInt64
    let name: String
    let kind: GrepvineFinishedSpan.Kind
    let start: Instant
    var end = Instant.start
    /// The value of `error.type`; nil unless the span has failed.
    var errorType: String?
    var attributes: [(name: String, value: GrepvineSpanAttribute)] = []

    /// Returns the span as a sink sees it.
    ///
    /// - Parameter wallOffset: The wall clock minus the monotonic clock, in nanoseconds.
    package func finished(wallOffset: Int64) -> GrepvineFinishedSpan {
        var attributes = Dictionary(attributes.lazy.map { ($0.name, $0.value) }) { $1 }
        attributes["error.type"] = errorType.map { .string($0) }
        return GrepvineFinishedSpan(
            traceID: UInt128(context.traceHigh) << 64 | UInt128(context.traceLow),
            spanID: context.span, parentSpanID: parent == 0 ? nil : parent, name: name, kind: kind,
            startTime: start.nanoseconds &+ wallOffset,
            endTime: max(end.nanoseconds, start.nanoseconds + 1) &+ wallOffset,
            attributes: attributes, isError: errorType != nil)
    }
}
