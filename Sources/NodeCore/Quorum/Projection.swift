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

    /// Encodes the command's arguments. The header is a command without any.
    func encoded() -> [UInt8] {
        let command = if case .reply(let command) = self { command } else { AtomicCommand.noOp }
        var bytes = ByteWriter(capacity: 64)
        command.arguments.write(to: &bytes)
        return bytes.bytes
    }

    /// Returns nil for malformed bytes, and for a command that writes.
    init?(decoding bytes: UnsafeRawBufferPointer) {
        var rest = bytes.bytes
        guard let arguments = try? rest.read(ArgumentVector.self), rest.isEmpty else { return nil }
        guard !arguments.isEmpty else {
            self = .header
            return
        }
        let command = AtomicCommand(arguments)
        guard !command.parts.contains(where: \.mayWrite) else { return nil }
        self = .reply(command)
    }
}

extension Record {
    /// The content type of a record whose value is the length of the real one (8 bytes), and either
    /// its content type (1 byte) or an encoded response. No stored record has it.
    fileprivate static let projectedType = GrepvineContentType.metadataRecord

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
    /// Whether this record stands for a `Projection`.
    @inline(__always)
    var isProjection: Bool { contentType == Record.projectedType }

    /// The length of the value, or of the one for which a `Projection` stands.
    @inline(__always)
    var fullValueLength: Int {
        guard isProjection, valueLength >= 8 else { return valueLength }
        return Int(min(value.word(at: 0), UInt64(Record.maxValueSize)))
    }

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
            to: header, bytes.bytes, maxSize: ReadPath.maxSmallValueSize,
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

    /// Returns a copy of a key's record for a read that this node coordinates, or the projection
    /// of a large string.
    func record(
        of key: GrepvineKey, _ hash: KeyHash, _ status: ReplicaReadStatus,
        as projection: Projection?,
        _ context: NodeContext
    ) -> Record? {
        if status.state == .value, let projection,
            let projected = project(projection, ofString: key, hash, context)
        {
            return projected
        }
        return key.bytes.withUnsafeBytes { load($0, hash, context)?.record }
    }

    /// Returns the record that stands for a peer's projection of a live value; nil if the peer is
    /// better served by the value.
    ///
    /// - Parameter stored: The key's record, whose value need not be loaded.
    func project(
        _ encoded: UnsafeRawBufferPointer, of stored: RecordView, _ hash: KeyHash,
        _ context: NodeContext
    ) -> Record? {
        guard stored.valueLength > Projection.maxPlainSize || stored.contentType.isChunked,
            let projection = Projection(decoding: encoded)
        else { return nil }
        let key = GrepvineKey(Array(stored.key))
        if let record = project(projection, ofString: key, hash, context) { return record }
        guard case .reply(let command) = projection else { return nil }
        return evaluate(command, onCopyOf: key, context)
    }

    /// Returns the projection of a large string, without a copy of the value; nil if the reader
    /// needs the record itself.
    private func project(
        _ projection: Projection, ofString key: GrepvineKey, _ hash: KeyHash, _ context: NodeContext
    ) -> Record? {
        let access = projection.stringAccess
        guard access != .value,
            let stored = key.bytes.withUnsafeBytes({ load($0, hash, for: access, context) }),
            stored.isLargeString
        else { return nil }
        guard case .reply(let command) = projection else { return Record(headerOf: stored, key) }
        return stored.reply(to: command, context).map {
            Record(projecting: $0, of: key, stored.version, length: stored.valueLength)
        }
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
        guard chunks.isComplete, result.size <= ReadPath.maxSmallValueSize,
            result.size < record.value.count / 2 || record.contentType.isChunked
        else { return nil }
        return Record(projecting: result, of: key, record.version, length: record.value.count)
    }
}
