package import GrepvineDistCore
package import GrepvineTransport

/// The current span, and the calls of the `SpanRecorder` that need the time, a name or the log.
extension NodeContext {
    /// Makes the node record spans, which the runtime takes from `spans`.
    ///
    /// - Parameters:
    ///   - seed: The seed for IDs and sampling. IDs reveal it, so it must not be the node's seed.
    ///   - clock: The monotonic clock. Without it, spans have the times of the node's events.
    package func startTracing(seed: UInt64, clock: (@Sendable () -> Instant)? = nil) {
        spans.enable(configuration.tracing, seed: seed, clock: clock, now: now.instant)
    }

    /// Makes a span the current one, and returns the previous one. The caller enters that again
    /// when its work is done.
    @inline(__always) @discardableResult
    package func enter(_ span: OpenSpan?) -> OpenSpan? {
        span === currentSpan ? span : switchSpan(to: span)
    }

    /// Enters the span that has sent a request, if that still awaits a reply.
    @inline(__always)
    func enter(callerOf id: CallID) -> OpenSpan? {
        enter(spans.caller(of: id) ?? currentSpan)
    }

    /// Returns whether to trace the request at which the `sampler`'s countdown has reached 0.
    @inline(never)
    package func selectSample() -> Bool { sampler.select(now: now.instant) }

    /// Starts the server span of a client's request; see `SpanRecorder.beginRequest`.
    package func beginRequestSpan(
        _ name: String, remote: TraceContext?, session: UInt64, numbers: Range<UInt64>
    ) -> OpenSpan? {
        spans.beginRequest(
            name, remote: remote, session: session, numbers: numbers, now: now.instant)
    }

    package func beginReplicaSpan(_ header: FrameHeader, session: UInt64) -> OpenSpan? {
        spans.beginReplicaRequest(header, session: session, now: now.instant)
    }

    /// Starts a trace of background work with a peer. Returns nil if a limit has been reached.
    func beginTrace(_ name: String, _ source: TraceSampler.Source, with peer: NodeID) -> OpenSpan? {
        let span = spans.beginTrace(name, source, now: now.instant)
        span?.set("grepvine.peer", self.name(of: peer))
        return span
    }

    /// Starts the server span of a peer's traced request or notice.
    package func beginServerSpan(_ kind: PeerMessageKind, _ envelope: MessageEnvelope) -> OpenSpan?
    {
        let span = spans.beginServing(kind, envelope.header)
        span?.set("grepvine.peer", name(of: envelope.sender))
        return span
    }

    /// Keeps the server span of the frame that is being handled open; see `OpenSpan.keep`.
    package func keepServerSpan() -> OpenSpan? { currentSpan?.keep() }

    /// Ends the spans that are overdue, and logs failed and slow requests.
    package func tickSpans() {
        for (name, span) in spans.tick(now: now.instant) where admitWarning(name) {
            perform(.log(span.logEvent(name)))
        }
    }

    /// Counts a request without a trace context, and returns whether it is sampled.
    @inline(__always)
    package func isSampleDue() -> Bool { advanceSampleCountdown() && selectSample() }

    /// Counts a request without a trace context, and returns whether the countdown has ended.
    @inline(__always)
    package func advanceSampleCountdown() -> Bool {
        sampler.countdown &-= 1
        return sampler.countdown <= 0
    }
}

extension LogEvent {
    /// Returns the event with the field `trace_id`, if there is a span.
    func traced(by span: OpenSpan?) -> LogEvent {
        guard let span else { return self }
        var event = self
        event.fields.append(Field(name: "trace_id", value: .text(span.traceID)))
        return event
    }
}
