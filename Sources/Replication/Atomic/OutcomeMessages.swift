package import GrepvineDistCore
import GrepvineTransport

/// `outcomeQuery`: asks a replica whether it accepted a forwarded command whose proposer has
/// failed. The sender has fenced the command before.
///
/// The body holds the command's request ID (8 bytes), `forwardedAt` (8), `version` or zeroes (16),
/// and the key.
package struct ForwardedCommandOutcomeQuery: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.outcomeQuery

    var requestID: UInt64
    /// The sender's latest timestamp when it forwarded the command. The proposer's ballot is
    /// higher.
    var forwardedAt: HybridTimestamp
    /// The version of the record that the command produced, if another replica has reported it.
    var version: GrepvineVersion?
    var key: GrepvineKey

    private static let headerSize = 32

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: Self.headerSize + key.bytes.count)
        body.write(requestID)
        body.write(forwardedAt.rawValue)
        body.write(version?.clock.rawValue ?? 0)
        body.write(version?.origin ?? 0)
        body.write(raw: key.bytes)
        return body.bytes
    }

    init(
        requestID: UInt64, forwardedAt: HybridTimestamp, version: GrepvineVersion?, key: GrepvineKey
    ) {
        (self.requestID, self.forwardedAt, self.version, self.key) = (
            requestID, forwardedAt, version, key
        )
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard body.count > Self.headerSize, body.count <= Self.headerSize + GrepvineKey.maxLength
        else {
            return nil
        }
        requestID = body.word(at: 0)
        forwardedAt = HybridTimestamp(rawValue: body.word(at: 8))
        let reported = body.version(at: 16)
        version = reported == .zero ? nil : reported
        key = GrepvineKey(Array(body[Self.headerSize...]))
    }
}

/// `outcomeReply`: a replica's reply to an `ForwardedCommandOutcomeQuery`.
///
/// The body holds a code (8 bytes). For `accepted`, the version (16) follows, and then the
/// command's response if the replica has it.
package enum OutcomeReply: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.outcomeReply

    /// The replica has not accepted a record that the command produced.
    case rejected
    /// The replica accepted the record that the command produced. A newer write may have replaced
    /// it since.
    case accepted(GrepvineVersion, response: [UInt8])
    /// The replica does not know the outcome, because it has restarted or has dropped entries from
    /// its reply cache.
    case unknown

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 24)
        switch self {
        case .rejected: body.write(UInt64(0))
        case .unknown: body.write(UInt64(1))
        case .accepted(let version, let response):
            body.write(UInt64(2))
            body.write(version)
            body.write(raw: response)
        }
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard body.count >= 8 else { return nil }
        switch (body.word(at: 0), body.count) {
        case (0, 8): self = .rejected
        case (1, 8): self = .unknown
        case (2, 24...): self = .accepted(body.version(at: 8), response: Array(body[24...]))
        default: return nil
        }
    }
}
