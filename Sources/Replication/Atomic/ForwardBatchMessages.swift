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
    static func read(from body: inout RawSpan, after previous: AtomicCommand)
        throws(MalformedMessage) -> Self
    {
        let (sentAt, maxBallot) = try (body.read(UInt64.self), body.read(UInt64.self))
        let (timeout, key) = try (body.read(UInt32.self), body.read(GrepvineKey.self))
        let count = Int(try body.read(UInt32.self))
        guard count <= min(body.byteCount / 4, MsgpackValidator.defaultLimit) else {
            throw MalformedMessage()
        }
        var arguments: [[UInt8]] = []
        arguments.reserveCapacity(count)
        for index in 0..<count {
            let known = index < min(2, previous.arguments.count) ? previous.arguments[index] : []
            let length = Int(try body.read(UInt32.self))
            let argument = try body.read(count: length) { bytes in
                known.span.bytes.hasSameBytes(as: bytes) ? known : [UInt8](copying: bytes)
            }
            arguments.append(argument)
        }
        return Self(
            sentAt: HybridTimestamp(rawValue: sentAt),
            maxBallot: HybridTimestamp(rawValue: maxBallot), timeout: timeout, key: key,
            command: AtomicCommand(arguments))
    }
}
