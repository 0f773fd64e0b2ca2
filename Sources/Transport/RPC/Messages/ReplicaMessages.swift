package import GrepvineDistCore

// The bodies of replica read and write frames, sent by coordinating nodes and clients. They use a
// fixed binary layout and carry records in the storage format, so a replica appends the received
// bytes without re-encoding them (docs/design/front-ends.md).

/// The body of a `write` frame: a 24-byte header, the client replies of any atomic
/// (read-modify-write) commands that produced the record, and the record. Header byte 0 is the kind
/// of write (low four bits) and its admission, bytes 1 to 7 are the length of the replies, and the
/// rest is the expected version or the Paxos ballot.
package struct WriteMessage {
    /// For a conditional write: the replica accepts the record only if its stored version is not
    /// higher than this one.
    package var expected: GrepvineVersion?
    /// The Paxos ballot, if this write is phase 2 (accept) of an atomic command. The promise made
    /// to this ballot does not block the write (rule C2).
    package var ballot: GrepvineVersion?
    package var admission = WriteAdmission.ordinary
    /// For a plain write: whether it can be acknowledged without a majority of the owners.
    package var isWeak = false

    package static let size = 24

    /// Creates a write header. If both arguments are given, `expected` is ignored.
    package init(expected: GrepvineVersion? = nil, ballot: GrepvineVersion? = nil) {
        self.expected = ballot == nil ? expected : nil
        self.ballot = ballot
    }

    /// Returns the frame body for `record`.
    ///
    /// - Parameter replies: The encoded replies of atomic commands. Ignored unless the write has a
    ///   ballot.
    package func encoded(with record: [UInt8], replies: [UInt8] = []) -> [UInt8] {
        let replies = ballot == nil ? [] : replies
        var body = ByteWriter(capacity: Self.size + replies.count + record.count)
        let kind: UInt64 = ballot != nil ? 2 : expected != nil ? 1 : isWeak ? 3 : 0
        body.write(kind | UInt64(admission.rawValue) << 4 | UInt64(replies.count) << 8)
        body.write(ballot ?? expected ?? GrepvineVersion.zero)
        body.write(raw: replies)
        body.write(raw: record)
        return body.bytes
    }

    /// Returns the saved atomic command replies in `body`, which `decode` must already have
    /// accepted.
    package static func replies(in body: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        let count = Int(truncatingIfNeeded: body.word(at: 0) >> 8)
        return UnsafeRawBufferPointer(rebasing: body[size..<size + count])
    }

    /// Decodes the header and returns it with the record's bytes, which are not validated here.
    /// Returns nil if the header is malformed.
    package static func decode(
        _ body: UnsafeRawBufferPointer
    ) -> (message: WriteMessage, record: UnsafeRawBufferPointer)? {
        guard body.count > size else { return nil }
        let version = body.version(at: 8)
        var message: WriteMessage
        let header = body.word(at: 0)
        let replies = header >> 8
        guard replies < UInt64(body.count - size), replies == 0 || header & 0xf == 2,
            let admission = WriteAdmission(rawValue: UInt8(header & 0xff) >> 4)
        else { return nil }
        switch header & 0xf {
        case 0, 3: message = WriteMessage()
        case 1: message = WriteMessage(expected: version)
        case 2: message = WriteMessage(ballot: version)
        default: return nil
        }
        message.admission = admission
        message.isWeak = header & 0xf == 3
        return (message, UnsafeRawBufferPointer(rebasing: body[(size + Int(replies))...]))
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

/// The body of a Paxos phase 1 (prepare) request: it reads a key and asks the replica for a promise
/// (rule C2). The layout is a 24-byte header, 24 more bytes for a transaction ID if there is one,
/// then the key.
///
/// The replica sends a read reply, or an empty rejection frame, after which the proposer retries
/// later or with a higher ballot.
package struct PaxosPrepareMessage: Hashable, Sendable {
    package var ballot: GrepvineVersion
    package var wantsValue = false
    /// The multi-key transaction that reserves the key through this Paxos promise, if any. Other
    /// proposers must learn that transaction's outcome before they preempt the promise.
    package var transaction: CommitRecord.ID?

    package init(
        _ ballot: GrepvineVersion, wantsValue: Bool = false, for transaction: CommitRecord.ID? = nil
    ) {
        self.ballot = ballot
        self.wantsValue = wantsValue
        self.transaction = transaction
    }

    private static let headerSize = 24

    package func encoded(key: [UInt8]) -> [UInt8] {
        var body = ByteWriter(capacity: 2 * Self.headerSize + key.count)
        body.write(UInt64((wantsValue ? 1 : 0) | (transaction == nil ? 0 : 2)))
        body.write(ballot)
        if let transaction {
            body.write(transaction.packed)
            body.write(transaction.ballot)
        }
        body.write(raw: key)
        return body.bytes
    }

    package static func decode(
        _ body: UnsafeRawBufferPointer
    ) -> (PaxosPrepareMessage, key: UnsafeRawBufferPointer)? {
        guard body.count > headerSize, body.word(at: 0) < 4 else { return nil }
        let flags = body.word(at: 0)
        let header = flags & 2 == 0 ? headerSize : 2 * headerSize
        guard body.count > header, body.count <= header + GrepvineKey.maxLength else { return nil }
        var message = PaxosPrepareMessage(body.version(at: 8), wantsValue: flags & 1 != 0)
        if flags & 2 != 0 {
            message.transaction = CommitRecord.ID(
                packed: body.word(at: 24), ballot: body.version(at: 32))
            guard message.transaction != nil else { return nil }
        }
        return (message, UnsafeRawBufferPointer(rebasing: body[header...]))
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
        reply.isProvisional = header & 1 << 17 != 0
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
