package import GrepvineDistCore
import GrepvineTransport

/// `forward`: carries an atomic command to the proposer for its key.
package struct ForwardCommandMessage: DecodablePeerMessage {
    package static let kind = PeerMessageKind.forward

    var command: AtomicCommand
    var key: Key

    init(_ command: AtomicCommand, on key: Key) { (self.command, self.key) = (command, key) }

    /// Whether the message certainly fits into a frame, and has no more values than a request may
    /// have. A length prefix has at most 5 bytes.
    static func fitsInFrame(_ command: AtomicCommand, on key: Key) -> Bool {
        let values = command.arguments.count + 4
        let size = command.size + key.bytes.count + 5 * values
        return size <= FrameHeader.maxFrameSize - FrameHeader.size
            && values < MsgpackValidator.defaultLimit
    }

    package func encoded() -> [UInt8] { Request.atomic(key, command).encoded() }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard case .atomic(let key, let command)? = try? Request(decoding: body) else {
            return nil
        }
        self.init(command, on: key)
    }
}

/// `forwardReply`: the proposer's response to a forwarded command, to be relayed to the client.
package struct ForwardCommandReplyMessage: DecodablePeerMessage {
    package static let kind = PeerMessageKind.forwardReply

    package var response: Response

    init(_ response: Response) { self.response = response }

    /// Encodes the response, or a `tooLarge` failure if the response does not fit in a frame.
    package func encoded() -> [UInt8] {
        let limit = FrameHeader.maxFrameSize - FrameHeader.size
        var size = response.valueBytes
        if size <= limit {
            let body = response.encoded()
            guard body.count > limit else { return body }
            size = body.count
        }
        let text = "reply is \(size) bytes, which exceeds the frame size limit"
        return Response.failure(Failure(.tooLarge, cause: text, outcome: .unknown)).encoded()
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard let response = try? Response(decoding: body) else { return nil }
        self.response = response
    }
}

/// `prepareRejected`: the replica rejects a Paxos prepare, because it has promised the key to
/// another command.
package struct PrepareRejectedMessage: EmptyMessage {

    package init() {}
    package static let kind = PeerMessageKind.prepareRejected
}

/// `promiseRelease`: releases a promise on a replica, because the command will not write. The body
/// is encoded like that of `prepare`.
package struct PromiseReleaseMessage: DecodablePeerMessage {
    package static let kind = PeerMessageKind.promiseRelease

    package var ballot: Version
    package var key: Key

    init(_ ballot: Version, on key: Key) { (self.ballot, self.key) = (ballot, key) }

    package func encoded() -> [UInt8] { PaxosPrepareMessage(ballot).encoded(key: key.bytes) }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard let (promise, key) = PaxosPrepareMessage.decode(body) else { return nil }
        self.init(promise.ballot, on: Key(Array(key)))
    }
}
