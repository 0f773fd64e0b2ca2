import GrepvineDistCore
package import GrepvineTransport

/// This node as one owner for clients that coordinate by themselves (docs/decisions/0008).
extension Node {
    /// Does at once what a replica frame of a client asks and puts the answer into `output`. False
    /// for what is no such frame.
    package mutating func answerClient(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, output: inout IOBuffer
    ) -> Bool {
        observe(header.clock)
        ground.lastServed = ground.now.instant
        let kind: FrameKind
        let reply: [UInt8]
        switch FrameKind(rawValue: header.kind) {
        case .write:
            guard
                let answer = ground.replicaWrite(body, longestValue: ground.limits.value)
            else { return false }
            ground.tellDecisions()
            ground.metrics.requests += 1
            if answer == .accepted { ground.metrics.writes += 1 }
            (kind, reply) = (.writeReply, WriteReplyMessage(answer).encoded())
        case .read:
            guard let (bytes, answer) = ground.replicaRead(body) else { return false }
            count(answer, wantsValue: body.word(at: 0) == 1)
            (kind, reply) = (.readReply, bytes)
        default: return false
        }
        let header = FrameHeader(
            kind: kind.rawValue, requestID: header.requestID, epoch: ground.topology?.epoch ?? 0,
            clock: clock())
        output.appendFrame(header, body: reply)
        return true
    }

    /// A client that coordinated a write says that an owner missed it. False for what says nothing.
    package mutating func keepHint(ofClient body: UnsafeRawBufferPointer) -> Bool {
        defer { passOn() }
        return hints.keep(ofClient: body, &ground)
    }

    /// One read is counted once: by the owner that was asked for the value.
    private mutating func count(_ answer: ReadAnswer?, wantsValue: Bool) {
        guard wantsValue, let answer else { return }
        ground.metrics.requests += 1
        if answer.state == .value { ground.metrics.hits += 1 } else { ground.metrics.misses += 1 }
    }

    /// Learns a client's clock. False when it is too far ahead (V3).
    @discardableResult
    package mutating func observe(_ stamp: UInt64) -> Bool {
        ground.clock.observe(HybridClock(rawValue: stamp), at: ground.now.wall)
    }

    /// What clients are told of this node's clock: the highest stamp that it gave or saw, and its
    /// time when that is later.
    package func clock() -> UInt64 {
        max(ground.clock.latest, HybridClock(ground.now.wall)).rawValue
    }
}
