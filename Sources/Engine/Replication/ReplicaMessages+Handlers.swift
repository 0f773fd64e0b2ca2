import GrepvineDistCore
import GrepvineTransport

// The Swift client speaks these messages too, so their bytes are defined in Transport.

extension WriteMessage: PeerMessage {
    static let kind = PeerKind.write

    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: Envelope, at node: inout Node
    ) -> Bool {
        guard let answer = node.ground.replicaWrite(body, longestValue: .max) else { return false }
        _ = node.ground.send(WriteReplyMessage(answer), envelope.request, to: envelope.sender)
        return true
    }
}

extension WriteReplyMessage: DecodedMessage {
    static let kind = PeerKind.writeReply

    func deliver(_ envelope: Envelope, to node: inout Node) {
        let (id, owner) = (envelope.request, envelope.sender)
        if !node.writes.onWriteReply(reply, of: id, from: owner, &node.ground) {
            node.hints.onWriteReply(reply, of: id, from: owner, &node.ground)
        }
    }
}

extension ReadMessage: PeerMessage {
    static let kind = PeerKind.read

    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: Envelope, at node: inout Node
    ) -> Bool {
        guard let (wantsValue, key) = decode(body) else { return false }
        let reply = node.ground.replicaRead(key, wantsValue: wantsValue)
        _ = node.ground.send(.readReply, envelope.request, reply.body, to: envelope.sender)
        return true
    }
}

extension ReadReplyMessage: DecodedMessage {
    static let kind = PeerKind.readReply

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.reads.onReadReply(
            answer, of: envelope.request, from: envelope.sender, epoch: envelope.header.epoch,
            &node.ground)
    }
}
