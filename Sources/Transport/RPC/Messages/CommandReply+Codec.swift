package import GrepvineDistCore

/// The wire tag of a `CommandReply` case. A reply is encoded as a two-element array: the tag and
/// the payload.
private enum ReplyTag: UInt8 {
    case ok = 0
    case null = 1
    case integer = 2
    case bytes = 3
    case array = 4
    case error = 5
    case status = 6
    case map = 7
    case pairs = 8
    case set = 9
    case double = 10
    case streams = 11
    case byProtocol = 12
}

extension MsgpackWriter {
    package mutating func write(_ reply: CommandReply) {
        writeArray(count: 2)
        switch reply {
        case .packed(let packed): write(packed)
        case .ok: writeWithoutPayload(.ok)
        case .null: writeWithoutPayload(.null)
        case .integer(let number):
            write(UInt64(ReplyTag.integer.rawValue))
            write(number)
        case .bytes(let bytes):
            write(UInt64(ReplyTag.bytes.rawValue))
            write(binary: bytes)
        case .array(let replies): write(replies, .array)
        case .map(let replies): write(replies, .map)
        case .pairs(let replies): write(replies, .pairs)
        case .streams(let replies): write(replies, .streams)
        case .set(let replies): write(replies, .set)
        case .byProtocol: write(reply.elements, .byProtocol)
        case .double(let number):
            write(UInt64(ReplyTag.double.rawValue))
            write(number.bitPattern)
        case .error(let text, let code):
            write(UInt64(ReplyTag.error.rawValue))
            writeArray(count: 2)
            write(UInt64(code.rawValue))
            write(text)
        case .status(let text):
            write(UInt64(ReplyTag.status.rawValue))
            write(text)
        }
    }

    private mutating func write(_ replies: [CommandReply], _ tag: ReplyTag) {
        write(UInt64(tag.rawValue))
        writeArray(count: replies.count)
        for reply in replies { write(reply) }
    }

    private mutating func write(_ packed: PackedReply) {
        let tag: ReplyTag =
            switch packed.shape {
            case .array: .array
            case .set: .set
            case .map: .map
            case .pairs: .pairs
            }
        write(UInt64(tag.rawValue))
        writeArray(count: packed.strings.count)
        for index in packed.strings.indices { write(packed[index]) }
    }

    private mutating func writeWithoutPayload(_ tag: ReplyTag) {
        write(UInt64(tag.rawValue))
        writeNil()
    }
}

extension MsgpackReader {
    private static let maxReplyDepth = 8

    mutating func readCommandReply(depth: Int = 0) throws(MsgpackError) -> CommandReply {
        try enterArray(2)
        guard depth < Self.maxReplyDepth, let tag = ReplyTag(rawValue: try read()) else {
            throw .invalid("a command reply")
        }
        switch tag {
        case .ok:
            try readNil()
            return .ok
        case .null:
            try readNil()
            return .null
        case .integer: return .integer(try readInt())
        case .bytes: return .bytes(try readBytes())
        case .error:
            try enterArray(2)
            let code: CommandReply.ErrorCode = try read()
            return .error(try readString(), code)
        case .status: return .status(try readString())
        case .double: return .double(Double(bitPattern: try readUInt()))
        case .array: return .array(try readReplies(depth))
        case .map: return .map(try readReplies(depth))
        case .pairs: return .pairs(try readReplies(depth))
        case .streams: return .streams(try readReplies(depth))
        case .set: return .set(try readReplies(depth))
        case .byProtocol:
            let forms = try readReplies(depth)
            guard forms.count == 2 else { throw .invalid("a command reply") }
            return .byProtocol(resp2: forms[0], resp3: forms[1])
        }
    }

    private mutating func readReplies(_ depth: Int) throws(MsgpackError) -> [CommandReply] {
        try readList { (reader) throws(MsgpackError) in
            try reader.readCommandReply(depth: depth + 1)
        }
    }
}

extension CommandReply.ErrorCode: MsgpackValue { package static let expected = "an error code" }
