import GrepvineDistCore
package import GrepvineNodeCore
package import GrepvineServices
package import GrepvineTransport

/// The spans of clients' requests. `NodeContext` documents these methods.
extension Node {
    package var isTracing: Bool { context.spans.isEnabled }

    @inline(__always)
    package func isSampleDue() -> Bool { context.isSampleDue() }

    @inline(__always)
    package func advanceSampleCountdown() -> Bool { context.advanceSampleCountdown() }

    package func selectSample() -> Bool { context.selectSample() }

    package func beginRequestSpan(
        _ name: String, remote: TraceContext?, session: UInt64, numbers: Range<UInt64>
    ) -> OpenSpan? {
        context.beginRequestSpan(name, remote: remote, session: session, numbers: numbers)
    }

    package func beginReplicaSpan(_ header: FrameHeader, session: UInt64) -> OpenSpan? {
        context.beginReplicaSpan(header, session: session)
    }

    @inline(__always)
    package func span(of request: RequestID) -> OpenSpan? { context.spans.span(of: request) }

    /// Makes a span the current one, and returns the previous one, which the caller enters again.
    @inline(__always) @discardableResult
    package func enter(_ span: OpenSpan?) -> OpenSpan? { context.enter(span) }
}

/// What front ends report to the log.
extension Node {
    /// Logs a warning, rate-limited by its name.
    package func warn(_ name: String, _ fields: KeyValuePairs<String, LogValue>) {
        context.warn(name, fields)
    }

    package func audit(_ action: String, by caller: Caller) { context.audit(action, by: caller) }

    package func record(_ request: HTTPRequestRecord) { context.record(request) }

    package func record(invalidFrame reason: String, from address: String) {
        context.record(invalidFrame: reason, from: address)
    }
}
