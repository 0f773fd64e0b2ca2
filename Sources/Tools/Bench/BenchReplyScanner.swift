import Glibc

/// Splits and classifies the RESP replies to one kind of benchmark command. It avoids full parsing,
/// because every byte of the expected reply except the value is known in advance.
struct BenchReplyScanner {
    /// The classification of one reply, with its length in bytes if it is complete.
    enum Reply: Hashable {
        /// The expected reply, of this many bytes.
        case expected(Int)
        /// No such key.
        case miss(Int)
        /// An error reply, or a value of another length.
        case unexpected(Int)
        /// The reply has not been fully received.
        case incomplete
        /// The bytes are not a valid reply.
        case malformed
    }

    /// The bytes that the expected reply begins with.
    private let expectedPrefix: [UInt8]
    /// The total length of the expected reply.
    private let length: Int
    /// The offset of the value in the expected reply; nil if there is no value to check.
    let valueOffset: Int?

    /// The maximum length of a single-line reply, such as an error.
    private static let maxLineLength = 64 << 10

    init(_ operation: BenchOperation, valueSize: Int) {
        switch operation {
        case .get:
            expectedPrefix = Array("$\(valueSize)\r\n".utf8)
            length = expectedPrefix.count + valueSize + 2
        case .set: (expectedPrefix, length) = (Array("+OK\r\n".utf8), 5)
        // The reply is 0 or 1.
        case .del: (expectedPrefix, length) = (Array(":".utf8), 4)
        case .incr: preconditionFailure("the replies to INCR have no fixed length")
        }
        valueOffset = operation == .get && valueSize >= BenchKey.length ? expectedPrefix.count : nil
    }

    /// Classifies the reply at the start of `bytes`.
    func reply(in bytes: UnsafeRawBufferPointer) -> Reply {
        if bytes.count >= length,
            memcmp(bytes.baseAddress!, expectedPrefix, expectedPrefix.count) == 0
        {
            let hasEnd = bytes[length - 2] == 0x0d && bytes[length - 1] == 0x0a
            return hasEnd ? .expected(length) : .malformed
        }
        return otherReply(in: bytes)
    }

    private func otherReply(in bytes: UnsafeRawBufferPointer) -> Reply {
        guard let end = bytes.firstIndex(of: 0x0a) else {
            return bytes.count > Self.maxLineLength ? .malformed : .incomplete
        }
        guard end > 0, bytes[end - 1] == 0x0d else { return .malformed }
        let line = bytes[1..<max(1, end - 1)]
        switch bytes[0] {
        case UInt8(ascii: "+"), UInt8(ascii: "-"), UInt8(ascii: ":"): return .unexpected(end + 1)
        case UInt8(ascii: "_"): return .miss(end + 1)
        case UInt8(ascii: "$"): return bulk(String(decoding: line, as: UTF8.self), end, bytes)
        default: return .malformed
        }
    }

    private func bulk(_ size: String, _ end: Int, _ bytes: UnsafeRawBufferPointer) -> Reply {
        guard let size = Int(size), size >= -1, size <= 512 << 20 else { return .malformed }
        if size == -1 { return .miss(end + 1) }
        let total = end + 1 + size + 2
        guard bytes.count >= total else { return .incomplete }
        return total == length ? .malformed : .unexpected(total)
    }
}
