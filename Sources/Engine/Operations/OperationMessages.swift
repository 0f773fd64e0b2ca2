import GrepvineDistCore
import GrepvineTransport

/// `forward`: carries an atomic command to the proposer for its key.
struct OperateMessage: DecodedMessage {
    static let kind = PeerKind.operate

    var operation: Operation
    var key: Key

    init(_ operation: Operation, on key: Key) { (self.operation, self.key) = (operation, key) }

    func encoded() -> [UInt8] { Request.operate(key, operation).encoded() }

    init?(decoding body: UnsafeRawBufferPointer) {
        guard case .operate(let key, let operation)? = try? Request(decoding: body) else {
            return nil
        }
        self.init(operation, on: key)
    }

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.operations.onOperate(
            operation, on: key, envelope.header, from: envelope.sender, &node.context, &node.replica
        )
    }
}

/// `forwardReply`: the proposer's response to a forwarded command, to be relayed to the client.
struct OperateReplyMessage: DecodedMessage {
    static let kind = PeerKind.operateReply

    var response: Response

    init(_ response: Response) { self.response = response }

    /// Encodes the response, or a `tooLarge` failure if the response does not fit in a frame.
    func encoded() -> [UInt8] {
        let body = response.encoded()
        guard body.count > FrameHeader.longestFrame - FrameHeader.size else { return body }
        let text = "reply is \(body.count) bytes, which exceeds the frame size limit"
        return Response.failure(Failure(.tooLarge, cause: text, outcome: .unknown)).encoded()
    }

    init?(decoding body: UnsafeRawBufferPointer) {
        guard let response = try? Response(decoding: body) else { return nil }
        self.response = response
    }

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.operations.onOperateReply(
            response, of: envelope.request, from: envelope.sender, &node.context, &node.replica)
    }
}

extension PromiseMessage: PeerMessage {
    static let kind = PeerKind.promise

    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: Envelope, at node: inout Node
    ) -> Bool {
        guard let (promise, key) = decode(body) else { return false }
        if node.replica.grant(promise, on: key, Slot(of: key.bytes).partition, &node.context) {
            let reply = node.replica.replicaRead(key, wantsValue: promise.wantsValue, &node.context)
            _ = node.context.send(.readReply, envelope.request, reply.body, to: envelope.sender)
        } else {
            _ = node.context.send(PromiseRefusedMessage(), envelope.request, to: envelope.sender)
        }
        return true
    }
}

/// `prepareRejected`: the replica rejects a Paxos prepare, because it has promised the key to
/// another command.
struct PromiseRefusedMessage: EmptyMessage {
    static let kind = PeerKind.promiseRefused

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.reads.fail(
            .refused(.conflict), of: envelope.request, from: envelope.sender, &node.context,
            &node.replica)
    }
}

/// `promiseRelease`: releases a promise on a replica, because the command will not write. The body
/// is encoded like that of `prepare`.
struct PromiseOverMessage: DecodedMessage {
    static let kind = PeerKind.promiseOver

    var ballot: Version
    var key: Key

    init(_ ballot: Version, on key: Key) { (self.ballot, self.key) = (ballot, key) }

    func encoded() -> [UInt8] { PromiseMessage(ballot).encoded(key: key.bytes) }

    init?(decoding body: UnsafeRawBufferPointer) {
        guard let (promise, key) = PromiseMessage.decode(body) else { return nil }
        self.init(promise.ballot, on: Key(Array(key)))
    }

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.replica.releasePromise(ballot, on: key, Partition(of: key))
    }
}
