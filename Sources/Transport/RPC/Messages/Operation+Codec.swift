package import GrepvineDistCore

/// The wire tag of a `CommandReply` case. A reply is encoded as a two-element array: the tag and
/// the payload.
private enum ReplyShape: UInt8 {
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
}

extension MsgpackWriter {
    package mutating func write(_ reply: OperationReply) {
        writeArray(count: 2)
        switch reply {
        case .ok: begin(.ok)
        case .null: begin(.null)
        case .integer(let number):
            write(UInt64(ReplyShape.integer.rawValue))
            write(number)
        case .bytes(let bytes):
            write(UInt64(ReplyShape.bytes.rawValue))
            write(binary: bytes)
        case .array(let replies): write(replies, .array)
        case .map(let replies): write(replies, .map)
        case .pairs(let replies): write(replies, .pairs)
        case .streams(let replies): write(replies, .streams)
        case .set(let replies): write(replies, .set)
        case .double(let number):
            write(UInt64(ReplyShape.double.rawValue))
            write(number.bitPattern)
        case .error(let text):
            write(UInt64(ReplyShape.error.rawValue))
            write(text)
        case .status(let text):
            write(UInt64(ReplyShape.status.rawValue))
            write(text)
        }
    }

    private mutating func write(_ replies: [OperationReply], _ shape: ReplyShape) {
        write(UInt64(shape.rawValue))
        writeArray(count: replies.count)
        for reply in replies { write(reply) }
    }

    private mutating func begin(_ shape: ReplyShape) {
        write(UInt64(shape.rawValue))
        writeNil()
    }
}

extension MsgpackReader {
    /// The maximum nesting depth of a reply.
    private static let deepestReply = 8

    package mutating func readOperationReply() throws(MsgpackError) -> OperationReply {
        try readOperationReply(depth: 0)
    }

    private mutating func readOperationReply(depth: Int) throws(MsgpackError) -> OperationReply {
        try enterArray(2)
        guard depth < Self.deepestReply, let shape = ReplyShape(rawValue: try readUInt8()) else {
            throw .invalid("a command reply")
        }
        switch shape {
        case .ok:
            try readNil()
            return .ok
        case .null:
            try readNil()
            return .null
        case .integer: return .integer(try readInt())
        case .bytes: return .bytes(try readBytes())
        case .error: return .error(try readString())
        case .status: return .status(try readString())
        case .double: return .double(Double(bitPattern: try readUInt()))
        case .array: return .array(try readReplies(depth))
        case .map: return .map(try readReplies(depth))
        case .pairs: return .pairs(try readReplies(depth))
        case .streams: return .streams(try readReplies(depth))
        case .set: return .set(try readReplies(depth))
        }
    }

    private mutating func readReplies(_ depth: Int) throws(MsgpackError) -> [OperationReply] {
        try readList { (reader) throws(MsgpackError) in
            try reader.readOperationReply(depth: depth + 1)
        }
    }
}
