import GrepvineDataTypes
import GrepvineDistCore
import GrepvineNodeCore
import GrepvineQueries
import GrepvineSearch
import GrepvineStorage
import GrepvineTransport

/// Encodes the node's responses as RESP replies, in the format that each command requires.
struct ReplyEncoder {
    /// The time that TTLs are relative to.
    let now: MonotonicAndWallTime
    /// The selected database, whose prefix is removed from key names in replies.
    let database: Int
    let maxReplySize: Int

    func append(_ part: ReplyQueue.Part, to output: inout IOBuffer) {
        switch part.result {
        case .bytes(let reply): output.append(reply)
        case .text(let text): output.appendVerbatim(text, part.version)
        case .page(let page): append(page, part, to: &output)
        case .response(.failure(let failure)):
            output.appendError(ErrorReply.text(for: failure))
        case .response(.entry(let entry)):
            FetchedValue.with(entry) { append($0, part.format, part.version, to: &output) }
        case .response(.written(let receipt)):
            if case .ok = part.format { return output.appendOK() }
            output.appendInteger(receipt.existed ? 1 : 0)
        case .response(.topology): output.appendOK()
        case .response(.atomic(var reply, _)):
            var nullEncoding = AtomicCommand.NullEncoding.bulkString
            switch part.format {
            case .clientKill where reply == .integer(0):
                return output.appendError("ERR No such client")
            case .clientKill, .watch: return output.appendOK()
            case .nullableArray, .exec:
                if case .null = reply { return output.appendNullArray(part.version) }
            case .keyedReply:
                if case .null = reply { return output.appendNullArray(part.version) }
                reply = DatabaseKeyPrefix.translated(reply, from: database)
            case .readCommand(let read, _): nullEncoding = read.nullEncoding
            default: break
            }
            append(reply, nullEncoding: nullEncoding, part.version, to: &output)
        case .response(.explanation(let explanation)):
            append(Self.reply(from: explanation), part.version, to: &output)
        case .response(.access(let report)):
            if case .access(let reply) = part.format {
                append(ACLSubcommands.reply(from: report, as: reply), part.version, to: &output)
            }
        case .response(.hits):
            if case .grep(let grep) = part.format {
                GrepCommands.append(grep, part.version, to: &output)
            }
        case .response, .fetched, .retained, .shared, .abandoned, nil:
            preconditionFailure("cannot encode a reply for \(part)")
        }
    }

    /// Writes the reply to one command of a MULTI block.
    func append(
        _ reply: CommandReply, to step: ExecPlan.Step, _ version: RESPVersion,
        _ output: inout IOBuffer
    ) {
        var nullEncoding = AtomicCommand.NullEncoding.bulkString
        if step.spec.definition.usesNullArray {
            nullEncoding = .array
        } else if step.arguments.count > 1 {
            nullEncoding = AtomicCommand(step.arguments.droppingKey()).nullEncoding
        }
        let namesKeys = step.spec.traits.contains(.namesKeys)
        append(
            namesKeys ? DatabaseKeyPrefix.translated(reply, from: database) : reply,
            nullEncoding: nullEncoding,
            version, to: &output)
    }

    func result(of command: AtomicCommand, on value: inout StoredValue?) -> CommandReply {
        command.apply(to: &value, commandContext)
    }

    /// Evaluates a command that only reads. It copies a string only if the command needs all of it.
    private func result(of command: AtomicCommand, on value: FetchedValue?) -> CommandReply {
        if let value, value.contentType.isString, command.stringAccess != .value {
            let header = StoredValue(
                omitting: value.bytes.count, value.contentType, expiry: value.recordExpiry)
            let bytes = value.bytes
            let reply = command.reply(
                to: header, bytes.bytes, maxSize: maxReplySize, commandContext)
            if let reply { return reply }
        }
        if let value,
            let reply = command.listing(of: value.contentType, at: now.wall, { Array(value.bytes) })
        {
            return reply
        }
        var stored = value?.stored
        return result(of: command, on: &stored)
    }

    private var commandContext: AtomicCommand.Context {
        AtomicCommand.Context(
            now: now.wall, microseconds: now.instant.nanoseconds / 1000 % 1000, maxValueSize: .max,
            maxReplySize: maxReplySize, pathType: JSONQuery.self)
    }

    func append(
        _ commandReply: CommandReply, nullEncoding: AtomicCommand.NullEncoding,
        _ version: RESPVersion,
        to output: inout IOBuffer
    ) {
        guard version == .two, nullEncoding != .bulkString else {
            return append(commandReply, version, to: &output)
        }
        if commandReply == .null { return output.appendNullArray(version) }
        guard case .array(let replies) = commandReply, nullEncoding != .array else {
            return append(commandReply, version, to: &output)
        }
        output.appendArrayHeader(replies.count)
        for (index, reply) in replies.enumerated() {
            if reply == .null, nullEncoding == .arrayElements || index == replies.count - 1 {
                output.appendNullArray(version)
            } else {
                append(reply, version, to: &output)
            }
        }
    }

    /// - Parameter isInStreams: Whether the reply is part of that of XREADGROUP, in which a null
    ///   stands for the array of a deleted entry's fields.
    func append(
        _ commandReply: CommandReply, _ version: RESPVersion, isInStreams: Bool = false,
        to output: inout IOBuffer
    ) {
        switch commandReply {
        case .ok: output.appendOK()
        case .status(let text): output.appendSimpleString(text)
        case .null where isInStreams: output.appendNullArray(version)
        case .null: output.appendNull(version)
        case .integer(let number): output.appendInteger(number)
        case .bytes(let bytes): output.appendBulk(bytes)
        case .error(let text, _): output.appendError(text)
        case .double(let number): output.appendDouble(number, version)
        case .byProtocol(let resp2, let resp3):
            return append(version == .two ? resp2 : resp3, version, to: &output)
        case .packed(let packed): return output.append(packed, version)
        case .array(let replies): output.appendArrayHeader(replies.count)
        case .map(let replies): output.appendMapHeader(replies.count / 2, version)
        case .set(let replies): output.appendSetHeader(replies.count, version)
        case .pairs(let replies):
            output.appendArrayHeader(version == .two ? replies.count : replies.count / 2)
        case .streams(let replies) where version == .two:
            output.appendArrayHeader(replies.count / 2)
        case .streams(let replies): output.appendMapHeader(replies.count / 2, version)
        }
        let isNested =
            switch commandReply {
            case .pairs: version == .three
            case .streams: version == .two
            default: false
            }
        let holdsStreams = if case .streams = commandReply { true } else { isInStreams }
        for (index, reply) in commandReply.elements.enumerated() {
            if isNested, index % 2 == 0 { output.appendArrayHeader(2) }
            append(reply, version, isInStreams: holdsStreams, to: &output)
        }
    }

    private func append(
        _ page: KeyspaceQueryResult, _ part: ReplyQueue.Part, to output: inout IOBuffer
    ) {
        switch part.format {
        case .allKeys:
            output.appendArrayHeader(page.keys.count)
            for key in page.keys { output.appendBulk(key.bytes) }
        case .randomKey where page.keys.isEmpty: output.appendNull(part.version)
        case .randomKey: output.appendBulk(page.keys[0].bytes)
        case .scanPage(let filter):
            let names = page.keys.compactMap { filter.name(of: $0.bytes) }
            output.appendArrayHeader(2)
            output.appendBulk(String(page.cursor))
            output.appendArrayHeader(names.count)
            for name in names { output.appendBulk(name) }
        default: output.appendInteger(Int64(clamping: page.count))
        }
    }

    private static func reply(from explanation: KeyPlacement) -> CommandReply {
        .fields([
            "slot": .count(Int(explanation.slot.number)),
            "partition": .count(Int(explanation.partition.number)),
            "epoch": .integer(Int64(clamping: explanation.epoch)),
            "owners": .texts(explanation.owners.map(\.name)), "route": .text(explanation.route),
        ])
    }
}

extension AtomicCommand {
    /// Selects which nulls in a command's reply RESP2 encodes as a null array instead of a null
    /// bulk string.
    enum NullEncoding { case bulkString, array, arrayElements, lastArrayElement }

    var nullEncoding: NullEncoding {
        guard let definition else { return .bulkString }
        return switch definition.elements {
        case .pop where definition.collection == .list && arguments.count > 1: .array
        case .rank where arguments.count > 2: .array
        case _ where definition.traits.contains(.nullArrayElements): .arrayElements
        case _ where definition.traits.contains(.nullArrayInSummary) && arguments.count == 2:
            .lastArrayElement
        default: .bulkString
        }
    }
}

extension CommandDefinition {
    /// Whether the command replies with a null array, not a null string, when it finds nothing.
    var usesNullArray: Bool { blocking != .never || keys.movable != .none && !isScript }
}

/// A borrowed view of the value that a read has returned, in a record or in an `Entry`.
struct FetchedValue {
    let bytes: UnsafeRawBufferPointer
    let contentType: GrepvineContentType
    /// The expiry of the record, which for a hash can be earlier than that of the key.
    let recordExpiry: GrepvineTime?

    init(_ record: RecordView) {
        bytes = record.value
        contentType = record.contentType
        recordExpiry = record.expiry
    }

    private init(_ bytes: UnsafeRawBufferPointer, of entry: StoredEntry) {
        self.bytes = bytes
        contentType = entry.contentType
        recordExpiry = entry.expiry
    }

    static func with(_ entry: StoredEntry?, _ body: (FetchedValue?) -> Void) {
        guard let entry else { return body(nil) }
        entry.value.withUnsafeBytes { body(FetchedValue($0, of: entry)) }
    }

    var stored: StoredValue {
        StoredValue(recordBytes: Array(bytes), contentType, recordExpiry: recordExpiry)
    }

    var keyExpiry: GrepvineTime? { contentType == .hash ? stored.expiry : recordExpiry }
}

/// Encodes the replies of commands that only read one value.
extension ReplyEncoder {
    /// - Parameter value: Nil if the key does not exist.
    func append(
        _ value: FetchedValue?, _ format: ReplyFormat, _ version: RESPVersion,
        to output: inout IOBuffer
    ) {
        switch format {
        case .readCommand(let command, _):
            append(
                result(of: command, on: value), nullEncoding: command.nullEncoding, version,
                to: &output)
        case .values:
            output.appendArrayHeader(1)
            Self.appendStringValue(value, version, to: &output)
        case .existingCount: output.appendInteger(value == nil ? 0 : 1)
        case .length where value?.contentType.isCollection != true:
            output.appendInteger(value?.bytes.count ?? 0)
        case .type: output.appendSimpleString(value?.contentType.redisName ?? "none")
        case .expiry(let form):
            output.appendInteger(value.map { form.number(for: $0.keyExpiry, at: now.wall) } ?? -2)
        default: Self.appendString(value, version, to: &output)
        }
    }

    /// Writes the reply to GET.
    @inline(__always)
    static func appendString(
        _ value: FetchedValue?, _ version: RESPVersion, to output: inout IOBuffer
    ) {
        guard let value else { return output.appendNull(version) }
        guard !value.contentType.isCollection else {
            return output.appendError(CommandFailure.wrongType.text)
        }
        output.appendBulk(value.bytes)
    }

    /// Writes one element of an MGET reply. A key that holds a collection yields null instead of an
    /// error.
    static func appendStringValue(
        _ value: FetchedValue?, _ version: RESPVersion, to output: inout IOBuffer
    ) {
        appendString(value?.contentType.isCollection == true ? nil : value, version, to: &output)
    }
}

extension IOBuffer {
    fileprivate mutating func append(_ packed: PackedReply, _ version: RESPVersion) {
        let count: Int = packed.strings.count
        let isNested: Bool = packed.shape == .pairs && version == .three
        switch packed.shape {
        case .array, .pairs: appendArrayHeader(isNested ? count / 2 : count)
        case .map: appendMapHeader(count / 2, version)
        case .set: appendSetHeader(count, version)
        }
        packed.text.withUnsafeBytes { text in
            for (index, range) in packed.strings.enumerated() {
                let string = UnsafeRawBufferPointer(rebasing: text[range])
                if isNested, index % 2 == 1 {
                    appendDouble(digits: string)
                } else {
                    if isNested { appendArrayHeader(2) }
                    appendBulk(string)
                }
            }
        }
    }
}
