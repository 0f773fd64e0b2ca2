import GrepvineDistCore
import GrepvineTransport

/// The encoding of a scalar reply to a command from a `forwardBatch`: a tag, the version, and an
/// 8-byte integer or a string if the tag calls for one. Other responses are msgpack arrays, whose
/// first byte is never a tag.
struct CompactReply {
    private enum Tag: UInt8 {
        case ok = 1
        case null, integer, bytes
    }

    private let tag: Tag
    private let reply: CommandReply
    private let version: GrepvineVersion
    /// The size of the encoding in bytes.
    let size: Int

    private static let headerSize = 17

    /// Returns nil if the reply has no compact encoding.
    init?(_ reply: CommandReply, _ version: GrepvineVersion) {
        switch reply {
        case .ok:
            tag = .ok
            size = Self.headerSize
        case .null:
            tag = .null
            size = Self.headerSize
        case .integer:
            tag = .integer
            size = Self.headerSize + 8
        case .bytes(let bytes) where bytes.count <= ReplyCache.maxReplySize - Self.headerSize:
            tag = .bytes
            size = Self.headerSize + bytes.count
        default: return nil
        }
        self.reply = reply
        self.version = version
    }

    func write(to writer: inout ByteWriter) {
        writer.write(tag.rawValue)
        writer.write(version)
        switch reply {
        case .integer(let number): writer.write(UInt64(bitPattern: number))
        case .bytes(let bytes): writer.write(raw: bytes)
        default: break
        }
    }

    /// Decodes a response in either encoding; nil if it is malformed.
    static func response(decoding bytes: RawSpan) -> Response? {
        guard !bytes.isEmpty, let tag = Tag(rawValue: bytes.unsafeLoad(as: UInt8.self)) else {
            return bytes.withUnsafeBytes { try? Response(decoding: $0) }
        }
        guard bytes.byteCount >= headerSize else { return nil }
        let version = bytes.version(at: 1)
        switch (tag, bytes.byteCount - headerSize) {
        case (.ok, 0): return .atomic(.ok, version)
        case (.null, 0): return .atomic(.null, version)
        case (.integer, 8):
            return .atomic(.integer(Int64(bitPattern: bytes.word(at: headerSize))), version)
        case (.bytes, _):
            return .atomic(.bytes([UInt8](copying: bytes.extracting(headerSize...))), version)
        default: return nil
        }
    }
}
