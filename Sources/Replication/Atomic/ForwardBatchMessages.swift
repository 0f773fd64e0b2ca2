import GrepvineDistCore
import GrepvineTransport

// The batch messages of forwarded commands. Each item starts with its 8-byte
// request ID.

/// `forwardBatch`: atomic commands for the proposer of their keys.
enum ForwardBatchMessage {
    /// The size in bytes above which a command or a reply gets its own frame.
    static let maxItemSize = 64 << 10

    /// One command: the sender's time and `maxBallot` (8 bytes each), its timeout (4), the key with
    /// a 2-byte length, the number of arguments (4), and each argument with a 4-byte length.
    struct Item {
        /// The sender's clock. The proposer's ballot is higher.
        let sentAt: HybridTimestamp
        let maxBallot: HybridTimestamp
        /// The time for which the sender waits after `sentAt`, in milliseconds.
        let timeout: UInt32
        let key: GrepvineKey
        let command: AtomicCommand

        var size: Int { 26 + key.bytes.count + 4 * command.arguments.count + command.size }

        /// Whether the item fits into a frame, and has no more values than a request may have.
        var fitsInFrame: Bool {
            8 + size <= FrameHeader.maxFrameSize - FrameHeader.size
                && command.arguments.count <= MsgpackValidator.defaultLimit
        }

        func write(to writer: inout ByteWriter) {
            writer.write(sentAt.rawValue)
            writer.write(maxBallot.rawValue)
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
        guard let sentAt = reader.word(), let maxBallot = reader.word(),
            let timeout = reader.count(), let key = reader.key(),
            let count = reader.count(), count <= reader.remaining / 4,
            count <= MsgpackValidator.defaultLimit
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
            sentAt: HybridTimestamp(rawValue: sentAt),
            maxBallot: HybridTimestamp(rawValue: maxBallot), timeout: UInt32(timeout),
            key: GrepvineKey(Array(key)), command: AtomicCommand(arguments))
    }
}
