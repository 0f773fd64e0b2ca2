import GrepvineDistCore
import GrepvineTransport

/// `operate`: an operation for the owner that leads the operations on its key.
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

/// `operateReply`: the answer for the operation's client.
struct OperateReplyMessage: DecodedMessage {
    static let kind = PeerKind.operateReply

    var response: Response

    init(_ response: Response) { self.response = response }

    /// An answer that does not fit a frame becomes a failure.
    func encoded() -> [UInt8] {
        let body = response.encoded()
        guard body.count > FrameHeader.longestFrame - FrameHeader.size else { return body }
        let text = "the answer has \(body.count) bytes, which is too much at once"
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

/// `promiseRefused`: the owner has promised the key to another operation.
struct PromiseRefusedMessage: EmptyMessage {
    static let kind = PeerKind.promiseRefused

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.reads.fail(
            .refused(.conflict), of: envelope.request, from: envelope.sender, &node.context,
            &node.replica)
    }
}

/// `promiseOver`: the operation writes nothing, and the key is free again. The bytes are those of
/// `promise`.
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
