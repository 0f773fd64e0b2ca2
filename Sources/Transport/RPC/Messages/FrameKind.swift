/// The message type of an RPC frame. Kinds from 32 on are for traffic between nodes, although
/// clients also use the replica read and write kinds. The framing layer passes any raw value
/// through unchanged.
package struct FrameKind: RawRepresentable, Hashable, Sendable {
    package let rawValue: UInt8

    package init(rawValue: UInt8) { self.rawValue = rawValue }

    /// The first frame from the connecting side; the body is a `HandshakeHello`.
    package static let hello = FrameKind(rawValue: 1)
    /// The reply that accepts a handshake; the body is a `HandshakeWelcome`.
    package static let welcome = FrameKind(rawValue: 2)
    /// The reply that rejects a handshake and ends the connection; the body is a
    /// `GrepvineError`.
    package static let rejected = FrameKind(rawValue: 3)
    package static let request = FrameKind(rawValue: 10)
    package static let response = FrameKind(rawValue: 11)
    /// A coordinating client's report to one replica that another replica missed a write; the body
    /// is a `MissedWriteMessage`.
    package static let missedWrite = FrameKind(rawValue: 12)
    /// A client's empty request for a `pong`, whose body is a wire value: the list of members
    /// that the node suspects or has declared dead.
    package static let ping = FrameKind(rawValue: 13)
    package static let pong = FrameKind(rawValue: 14)

    /// A request to store a record on one replica. `writeReply` carries the result.
    package static let write = FrameKind(rawValue: 32)
    package static let writeReply = FrameKind(rawValue: 33)
    /// A request for one replica's version of a key, and optionally its value. `readReply` carries
    /// the result.
    package static let read = FrameKind(rawValue: 34)
    package static let readReply = FrameKind(rawValue: 35)
    /// A batch of writes (see `ClientRequestBatcher`). The reply lists the request IDs that the
    /// replica accepted.
    package static let writeBatch = FrameKind(rawValue: 78)
    package static let writeBatchReply = FrameKind(rawValue: 79)
    /// A batch of keys whose versions are requested. The reply carries the versions.
    package static let versionBatch = FrameKind(rawValue: 80)
    package static let versionBatchReply = FrameKind(rawValue: 81)
    /// A batch of keys whose values are requested. The reply carries the records.
    package static let readBatch = FrameKind(rawValue: 84)
    package static let readBatchReply = FrameKind(rawValue: 85)
}
