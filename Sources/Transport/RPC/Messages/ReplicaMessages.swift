package import GrepvineDistCore

// The bodies of replica read and write frames, sent by clients that coordinate. They use a fixed
// binary layout and carry records in the storage format, so a replica appends the received
// bytes without re-encoding them (docs/design/front-ends.md).

/// The body of a client's `write` frame: 24 zero bytes and the record.
package enum WriteMessage {
    package static let size = 24

    package static func encoded(with record: [UInt8]) -> [UInt8] {
        [UInt8](repeating: 0, count: size) + record
    }

    /// Returns the record's bytes, which are not validated here; nil if the header is malformed.
    package static func record(in body: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
        guard body.count > size, body.word(at: 0) == 0 else { return nil }
        return UnsafeRawBufferPointer(rebasing: body[size...])
    }
}

/// The 24-byte body of a `writeReply` frame: a replica's result for one write. The frame's request
/// ID identifies the write attempt.
package struct WriteReplyMessage {
    package var reply: WriteCoordinator.Reply

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 24)
        let (code, first, second): (UInt64, UInt64, UInt64) =
            switch reply {
            case .accepted: (0, 0, 0)
            case .acceptedWhileRecovering: (6, 0, 0)
            case .superseded(let version): (1, version.clock.rawValue, version.origin)
            case .supersededMayHaveHeld(let version): (7, version.clock.rawValue, version.origin)
            case .belowHorizon(let clock, let isNew): (2, clock.rawValue, isNew ? 0 : 1)
            case .notOwner(let epoch): (3, epoch, 0)
            case .overloaded: (4, 0, 0)
            case .promised: (8, 0, 0)
            case .acceptedWhileLocked: (9, 0, 0)
            case .baseMismatch: (10, 0, 0)
            case .refused(.tooLarge): (5, 1, 0)
            case .refused(.clockSkew): (5, 2, 0)
            case .refused, .unreachable, .lost: (5, 0, 0)
            }
        body.write(code)
        body.write(first, second)
        return body.bytes
    }

    package init(_ reply: WriteCoordinator.Reply) { self.reply = reply }

    package init?(decoding body: RawSpan) {
        guard body.byteCount == 24 else { return nil }
        switch body.word(at: 0) {
        case 0: reply = .accepted
        case 1: reply = .superseded(body.version(at: 8))
        case 2:
            reply = .belowHorizon(
                HybridTimestamp(rawValue: body.word(at: 8)), wasNeverHeld: body.word(at: 16) == 0)
        case 3: reply = .notOwner(epoch: body.word(at: 8))
        case 4: reply = .overloaded
        case 5 where body.word(at: 8) == 1: reply = .refused(.tooLarge)
        case 5 where body.word(at: 8) == 2: reply = .refused(.clockSkew)
        case 5: reply = .refused(.badRequest)
        case 6: reply = .acceptedWhileRecovering
        case 7: reply = .supersededMayHaveHeld(body.version(at: 8))
        case 8: reply = .promised
        case 9: reply = .acceptedWhileLocked
        case 10: reply = .baseMismatch
        default: return nil
        }
    }
}

/// The body of a `read` frame: an 8-byte flag that requests the value, then the key.
package enum ReadMessage {
    package static let headerSize = 8

    package static func encoded(wantsValue: Bool, key: [UInt8]) -> [UInt8] {
        var body = ByteWriter(capacity: 8 + key.count)
        body.write(UInt64(wantsValue ? 1 : 0))
        body.write(raw: key)
        return body.bytes
    }

    package static func decode(
        _ body: UnsafeRawBufferPointer
    ) -> (wantsValue: Bool, key: UnsafeRawBufferPointer)? {
        guard body.count > 8, body.count <= 8 + GrepvineKey.maxLength, body.word(at: 0) <= 1 else {
            return nil
        }
        return (body.word(at: 0) == 1, UnsafeRawBufferPointer(rebasing: body[8...]))
    }
}

/// The body of a `missedWrite` frame: it reports that `owner` appears to lack this version of
/// `key`, so that the receiver, which holds the version, stores a hint (rule H1). It has no reply.
package struct MissedWriteMessage: Hashable, Sendable, WireStruct {
    package static let layout = WireLayout(Self.init, \.owner, \.version, \.key)

    package var owner: NodeID
    package var version: GrepvineVersion
    package var key: GrepvineKey

    package init(owner: NodeID, version: GrepvineVersion, key: GrepvineKey) {
        self.owner = owner
        self.version = version
        self.key = key
    }
}

/// The body of a `readReply` frame: a replica's state for a key, in a 24-byte header followed by
/// the record if it was requested.
///
/// `reply` is nil if the node does not own the key at the epoch in the frame header. If the key is
/// absent, the version field carries the timestamp up to which all replicas are known to have
/// agreed.
package struct ReadReplyMessage {
    package var reply: ReplicaReadReply?

    package func encoded() -> [UInt8] {
        guard let reply else { return Self.header(code: 0, .absent()).bytes }
        guard let record = reply.record else { return Self.header(code: 1, reply).bytes }
        return Self.header(code: 2, reply).bytes + record.encoded()
    }

    /// Encodes a reply with a record that is already in the storage format.
    package static func encoded(
        _ reply: ReplicaReadReply, with record: UnsafeRawBufferPointer
    ) -> [UInt8] {
        var body = header(code: 2, reply, reserving: record.count)
        body.write(raw: record)
        return body.bytes
    }

    private static func header(
        code: UInt64, _ reply: ReplicaReadReply, reserving recordSize: Int = 0
    ) -> ByteWriter {
        var body = ByteWriter(capacity: 24 + recordSize)
        let flags: UInt64 = (reply.isRecovering ? 1 : 0) | (reply.isProvisional ? 2 : 0)
        body.write(code | UInt64(reply.state.rawValue) << 8 | flags << 16)
        let clock = reply.state == .absent ? reply.stablePoint : reply.version.clock
        body.write(clock.rawValue, reply.version.origin)
        return body
    }

    package init(_ reply: ReplicaReadReply?) { self.reply = reply }

    package init?(decoding body: RawSpan) {
        guard body.byteCount >= 24 else { return nil }
        let header = body.word(at: 0)
        guard header >> 18 == 0,
            let state = ReplicaReadReply.State(rawValue: UInt8(truncatingIfNeeded: header >> 8))
        else { return nil }
        let version = body.version(at: 8)
        let isRecovering = header & 1 << 16 != 0
        var reply = ReplicaReadReply(version: version, state: state, isRecovering: isRecovering)
        if state == .absent {
            guard version.origin == 0 else { return nil }
            reply = .absent(stablePoint: version.clock, isRecovering: isRecovering)
        }
        reply.status.isProvisional = header & 1 << 17 != 0
        switch (header & 0xff, body.byteCount) {
        case (0, 24): self.reply = nil
        case (1, 24): self.reply = reply
        case (2, _):
            guard let record = Record(decoding: body.extracting(24...)),
                record.version == reply.version, state != .absent, state != .evicted,
                (record.kind == .tombstone) == (state == .tombstone)
            else { return nil }
            reply.record = record
            self.reply = reply
        default: return nil
        }
    }
}

extension IOBuffer {
    /// Appends a `write` frame that unconditionally writes `record`, which must be in the storage
    /// format.
    package mutating func appendWrite(_ header: FrameHeader, record: [UInt8]) {
        record.withUnsafeBytes { appendWrite(header, record: $0) }
    }

    package mutating func appendWrite(_ header: FrameHeader, record: UnsafeRawBufferPointer) {
        reserve(FrameHeader.size + WriteMessage.size + record.count)
        let mark = beginFrame()
        for _ in 0..<3 { append(word: 0) }
        append(record)
        endFrame(mark, header)
    }

    package mutating func appendRead(_ header: FrameHeader, wantsValue: Bool, key: [UInt8]) {
        reserve(FrameHeader.size + ReadMessage.headerSize + key.count)
        let mark = beginFrame()
        append(word: wantsValue ? 1 : 0)
        append(key)
        endFrame(mark, header)
    }

    private mutating func append(word: UInt64) {
        withUnsafeBytes(of: word.littleEndian) { append($0) }
    }
}

extension UnsafeRawBufferPointer {
    /// Returns the little-endian 64-bit integer at `offset`. The caller must have checked the
    /// bounds.
    package func word(at offset: Int) -> UInt64 {
        UInt64(littleEndian: loadUnaligned(fromByteOffset: offset, as: UInt64.self))
    }

    package func version(at offset: Int) -> GrepvineVersion {
        GrepvineVersion(
            clock: HybridTimestamp(rawValue: word(at: offset)), origin: word(at: offset + 8))
    }
}

extension RawSpan {
    /// Returns the little-endian 64-bit integer at `offset`, which must be within the bounds.
    @inline(__always)
    package func word(at offset: Int) -> UInt64 {
        UInt64(littleEndian: unsafeLoadUnaligned(fromByteOffset: offset, as: UInt64.self))
    }

    @inline(__always)
    package func version(at offset: Int) -> GrepvineVersion {
        GrepvineVersion(
            clock: HybridTimestamp(rawValue: word(at: offset)), origin: word(at: offset + 8))
    }
}
