import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// `projectedRead`: a read for which the replica may return the reply to a command, its
/// *projection*, in place of a large value (docs/design/replication.md).
package struct ProjectedReadMessage: DecodablePeerMessage, WireValue, Equatable {
    package static let kind = PeerMessageKind.projectedRead

    let key: GrepvineKey
    let command: AtomicCommand

    /// The size in bytes up to which a value is cheaper to send than to evaluate.
    static let maxPlainSize = 1024
    /// The size in bytes of the largest command that is worth sending.
    static let maxCommandSize = 16 << 10

    package init(_ command: AtomicCommand, on key: GrepvineKey) {
        (self.command, self.key) = (command, key)
    }

    package var isValid: Bool { !command.mayWrite }

    package func write(to body: inout ByteWriter) {
        command.arguments.write(to: &body)
        key.write(to: &body)
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try Self(AtomicCommand(body.read(ArgumentVector.self)), on: body.read())
    }
}

extension Record {
    /// The content type of a record whose value is the length of the real one (8 bytes) and an
    /// encoded response. No stored record has it.
    private static let projectedType = GrepvineContentType.metadataRecord

    var isProjected: Bool { contentType == Self.projectedType }

    /// The response and the length of the value, if this record stands for a projection.
    var projected: (response: Response, length: Int)? {
        guard isProjected, value.count > 8 else { return nil }
        return value.withUnsafeBytes { bytes in
            let response = try? Response(decoding: UnsafeRawBufferPointer(rebasing: bytes[8...]))
            return response.map { ($0, Int(min(bytes.word(at: 0), UInt64(Self.maxValueSize)))) }
        }
    }

    /// Returns the record that stands for a reply; nil if that saves nothing.
    fileprivate func projecting(_ reply: CommandReply) -> Record? {
        guard reply.size < value.count / 2 || contentType.isChunked else { return nil }
        var bytes = ByteWriter(capacity: 64 + reply.size)
        bytes.write(UInt64(value.count))
        bytes.write(raw: Response.atomic(reply, .zero).encoded())
        return Record(
            key: key, version: version, contentType: Self.projectedType, value: bytes.bytes)
    }
}

extension LocalReplica {
    /// Handles another node's projected read. Anything but a large value that can be evaluated at
    /// once is answered as an ordinary read.
    package func receive(
        _ message: ProjectedReadMessage, _ envelope: MessageEnvelope, _ context: NodeContext
    ) {
        if let reply = evaluate(message, epoch: envelope.header.epoch, context) {
            _ = context.send(ReadReplyMessage(reply), envelope.request, to: envelope.sender)
            return
        }
        message.key.bytes.withUnsafeBytes {
            receiveRead(of: $0, prepare: nil, wantsValue: true, envelope, context)
        }
    }

    private func evaluate(
        _ message: ProjectedReadMessage, epoch: UInt64, _ context: NodeContext
    ) -> ReplicaReadReply? {
        let (key, command, partition) = (message.key, message.command, Partition(of: message.key))
        guard context.isOwner(of: partition), context.admits(epoch: epoch, for: partition),
            !promises.isLocked(store.hash(of: key)), let stored = store.find(key),
            stored.contentType.isChunked
                ? ReadExtent(of: command) == nil
                : stored.valueLength > ProjectedReadMessage.maxPlainSize,
            let record = loadRecord(key, partition, context)
        else { return nil }
        var reply = key.bytes.withUnsafeBytes { readReply($0, partition, context) }
        guard reply.state == .value else { return nil }
        var value: StoredValue? = StoredValue(record)
        let chunks = ChunkCache()
        if record.contentType.isChunked { value?.chunks = chunks }
        var commandContext = context.commandContext().on(key)
        commandContext.microseconds = context.nextMicroseconds()
        let result = command.apply(to: &value, of: key, commandContext, store)
        guard chunks.isComplete, result.size <= ReadPath.maxFastPathValueSize else { return nil }
        reply.record = record.projecting(result)
        return reply.record == nil ? nil : reply
    }
}
