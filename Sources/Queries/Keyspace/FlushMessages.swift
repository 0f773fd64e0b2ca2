package import GrepvineDistCore
package import GrepvineReplication
import GrepvineTransport

/// A step of a flush. The body is one byte for the case, followed by a 64-bit argument.
package enum FlushMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.flush

    /// Phase one: suspends the member's Paxos promises and requests a reply, whose frame header
    /// carries its clock. With a database, a member refuses if it has keys in any other.
    case fence(onlyDatabase: Int?)
    /// Phase two: drops all records with timestamps up to this one.
    case drop(upTo: HybridTimestamp)
    /// Resumes the promises without dropping anything, because a member has refused.
    case cancel

    package func encoded() -> [UInt8] {
        let (tag, argument): (UInt8, UInt64) =
            switch self {
            case .fence(nil): (0, 0)
            case .fence(let database?): (1, UInt64(database))
            case .drop(let limit): (2, limit.rawValue)
            case .cancel: (3, 0)
            }
        var body = ByteWriter(capacity: 9)
        body.write(tag)
        body.write(argument)
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard body.count == 9 else { return nil }
        switch body[0] {
        case 0: self = .fence(onlyDatabase: nil)
        case 1: self = .fence(onlyDatabase: Int(clamping: body.word(at: 1)))
        case 2: self = .drop(upTo: HybridTimestamp(rawValue: body.word(at: 1)))
        case 3: self = .cancel
        default: return nil
        }
    }
}

/// The reply to a `FlushMessage`. It names the phase, so that a late or duplicated reply to phase
/// one does not count for phase two.
package enum FlushReplyMessage: UInt8, DecodablePeerMessage {
    package static let kind = PeerMessageKind.flushReply

    case dropped, fenced
    /// The sender has keys in another database.
    case refused

    package func encoded() -> [UInt8] { [rawValue] }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard let value = body.first else { return nil }
        self.init(rawValue: value)
    }
}
