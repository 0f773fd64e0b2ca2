package import GrepvineDistCore
package import GrepvineNodeCore

/// A step of a flush.
package enum FlushMessage: DecodablePeerMessage, WireValue, Equatable {
    package static let kind = PeerMessageKind.flush
    package static let isExtensible = false

    /// Phase one: suspends the member's Paxos promises and requests a reply, whose frame header
    /// carries its clock. With a database, a member refuses if it has keys in any other.
    case suspend(onlyDatabase: Int?)
    /// Phase two: drops all records with timestamps up to this one.
    case drop(upTo: HybridTimestamp)
    /// Resumes the promises without dropping anything, because a member has refused.
    case cancel

    package func write(to body: inout ByteWriter) {
        switch self {
        case .suspend(let database): body.write(case: 0, database)
        case .drop(let limit): body.write(case: 1, limit)
        case .cancel: body.write(case: 2)
        }
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        switch try body.read(UInt8.self) {
        case 0: try .suspend(onlyDatabase: body.read())
        case 1: try .drop(upTo: body.read())
        case 2: .cancel
        default: throw MalformedMessage()
        }
    }
}

/// The reply to a `FlushMessage`. It names the phase, so that a late or duplicated reply to phase
/// one does not count for phase two.
package enum FlushReplyMessage: UInt8, DecodablePeerMessage, WireValue {
    package static let kind = PeerMessageKind.flushReply

    case dropped, suspended
    /// The sender has keys in another database.
    case refused
}
