package import GrepvineDistCore
import GrepvineTransport

/// The open and finished spans of one node (docs/design/node.md). Nothing that the node decides
/// depends on it, so it may read the runtime's clock.
///
/// A recorder that is not enabled keeps no finished spans. It still follows the traced frames of
/// peers, which need their replies in frames of their own.
package final class SpanRecorder {
    /// The number of open spans at which no trace starts. Traces that have started may use twice as
    /// many.
    static let maxOpenSpans = 4096
    /// The maximum number of finished spans that wait for the runtime.
    static let maxFinishedSpans = 8192
    /// The duration from which a traced request is logged as slow.
    static let slowRequest = Duration.milliseconds(500)

    let sampler = TraceSampler()
    package private(set) var isEnabled = false
    /// The time of a recent event, for deadlines.
    package var now = Instant.start
    private var clock: (@Sendable () -> Instant)?
    private var random = SeededGenerator(seed: 0)

    private(set) var open: [UInt64: OpenSpan] = [:]
    /// The spans of clients' requests, by session.
    private var requests: [UInt64: [OpenSpan]] = [:]
    /// The spans of requests to peers. Those with one ID go to different peers.
    private var calls: [CallID: [OpenSpan]] = [:]
    private var served: [ServedID: OpenSpan] = [:]
    private var finished: [SpanRecord] = []
    /// The latest failed and the latest slow request, until they are logged.
    private var failedRequest: OpenSpan?
    private var slowRequest: OpenSpan?

    private struct ServedID: Hashable {
        let call: CallID
        let peer: NodeID
    }

    package var openCount: Int { open.count }
    package var finishedCount: Int { finished.count }
    package var hasCalls: Bool { !calls.isEmpty }

    func enable(
        _ settings: NodeTracingSettings, seed: UInt64, clock: (@Sendable () -> Instant)?,
        now: Instant
    ) {
        var seeds = SeededGenerator(seed: seed)
        isEnabled = true
        random = SeededGenerator(seed: seeds.next())
        self.clock = clock
        sampler.start(settings, seed: seeds.next(), now: now)
    }

    /// Starts the first span that this node records for a request, frame or background task.
    ///
    /// - Parameter remote: The context of the parent; nil to start a trace.
    func begin(_ name: String, _ kind: GrepvineFinishedSpan.Kind, remote: TraceContext?)
        -> OpenSpan?
    {
        let context = remote ?? TraceContext(traceHigh: nextID(), traceLow: nextID(), span: 0)
        return begin(name, kind, in: context, parent: nil)
    }

    func begin(_ name: String, _ kind: GrepvineFinishedSpan.Kind, under span: OpenSpan) -> OpenSpan?
    {
        guard isEnabled, span.admitDescendant() else { return nil }
        let parent = span.successor
        return begin(name, kind, in: parent.record.context, parent: parent)
    }

    private func begin(
        _ name: String, _ kind: GrepvineFinishedSpan.Kind, in context: TraceContext,
        parent: OpenSpan?
    ) -> OpenSpan? {
        guard open.count < 2 * Self.maxOpenSpans else { return nil }
        var own = context
        own.span = nextID()
        var record = SpanRecord(
            context: own, parent: context.span, name: name, kind: kind, start: clock?() ?? now)
        record.attributes.reserveCapacity(6)
        let span = OpenSpan(record, parent: parent, self)
        open[own.span] = span
        return span
    }

    private func nextID() -> UInt64 { max(1, random.next()) }

    /// Adds a span to the lookup table of its role until it ends.
    func register(_ span: OpenSpan, as role: OpenSpan.Role) {
        span.role = role
        switch role {
        case .none: break
        case .request(let session): requests[session, default: []].append(span)
        case .call(let id, _): calls[id, default: []].append(span)
        case .served(let id, let peer): served[ServedID(call: id, peer: peer)] = span
        }
    }

    func finish(_ span: OpenSpan) {
        forget(span)
        guard isEnabled else { return }
        span.record.end = clock?() ?? now
        if span.isLogged {
            if span.record.errorType != nil {
                failedRequest = span
            } else if span.record.end - span.record.start >= Self.slowRequest {
                slowRequest = span
            }
        }
        if finished.count < Self.maxFinishedSpans { finished.append(span.record) }
    }

    private func forget(_ span: OpenSpan) {
        open[span.record.context.span] = nil
        switch span.role {
        case .none: break
        case .request(let session): Self.remove(span, session, from: &requests)
        case .call(let id, _): Self.remove(span, id, from: &calls)
        case .served(let id, let peer): served[ServedID(call: id, peer: peer)] = nil
        }
    }

    private static func remove<ID>(_ span: OpenSpan, _ id: ID, from table: inout [ID: [OpenSpan]]) {
        table[id]?.removeAll { $0 === span }
        if table[id]?.isEmpty == true { table[id] = nil }
    }

    package func takeFinished() -> [SpanRecord] { exchange(&finished, with: []) }
}

/// The spans of clients' requests, of background work and of frames from peers.
extension SpanRecorder {
    /// Starts the server span of a client's request. Returns nil if a limit has been reached.
    ///
    /// - Parameters:
    ///   - name: A name from a fixed set, never a client's text.
    ///   - remote: The client's sampled context; nil if the `sampler` has selected the request.
    ///   - session: The connection. The span ends at the latest when that is closed.
    func beginRequest(
        _ name: String, remote: TraceContext?, session: UInt64, numbers: Range<UInt64>, now: Instant
    ) -> OpenSpan? {
        guard admit(remote == nil ? .sampled : .client, now: now),
            let span = begin(name, .server, remote: remote)
        else { return nil }
        span.requestNumbers = numbers
        register(span, as: .request(session: session))
        return span
    }

    /// Starts the span of a replica request from a client that coordinates its own quorums.
    func beginReplicaRequest(_ header: FrameHeader, session: UInt64, now: Instant) -> OpenSpan? {
        guard let method = FrameKind(rawValue: header.kind).replicaMethod
        else { return nil }
        let span = beginRequest(
            method, remote: header.trace.ifValid, session: session, numbers: 0..<0, now: now)
        span?.setMethod(method)
        return span
    }

    func beginTrace(_ name: String, _ source: TraceSampler.Source, now: Instant) -> OpenSpan? {
        admit(source, now: now) ? begin(name, .internal, remote: nil) : nil
    }

    private func admit(_ source: TraceSampler.Source, now: Instant) -> Bool {
        guard isEnabled else { return false }
        self.now = now
        return sampler.admit(source, hasRoom: openCount < Self.maxOpenSpans, now: now)
    }

    /// Starts the server span of a frame from a peer, if that is a traced request or notice.
    func beginServing(_ kind: PeerMessageKind, _ header: FrameHeader) -> OpenSpan? {
        guard let remote = header.trace.ifValid else { return nil }
        switch kind.traceRole {
        case .none, .reply: return nil
        case .request(_, let method), .notice(let method):
            let span = begin(method, .server, remote: remote)
            span?.setMethod(method)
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
        guard let call = call(id, to: envelope.sender) else { return nil }
        // A search has many replies, and the `GrepCoordinator` knows the last one.
        if family != .grep { call.end() }
        return call.parent
    }
}

/// Lookups. Each is one test while its table is empty.
extension SpanRecorder {
    @inline(__always)
    package func span(of id: RequestID) -> OpenSpan? {
        requests.isEmpty ? nil : findSpan(of: id)
    }

    @inline(never)
    private func findSpan(of id: RequestID) -> OpenSpan? {
        requests[id.session]?.first { $0.requestNumbers.contains(id.number) }
    }

    package func call(_ id: CallID, to peer: NodeID) -> OpenSpan? {
        guard hasCalls else { return nil }
        return calls[id]?.first { if case .call(_, peer) = $0.role { true } else { false } }
    }

    /// Returns the span on whose behalf a request that awaits a reply was sent.
    func caller(of id: CallID) -> OpenSpan? { hasCalls ? calls[id]?.first?.parent : nil }

    func served(_ id: CallID, for peer: NodeID) -> OpenSpan? {
        served.isEmpty ? nil : served[ServedID(call: id, peer: peer)]
    }
}

/// Termination of spans whose work does not complete.
extension SpanRecorder {
    package func sessionClosed(_ session: UInt64) {
        for span in requests[session] ?? [] { span.end(.disconnected) }
    }

    package func linkDown(_ peer: NodeID) {
        end(.disconnected) { if case .call(_, peer) = $0.role { true } else { false } }
    }

    /// Ends the spans that are overdue, and returns the requests to log with their event names.
    func tick(now: Instant) -> [(name: String, span: OpenSpan)] {
        self.now = now
        end(.timedOut) { $0.deadline <= now }
        var notable: [(name: String, span: OpenSpan)] = []
        if let span = failedRequest.take() { notable.append(("request-failed", span)) }
        if let span = slowRequest.take() { notable.append(("request-slow", span)) }
        return notable
    }

    /// Ends all spans, because the node stops.
    package func endAll() { end(.cancelled) { _ in true } }

    private func end(_ error: GrepvineError.Code, where condition: (OpenSpan) -> Bool) {
        guard !open.isEmpty else { return }
        for (_, span) in open.filter({ condition($0.value) }).sorted(by: { $0.key < $1.key }) {
            span.end(error)
        }
    }
}
