import GrepvineDistCore
import GrepvineReplication
import GrepvineTransport

/// Frames from peers.
extension Node {
    /// Handles a frame from a peer. A malformed or unknown frame is counted and dropped.
    mutating func onFrame(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, from peer: NodeID
    ) {
        context.metrics.frames += 1
        if let index = context.peers.position(of: peer) {
            context.peers.all[index].lastFrameAt = context.now.instant
        }
        guard let kind = PeerMessageKind(rawValue: header.kind) else {
            context.metrics.invalidFrames += 1
            return
        }
        if kind.isClientTraffic { antiEntropy.lastServed = context.now.instant }
        // A timestamp too far in the future is counted and ignored (rule V3), but the frame is
        // still processed.
        _ = context.clock.observe(HybridTimestamp(rawValue: header.clock), at: context.now.wall)
        if let epoch = context.topology?.epoch, header.epoch > epoch {
            formation.pullTopology(from: peer, &context)
        }
        let deadline =
            header.deadline == 0 ? nil : context.now.instant + .milliseconds(Int(header.deadline))
        let envelope = MessageEnvelope(header: header, sender: peer, deadline: deadline)
        let isValid =
            header.trace.span != 0 || context.spans.hasCalls
            ? receiveTraced(kind, body, envelope)
            : IncomingMessage(kind, body, envelope).deliver(to: &self)
        if !isValid { context.metrics.invalidFrames += 1 }
    }

    /// Handles a frame within the span to which it belongs, if any: a new server span for a traced
    /// request, and the span of the caller for a reply. Returns false if the body is malformed.
    @inline(never)
    private mutating func receiveTraced(
        _ kind: PeerMessageKind, _ body: UnsafeRawBufferPointer, _ envelope: MessageEnvelope
    ) -> Bool {
        context.spans.now = context.now.instant
        let server = context.beginServerSpan(kind, envelope)
        guard let span = server ?? context.caller(ofReply: kind, body, envelope) else {
            return IncomingMessage(kind, body, envelope).deliver(to: &self)
        }
        let outer = context.enter(span)
        let isValid = IncomingMessage(kind, body, envelope).deliver(to: &self)
        dispatchEvents()
        context.enter(outer)
        if let server, !server.isKept { server.end(isValid ? nil : .badRequest) }
        return isValid
    }
}
