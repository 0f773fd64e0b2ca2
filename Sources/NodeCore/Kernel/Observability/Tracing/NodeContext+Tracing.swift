package import GrepvineDistCore
package import GrepvineTransport

/// The current span, and the start of traces.
extension NodeContext {
    /// Makes the node record spans, which the runtime takes from `spans`.
    ///
    /// - Parameters:
    ///   - seed: The seed for IDs and sampling. IDs reveal it, so it must not be the node's seed.
    ///   - clock: The monotonic clock. Without it, spans have the times of the node's events.
    package func startTracing(seed: UInt64, clock: (@Sendable () -> Instant)? = nil) {
        var random = SeededGenerator(seed: seed)
        spans.enable(seed: random.next(), clock: clock)
        sampler.start(configuration.tracing, seed: random.next(), now: now.instant)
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

    /// Starts the server span of a client's request. Returns nil if a limit has been reached.
    ///
    /// - Parameters:
    ///   - name: A name from a fixed set, never a client's text.
    ///   - remote: The client's sampled context; nil if the `sampler` has selected the request.
    ///   - session: The connection. The span ends at the latest when that is closed.
    package func beginRequestSpan(
        _ name: String, remote: TraceContext?, session: UInt64, numbers: Range<UInt64>
    ) -> OpenSpan? {
        guard admit(remote == nil ? .sampled : .client),
            let span = spans.begin(name, .server, remote: remote)
        else { return nil }
        span.requestNumbers = numbers
        spans.register(span, as: .request(session: session))
        return span
    }

    /// Starts the span of a replica request from a client that coordinates its own quorums.
    package func beginReplicaSpan(_ header: FrameHeader, session: UInt64) -> OpenSpan? {
        guard case .request(_, let method)? = PeerMessageKind(rawValue: header.kind)?.traceRole
        else { return nil }
        let span = beginRequestSpan(
            method, remote: header.trace.ifValid, session: session, numbers: 0..<0)
        span?.setMethod(method)
        return span
    }

    /// Starts a trace of background work with a peer. Returns nil if a limit has been reached.
    func beginTrace(_ name: String, _ source: TraceSampler.Source, with peer: NodeID) -> OpenSpan? {
        guard admit(source), let span = spans.begin(name, .internal, remote: nil) else {
            return nil
        }
        span.set("grepvine.peer", self.name(of: peer))
        return span
    }

    private func admit(_ source: TraceSampler.Source) -> Bool {
        guard spans.isEnabled else { return false }
        spans.now = now.instant
        let hasRoom = spans.openCount < SpanRecorder.maxOpenSpans
        return sampler.admit(source, hasRoom: hasRoom, now: now.instant)
    }

    /// Ends the spans that are overdue, and logs failed and slow requests.
    package func tickSpans() {
        spans.now = now.instant
        spans.endOverdue()
        if let span = spans.failedRequest.take() { log("request-failed", about: span) }
        if let span = spans.slowRequest.take() { log("request-slow", about: span) }
    }

    private func log(_ name: String, about span: OpenSpan) {
        guard admitWarning(name) else { return }
        var event = LogEvent(.info, name, ["operation": .text(span.record.name)])
        event.add("code", span.record.errorType.map(LogValue.text))
        event.add("elapsed", .duration(span.record.end - span.record.start))
        perform(.log(event.traced(by: span)))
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

/// The spans of frames from peers.
extension NodeContext {
    package func beginServerSpan(_ kind: PeerMessageKind, _ envelope: MessageEnvelope) -> OpenSpan?
    {
        guard let remote = envelope.header.trace.ifValid else { return nil }
        switch kind.traceRole {
        case .none, .reply: return nil
        case .request(_, let method), .notice(let method):
            let span = spans.begin(method, .server, remote: remote)
            span?.setMethod(method)
            span?.set("grepvine.peer", name(of: envelope.sender))
            return span
        }
    }

    /// Ends the client span that a frame answers, and returns its parent.
    package func caller(
        ofReply kind: PeerMessageKind, _ body: UnsafeRawBufferPointer, _ envelope: MessageEnvelope
    ) -> OpenSpan? {
        guard case .reply(let family) = kind.traceRole else { return nil }
        // A batch without a context answers the requests of others.
        if kind.isBatchReply, envelope.header.trace.span == 0 || body.count < 8 { return nil }
        let id = CallID(family, kind.isBatchReply ? body.word(at: 0) : envelope.request)
        guard let call = spans.call(id, to: envelope.sender) else { return nil }
        // A search has many replies, and the `GrepCoordinator` knows the last one.
        if family != .grep { call.end() }
        return call.parent
    }

    /// Keeps the server span of the frame that is being handled open, and returns it. Returns nil
    /// if the frame is not traced, or if an earlier item of it has taken the span.
    package func keepServerSpan() -> OpenSpan? {
        guard let span = currentSpan, !span.isKept else { return nil }
        span.isKept = true
        return span
    }
}
