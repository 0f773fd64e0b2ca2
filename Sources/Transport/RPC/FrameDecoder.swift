import CPOSIX

/// A malformed RPC frame. Nothing received after it on the same connection can be trusted.
package enum FrameError: Error, Hashable, Sendable, CustomStringConvertible {
    case tooShort(declared: Int)
    case tooLong(declared: Int, limit: Int)
    case unsupportedVersion(UInt8)
    case reservedBits
    case badChecksum

    package var description: String {
        switch self {
        case .tooShort(let declared):
            "frame is \(declared) bytes, shorter than the \(FrameHeader.size)-byte header"
        case .tooLong(let declared, let limit):
            "frame is \(declared) bytes, the limit is \(limit)"
        case .unsupportedVersion(let version):
            "unsupported frame version \(version), expected \(FrameHeader.currentVersion)"
        case .reservedBits: "frame has unknown flags or reserved bits set"
        case .badChecksum: "frame checksum mismatch"
        }
    }
}

/// The result of trying to decode one RPC frame.
package enum FrameDecodeResult {
    /// The frame is incomplete; retry when the input has this many bytes in total.
    case needMore(Int)
    /// A valid frame. `body` points into the input; the caller consumes `length` bytes after
    /// handling it.
    case frame(FrameHeader, body: UnsafeRawBufferPointer, length: Int)
    case invalid(FrameError)
}

/// Splits a byte stream into RPC frames and verifies their checksums. The decoder is stateless and
/// does not allocate. It checks a frame's declared length before the caller buffers the frame.
package struct FrameDecoder: Sendable {
    /// The maximum frame size in bytes, including the header.
    package let limit: Int

    package init(limit: Int = FrameHeader.defaultLimit) {
        precondition(
            limit >= FrameHeader.size && limit <= Int(UInt32.max),
            "frame limit \(limit) is out of range")
        self.limit = limit
    }

    /// Decodes the frame at the start of `bytes`.
    package func decode(_ bytes: UnsafeRawBufferPointer) -> FrameDecodeResult {
        guard bytes.count >= 4, let base = bytes.baseAddress else {
            return .needMore(FrameHeader.size)
        }
        let length = Int(UInt32(littleEndian: base.loadUnaligned(as: UInt32.self)))
        guard length >= FrameHeader.size else { return .invalid(.tooShort(declared: length)) }
        guard length <= limit else { return .invalid(.tooLong(declared: length, limit: limit)) }
        guard bytes.count >= FrameHeader.size else { return .needMore(length) }
        let header = FrameHeader(reading: base)
        guard header.version == FrameHeader.currentVersion else {
            return .invalid(.unsupportedVersion(header.version))
        }
        guard bytes[7] == 0, header.flags.isSubset(of: .known) else {
            return .invalid(.reservedBits)
        }
        guard bytes.count >= length else { return .needMore(length) }
        let stored = base.loadUnaligned(fromByteOffset: FrameHeader.checksumOffset, as: UInt32.self)
        guard Self.checksum(base, length: length) == UInt32(littleEndian: stored) else {
            return .invalid(.badChecksum)
        }
        let body = UnsafeRawBufferPointer(rebasing: bytes[FrameHeader.size..<length])
        return .frame(header, body: body, length: length)
    }

    /// Returns the CRC32C of a frame, computed as if its checksum field were zero.
    static func checksum(_ base: UnsafeRawPointer, length: Int) -> UInt32 {
        let offset = FrameHeader.checksumOffset
        var zero: UInt32 = 0
        var crc = grepvine_crc32c(0, base, offset)
        crc = grepvine_crc32c(crc, &zero, 4)
        return grepvine_crc32c(crc, base + offset + 4, length - offset - 4)
    }
}
