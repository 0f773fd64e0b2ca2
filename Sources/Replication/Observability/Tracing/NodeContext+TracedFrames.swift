import GrepvineDistCore
import GrepvineTransport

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
