import GrepvineDistCore
import GrepvineTransport

/// `reclaim`: the owner that led an operation is lost. Did it count? If not, it is to be refused
/// from now on. The number of the operation (8 bytes), the newest stamp when it was handed over
/// (8), the version that another owner has named or zeroes (16), and the key.
struct ReclaimMessage: DecodedMessage, Equatable {
    static let kind = PeerKind.reclaim

    var number: UInt64
    /// The leader's write lies above it.
    var stamp: HybridClock
    /// The write that the operation was part of, as another owner knows.
    var version: Version?
    var key: Key

    private static let headSize = 32

    func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: Self.headSize + key.bytes.count)
        body.write(number)
        body.write(stamp.rawValue)
        body.write(version?.clock.rawValue ?? 0)
        body.write(version?.origin ?? 0)
        body.write(raw: key.bytes)
        return body.bytes
    }

    init(number: UInt64, stamp: HybridClock, version: Version?, key: Key) {
        (self.number, self.stamp, self.version, self.key) = (number, stamp, version, key)
    }

    init?(decoding body: UnsafeRawBufferPointer) {
        guard body.count > Self.headSize, body.count <= Self.headSize + Key.longest else {
            return nil
        }
        number = body.word(at: 0)
        stamp = HybridClock(rawValue: body.word(at: 8))
        let named = body.version(at: 16)
        version = named == .zero ? nil : named
        key = Key(Array(body[Self.headSize...]))
    }

    func deliver(_ envelope: Envelope, to node: inout Node) {
        let reply = node.replica.reclaim(self, for: envelope.sender, node.context)
        _ = node.context.send(reply, envelope.request, to: envelope.sender)
    }
}

/// `reclaimReply`: what an owner knows of the operation. A code (8 bytes), and for a write that it
/// has taken the version (16) and what the operation answered, as far as the owner has that.
enum ReclaimReply: DecodedMessage, Equatable {
    static let kind = PeerKind.reclaimReply

    /// The owner never took part in the operation, and never will.
    case refused
    /// The owner stores the write that the operation was part of, or something newer in its place.
    case taken(Version, response: [UInt8])
    /// The owner no longer knows: it has restarted, or too much has arrived since.
    case unknown

    func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 24)
        switch self {
        case .refused: body.write(UInt64(0))
        case .unknown: body.write(UInt64(1))
        case .taken(let version, let response):
            body.write(UInt64(2))
            body.write(version.clock.rawValue)
            body.write(version.origin)
            body.write(raw: response)
        }
        return body.bytes
    }

    init?(decoding body: UnsafeRawBufferPointer) {
        guard body.count >= 8 else { return nil }
        switch (body.word(at: 0), body.count) {
        case (0, 8): self = .refused
        case (1, 8): self = .unknown
        case (2, 24...): self = .taken(body.version(at: 8), response: Array(body[24...]))
        default: return nil
        }
    }

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.operations.onReclaimReply(
            self, of: envelope.request, from: envelope.sender, &node.context, &node.replica)
    }
}
