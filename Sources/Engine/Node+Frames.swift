import GrepvineDistCore
import GrepvineTransport

/// What peers send. What becomes of each kind of frame is said by its `PeerMessage`.
extension Node {
    /// Whatever its bytes, a frame is understood, or counted and dropped.
    mutating func onFrame(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, from peer: NodeID
    ) {
        ground.metrics.frames += 1
        if let place = ground.peers.position(of: peer) {
            ground.peers.all[place].heard = ground.now.instant
        }
        guard let kind = PeerKind(rawValue: header.kind) else {
            ground.metrics.invalidFrames += 1
            return
        }
        if kind.servesClients { ground.lastServed = ground.now.instant }
        // A stamp too far ahead is not taken, and counted (V3); the frame may still be good.
        _ = ground.clock.observe(HybridClock(rawValue: header.clock), at: ground.now.wall)
        if let epoch = ground.topology?.epoch, header.epoch > epoch {
            formation.pullTopology(from: peer, &ground)
        }
        let deadline =
            header.deadline == 0 ? nil : ground.now.instant + .milliseconds(Int(header.deadline))
        let envelope = Envelope(header: header, sender: peer, deadline: deadline)
        if !kind.message.receive(body, envelope, at: &self) { ground.metrics.invalidFrames += 1 }
    }
}
