import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// A small result that a replica may return in place of a large value (docs/design/replication.md).
package enum Projection: Equatable {
    /// The type, expiry and length of a string.
    case header
    /// The reply to a command that only reads.
    case reply(AtomicCommand)

    /// The size in bytes up to which a value is cheaper to copy than to evaluate.
    static let maxPlainSize = 1024
    /// The size in bytes of the largest command that is worth sending.
    private static let maxCommandSize = 16 << 10

    /// Returns nil for a command that returns the whole value.
    init?(_ command: AtomicCommand) {
        guard ReadExtent(of: command) != .all else { return nil }
        self = .reply(command)
    }

    var stringAccess: StringAccess {
        if case .reply(let command) = self { command.stringAccess } else { .header }
    }

    var isWorthSending: Bool {
        if case .reply(let command) = self { command.size <= Self.maxCommandSize } else { true }
    }
}

/// `projectedRead`: a read for which the replica may return a `Projection`. The header is encoded
/// as a command without arguments.
package struct ProjectedReadMessage: DecodablePeerMessage, WireValue, Equatable {
    package static let kind = PeerMessageKind.projectedRead

    let key: GrepvineKey
    let projection: Projection

    package init(_ projection: Projection, of key: GrepvineKey) {
        self.projection = projection
        self.key = key
    }

    package var isValid: Bool {
        guard case .reply(let command) = projection else { return true }
        return !command.parts.contains(where: \.mayWrite)
    }

    package func write(to body: inout ByteWriter) {
        let command =
            if case .reply(let command) = projection { command } else { AtomicCommand.noOp }
        command.arguments.write(to: &body)
        key.write(to: &body)
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        let arguments = try body.read(ArgumentVector.self)
        return try Self(
            arguments.isEmpty ? .header : .reply(AtomicCommand(arguments)), of: body.read())
    }
}

extension Record {
    /// The content type of a record whose value is the length of the real one (8 bytes), and either
    /// its content type (1 byte) or an encoded response. No stored record has it.
    private static let projectedType = GrepvineContentType.metadataRecord

    /// The length and type of a string whose bytes a reader does not need.
    typealias StringHeader = (length: Int, contentType: GrepvineContentType)

    private static let headerSize = 9

    /// Nil unless this record stands for the header of a string.
    var header: StringHeader? {
        guard contentType == Self.projectedType, value.count == Self.headerSize else { return nil }
        return (projectedLength, GrepvineContentType(rawValue: value[8]))
    }

    private var projectedLength: Int {
        value.withUnsafeBytes { Int(min($0.word(at: 0), UInt64(Self.maxValueSize))) }
    }

    /// The reply and the length of the value, if this record stands for the reply to a command.
    var projected: (reply: CommandReply, length: Int)? {
        guard contentType == Self.projectedType, value.count > Self.headerSize else { return nil }
        return value.withUnsafeBytes { bytes in
            let response = try? Response(decoding: UnsafeRawBufferPointer(rebasing: bytes[8...]))
            guard case .atomic(let reply, _)? = response else { return nil }
            return (reply, projectedLength)
        }
    }

    /// Creates the record that stands for the reply to a command on a value of this length.
    fileprivate init(
        projecting reply: CommandReply, of key: GrepvineKey, _ version: GrepvineVersion, length: Int
    ) {
        var bytes = ByteWriter(capacity: 64 + reply.size)
        bytes.write(UInt64(length))
        bytes.write(raw: Response.atomic(reply, .zero).encoded())
        self.init(key: key, version: version, contentType: Self.projectedType, value: bytes.bytes)
    }

    /// Creates the record that stands for the header of a string.
    fileprivate init(headerOf stored: RecordView, _ key: GrepvineKey) {
        var bytes = ByteWriter(capacity: Self.headerSize)
        bytes.write(UInt64(stored.valueLength))
        bytes.write(stored.contentType.rawValue)
        self.init(
            key: key, version: stored.version, expiry: stored.expiry,
            contentType: Self.projectedType, value: bytes.bytes, stamp: stored.stamp)
    }

    fileprivate var isProjection: Bool { contentType == Self.projectedType }
}

extension ReplicaReadReply {
    /// Whether the record is a `Projection`, with which no replica can be repaired.
    var isProjected: Bool { state == .value && record?.isProjection == true }
}

extension RecordView {
    /// Whether this is a user's string that is worth a `Projection`.
    @inline(__always)
    var isLargeString: Bool { valueLength > Projection.maxPlainSize && contentType.isString }

    /// Runs a command on the bytes of a large string where they are. Returns nil if the command
    /// needs more than this record has, or if its reply is large itself.
    ///
    /// The record may be compressed only if the command needs no more than the header.
    func reply(to command: AtomicCommand, _ context: NodeContext) -> CommandReply? {
        let access = command.stringAccess
        guard isLargeString, access != .value else { return nil }
        let header = StoredValue(omitting: valueLength, contentType, expiry: expiry)
        let bytes = access == .part ? value : UnsafeRawBufferPointer(start: nil, count: 0)
        return command.reply(
            to: header, bytes.bytes, maxSize: ReadPath.maxFastPathValueSize,
            context.commandContext())
    }
}

extension LocalReplica {
    /// Like `load`, but leaves a large string compressed or on disk if only its header is needed.
    @inline(__always)
    func load(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, for access: StringAccess,
        _ context: NodeContext
    ) -> RecordView? {
        if access == .header, let record = store.access(key, hash), record.isLargeString {
            return record
        }
        return load(key, hash, context)
    }

    /// Handles another node's projected read. Anything but a large value that can be evaluated at
    /// once is answered as an ordinary read.
    package func receive(
        _ message: ProjectedReadMessage, _ envelope: MessageEnvelope, _ context: NodeContext
    ) {
        if let reply = reply(to: message, epoch: envelope.header.epoch, context) {
            _ = context.send(ReadReplyMessage(reply), envelope.request, to: envelope.sender)
            return
        }
        message.key.bytes.withUnsafeBytes {
            receiveRead(of: $0, prepare: nil, wantsValue: true, envelope, context)
        }
    }

    private func reply(
        to message: ProjectedReadMessage, epoch: UInt64, _ context: NodeContext
    ) -> ReplicaReadReply? {
        let key = message.key
        let partition = Partition(of: key)
        guard context.isOwner(of: partition), context.admits(epoch: epoch, for: partition),
            !promises.isLocked(store.hash(of: key))
        else { return nil }
        var reply = key.bytes.withUnsafeBytes { readReply($0, partition, context) }
        if project(message.projection, ofString: key, into: &reply, context) { return reply }
        guard reply.state == .value, case .reply(let command) = message.projection,
            let record = evaluate(command, onCopyOf: key, context)
        else { return nil }
        reply.record = record
        return reply
    }

    /// Adds the projection of a large string to this replica's reply, without a copy of the value.
    /// Returns false if the reader needs the record itself.
    func project(
        _ projection: Projection, ofString key: GrepvineKey, into reply: inout ReplicaReadReply,
        _ context: NodeContext
    ) -> Bool {
        let access = projection.stringAccess
        guard reply.state == .value, access != .value else { return false }
        let hash = store.hash(of: key)
        guard let stored = key.bytes.withUnsafeBytes({ load($0, hash, for: access, context) }),
            stored.isLargeString
        else { return false }
        if case .reply(let command) = projection {
            guard let result = stored.reply(to: command, context) else { return false }
            reply.record = Record(
                projecting: result, of: key, stored.version, length: stored.valueLength)
        } else {
            reply.record = Record(headerOf: stored, key)
        }
        return true
    }

    /// Returns the record that stands for the reply to a command on a collection or a document; nil
    /// if that saves nothing.
    private func evaluate(
        _ command: AtomicCommand, onCopyOf key: GrepvineKey, _ context: NodeContext
    ) -> Record? {
        guard let stored = store.find(key),
            stored.contentType.isChunked
                ? ReadExtent(of: command) == nil : stored.valueLength > Projection.maxPlainSize,
            !stored.contentType.isString || command.stringAccess == .value,
            let record = loadRecord(key, Partition(of: key), context)
        else { return nil }
        var value: StoredValue? = StoredValue(record)
        let chunks = ChunkCache()
        if record.contentType.isChunked { value?.chunks = chunks }
        var commandContext = context.commandContext().on(key)
        commandContext.microseconds = context.nextMicroseconds()
        let result = command.apply(to: &value, of: key, commandContext, store)
        guard chunks.isComplete, result.size <= ReadPath.maxFastPathValueSize,
            result.size < record.value.count / 2 || record.contentType.isChunked
        else { return nil }
        return Record(projecting: result, of: key, record.version, length: record.value.count)
    }
}
