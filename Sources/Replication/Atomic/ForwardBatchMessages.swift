package import GrepvineDistCore
import GrepvineTransport

// The batch messages of forwarded commands (design decision 0090). Each item starts with its 8-byte
// request ID.

/// `forwardBatch`: atomic commands for the proposer of their keys.
enum ForwardBatchMessage {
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

extension AtomicCommandCoordinator {
    /// Handles a command that has a frame of its own.
    package mutating func handleForward(
        _ message: ForwardCommandMessage, _ envelope: MessageEnvelope, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let (header, sender) = (envelope.header, envelope.sender)
        guard isNew(frame: header.requestID, from: sender, context) else { return }
        let item = ForwardBatchMessage.Item(
            sentAt: HybridTimestamp(rawValue: header.clock), timeout: header.deadline,
            key: message.key, command: message.command)
        handleForward(
            item, header.requestID, from: sender, epoch: header.epoch, isFromBatch: false, &context,
            &replica)
    }

    /// Returns false if the body is malformed.
    package mutating func handleForwardBatch(
        _ body: UnsafeRawBufferPointer, _ envelope: MessageEnvelope, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) -> Bool {
        guard body.count >= 8 else { return false }
        guard isNew(frame: body.word(at: 0), from: envelope.sender, context) else { return true }
        var reader = BatchItemReader(body)
        var previous = AtomicCommand.noOp
        while reader.remaining > 0 {
            guard let id = reader.word(),
                let item = ForwardBatchMessage.Item(from: &reader, after: previous)
            else { return false }
            previous = item.command
            _ = context.clock.observe(item.sentAt, at: context.now.wall)
            handleForward(
                item, id, from: envelope.sender, epoch: envelope.header.epoch, isFromBatch: true,
                &context, &replica)
        }
        return true
    }

    /// Returns false if the body is malformed.
    package mutating func handleForwardBatchReply(
        _ body: UnsafeRawBufferPointer, from sender: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) -> Bool {
        var reader = BatchItemReader(body)
        while reader.remaining > 0 {
            guard let id = reader.word(), let bytes = reader.string(),
                let response = CompactReply.response(decoding: bytes)
            else { return false }
            // The frame's header has the proposer's clock from before the later rounds.
            _ = context.clock.observe(response.version.clock, at: context.now.wall)
            handleForwardReply(response, of: id, from: sender, &context, &replica)
        }
        return true
    }
}
