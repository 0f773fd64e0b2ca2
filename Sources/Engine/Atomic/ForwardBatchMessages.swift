import GrepvineDistCore
import GrepvineTransport

// The batch messages of forwarded commands (design decision 0090). Each item starts with its 8-byte
// request ID.

/// `forwardBatch`: atomic commands for the proposer of their keys.
enum ForwardBatchMessage: PeerMessage {
    static let kind = PeerMessageKind.forwardBatch

    /// The size in bytes above which a command or a reply gets its own frame.
    static let maxItemSize = 64 << 10

    /// One command: the sender's time (8 bytes), its timeout (4), the key with a 2-byte length, the
    /// number of arguments (4), and each argument with a 4-byte length.
    struct Item {
        /// The sender's clock. The proposer's ballot is higher.
        let sentAt: HybridTimestamp
        /// The time for which the sender waits after `sentAt`, in milliseconds.
        let timeout: UInt32
        let key: Key
        let command: AtomicCommand

        var size: Int { 18 + key.bytes.count + 4 * command.arguments.count + command.size }

        func write(to writer: inout ByteWriter) {
            writer.write(sentAt.rawValue)
            writer.write(timeout)
            writer.write(uint16Prefixed: key.bytes)
            writer.write(UInt32(command.arguments.count))
            for argument in command.arguments {
                writer.write(UInt32(argument.count))
                writer.write(raw: argument)
            }
        }
    }

    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: MessageEnvelope, at node: inout Node
    ) -> Bool {
        guard body.count >= 8 else { return false }
        guard
            node.atomicCommands.isNew(frame: body.word(at: 0), from: envelope.sender, node.context)
        else { return true }
        var reader = BatchItemReader(body)
        var previous = AtomicCommand.noOp
        while reader.remaining > 0 {
            guard let id = reader.word(), let item = Item(from: &reader, after: previous) else {
                return false
            }
            previous = item.command
            _ = node.context.clock.observe(item.sentAt, at: node.context.now.wall)
            node.atomicCommands.handleForward(
                item, id, from: envelope.sender, epoch: envelope.header.epoch, isFromBatch: true,
                &node.context, &node.replica)
        }
        return true
    }
}

extension ForwardBatchMessage.Item {
    /// - Parameter previous: The command before this one in the frame. Equal arguments, such as the
    ///   name or the text of a script, share its storage.
    init?(from reader: inout BatchItemReader, after previous: AtomicCommand) {
        guard let sentAt = reader.word(), let timeout = reader.count(), let key = reader.key(),
            let count = reader.count(), count <= reader.remaining / 4,
            count <= ForwardBatchMessage.maxItemSize / 4
        else { return nil }
        var arguments: [[UInt8]] = []
        arguments.reserveCapacity(count)
        for index in 0..<count {
            guard let bytes = reader.string() else { return nil }
            let isShared =
                index < min(2, previous.arguments.count)
                && previous.arguments[index].count == bytes.count
                && previous.arguments[index].withUnsafeBytes { $0.elementsEqual(bytes) }
            arguments.append(isShared ? previous.arguments[index] : Array(bytes))
        }
        self.init(
            sentAt: HybridTimestamp(rawValue: sentAt), timeout: UInt32(timeout),
            key: Key(Array(key)), command: AtomicCommand(arguments))
    }
}

/// `forwardBatchReply`: the responses to forwarded commands, each with a 4-byte length. A response
/// is a `CompactReply`, or encoded as in `forwardReply`.
enum ForwardBatchReplyMessage: PeerMessage {
    static let kind = PeerMessageKind.forwardBatchReply

    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: MessageEnvelope, at node: inout Node
    ) -> Bool {
        var reader = BatchItemReader(body)
        while reader.remaining > 0 {
            guard let id = reader.word(), let bytes = reader.string(),
                let response = CompactReply.response(decoding: bytes)
            else { return false }
            // The frame's header has the proposer's clock from before the later rounds.
            _ = node.context.clock.observe(response.version.clock, at: node.context.now.wall)
            node.atomicCommands.handleForwardReply(
                response, of: id, from: envelope.sender, &node.context, &node.replica)
        }
        return true
    }
}
