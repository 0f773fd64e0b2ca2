package import GrepvineDistCore

/// `outcomeQuery`: asks a replica whether it accepted a forwarded command whose proposer has
/// failed. The sender has fenced the command before.
package struct ForwardedCommandOutcomeQuery: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.outcomeQuery
    package static let layout = WireLayout(Self.init, \.requestID, \.forwardedAt, \.version, \.key)

    var requestID: UInt64
    /// The sender's latest timestamp when it forwarded the command. The proposer's ballot is
    /// higher.
    var forwardedAt: HybridTimestamp
    /// The version of the record that the command produced, if another replica has reported it.
    var version: GrepvineVersion?
    var key: GrepvineKey
}

/// `outcomeReply`: a replica's reply to an `ForwardedCommandOutcomeQuery`.
package enum OutcomeReply: DecodablePeerMessage, WireValue, Equatable {
    package static let kind = PeerMessageKind.outcomeReply

    /// The replica has not accepted a record that the command produced.
    case rejected
    /// The replica accepted the record that the command produced. A newer write may have replaced
    /// it since.
    case accepted(GrepvineVersion, response: [UInt8])
    /// The replica does not know the outcome, because it has restarted or has dropped entries from
    /// its reply cache.
    case unknown

    package func write(to body: inout ByteWriter) {
        switch self {
        case .rejected: body.write(case: 0)
        case .accepted(let version, let response): body.write(case: 1, version, response)
        case .unknown: body.write(case: 2)
        }
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        switch try body.read(UInt8.self) {
        case 0: .rejected
        case 1: try .accepted(body.read(), response: body.read())
        case 2: .unknown
        default: throw MalformedMessage()
        }
    }
}
