import GrepvineDistCore
import GrepvineTransport

/// What peers send. What becomes of each kind of frame is said by its `PeerMessage`.
extension Node {
    /// Whatever its bytes, a frame is understood, or counted and dropped.
    mutating func onFrame(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, from peer: NodeID
    ) {
        context.metrics.frames += 1
        if let place = context.peers.position(of: peer) {
            context.peers.all[place].heard = context.now.instant
        }
        guard let kind = PeerKind(rawValue: header.kind) else {
            context.metrics.invalidFrames += 1
            return
        }
        if kind.servesClients { repair.lastServed = context.now.instant }
        // A stamp too far ahead is not taken, and counted (V3); the frame may still be good.
        _ = context.clock.observe(HybridClock(rawValue: header.clock), at: context.now.wall)
        if let epoch = context.topology?.epoch, header.epoch > epoch {
            formation.pullTopology(from: peer, &context)
        }
        let deadline =
            header.deadline == 0 ? nil : context.now.instant + .milliseconds(Int(header.deadline))
        let envelope = Envelope(header: header, sender: peer, deadline: deadline)
        if !kind.message.receive(body, envelope, at: &self) { context.metrics.invalidFrames += 1 }
    }
}
