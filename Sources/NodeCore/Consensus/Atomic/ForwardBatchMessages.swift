import GrepvineDistCore
import GrepvineTransport

// The batch messages of forwarded commands. Each item starts with its 8-byte
// request ID.

/// `forwardBatch`: atomic commands for the proposer of their keys.
enum ForwardBatchMessage {
    /// The size in bytes above which a command or a reply gets its own frame.
    static let maxItemSize = 64 << 10

    /// One command: the sender's time and `maxBallot` (8 bytes each), its timeout (4), the key with
    /// a 2-byte length, and the `ArgumentVector`.
    struct Item {
        /// The sender's clock. The proposer's ballot is higher.
        let sentAt: HybridTimestamp
        let maxBallot: HybridTimestamp
        /// The time for which the sender waits after `sentAt`, in milliseconds.
        let timeout: UInt32
        let key: GrepvineKey
        let command: AtomicCommand

        var size: Int { 30 + key.bytes.count + 4 * command.arguments.count + command.size }

        /// Whether the item fits into a frame, and has no more values than a request may have.
        var fitsInFrame: Bool {
            8 + size <= FrameHeader.maxFrameSize - FrameHeader.size
                && command.argumentCount <= MsgpackValidator.defaultLimit
        }

        func write(to writer: inout ByteWriter) {
            writer.write(sentAt.rawValue)
            writer.write(maxBallot.rawValue)
            writer.write(timeout)
            writer.write(uint16Prefixed: key.bytes)
            command.arguments.write(to: &writer)
        }
    }
}

extension ForwardBatchMessage.Item {
    static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        let sentAt = try body.read(UInt64.self)
        let maxBallot = try body.read(UInt64.self)
        let timeout = try body.read(UInt32.self)
        let key = try body.read(GrepvineKey.self)
        let command = AtomicCommand(try ArgumentVector.read(from: &body))
        guard command.argumentCount <= MsgpackValidator.defaultLimit else {
            throw MalformedMessage()
        }
        return Self(
            sentAt: HybridTimestamp(rawValue: sentAt),
            maxBallot: HybridTimestamp(rawValue: maxBallot), timeout: timeout, key: key,
            command: command)
    }
}
