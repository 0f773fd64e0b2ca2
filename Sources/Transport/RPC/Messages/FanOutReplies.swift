package import GrepvineDistCore

/// Decodes the owners' replies to a client that coordinates: the Swift client or a simulated one.
package enum FanOutReplies {
    /// Calls `write` or `read` with the request ID of each reply in a frame, and returns false at a
    /// malformed part. A read reply is built on demand, given whether the value was requested; it
    /// is nil if the node does not own the key. `key` returns the key of a read, if it is known.
    package static func decode(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer,
        key: (UInt64) -> GrepvineKey? = { _ in nil },
        write: (UInt64, WriteCoordinator.Reply) -> Void,
        read: (UInt64, (Bool) -> ReplicaReadReply?) -> Void
    ) -> Bool {
        var reader = BatchFrameReader(body)
        switch FrameKind(rawValue: header.kind) {
        case .writeReply:
            guard let message = WriteReplyMessage(decoding: body.bytes) else { return false }
            write(header.requestID, message.reply)
            return true
        case .readReply:
            guard let message = ReadReplyMessage(decoding: body.bytes) else { return false }
            read(header.requestID) { _ in message.reply }
            return true
        case .writeBatchReply: while let id = reader.word() { write(id, .accepted) }
        case .versionBatchReply:
            while let (id, version) = reader.nextVersion() {
                read(id) { wantsValue in
                    guard version != .zero else { return .absent() }
                    // A bare version in place of a requested value means a tombstone.
                    return ReplicaReadReply(
                        version: version, state: wantsValue ? .tombstone : .value)
                }
            }
        case .readBatchReply:
            while let (id, record) = reader.nextRecord(key: key) {
                guard record.kind == .value else { return false }
                read(id) { _ in
                    ReplicaReadReply(version: record.version, state: .value, record: record)
                }
            }
        default: return false
        }
        return reader.isAtEnd
    }
}
