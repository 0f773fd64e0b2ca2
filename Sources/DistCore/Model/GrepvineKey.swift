/// A key: a binary-safe string of 1 to 65,535 bytes. A string literal can be used as a key.
///
/// As in Redis Cluster, if a key contains a non-empty hash tag, such as `{user1}` in
/// `{user1}:name`, only the tag is hashed, so keys with the same tag are stored on the same nodes.
/// Keys that begin with the byte 0xFF followed by `grepvine` are reserved. A key is checked when it
/// is used in a request, not when it is created.
public struct GrepvineKey: Hashable, Sendable, Codable {
    /// The raw bytes of the key.
    public let bytes: [UInt8]

    /// The maximum length of a key: 65,535 bytes.
    package static let maxLength = 65_535

    /// Creates a key from raw bytes.
    public init(_ bytes: [UInt8]) { self.bytes = bytes }

    /// Creates a key from the UTF-8 encoding of `text`.
    public init(_ text: some StringProtocol) { bytes = Array(text.utf8) }
}

extension GrepvineKey {
    /// Returns whether both keys have the same bytes.
    public static func == (left: GrepvineKey, right: GrepvineKey) -> Bool {
        left.bytes.withRawSpan { one in right.bytes.withRawSpan { one.hasSameBytes(as: $0) } }
    }

    /// Hashes all bytes in one call, which is faster than `Array`'s element-wise hashing.
    public func hash(into hasher: inout Hasher) {
        unsafe bytes.withUnsafeBytes { unsafe hasher.combine(bytes: $0) }
    }
}

extension GrepvineKey: Comparable {
    /// Orders keys lexicographically by their bytes.
    public static func < (left: GrepvineKey, right: GrepvineKey) -> Bool {
        left.bytes.withRawSpan { one in right.bytes.withRawSpan { precedes(one, $0) } }
    }

    @inline(__always)
    private static func precedes(_ one: RawSpan, _ two: RawSpan) -> Bool {
        var offset = 0
        let limit = min(one.byteCount, two.byteCount)
        while offset + 8 <= limit, one.loadUInt64(offset) == two.loadUInt64(offset) { offset += 8 }
        while offset < limit, one[offset] == two[offset] { offset += 1 }
        return offset < limit ? one[offset] < two[offset] : one.byteCount < two.byteCount
    }
}

extension GrepvineKey: ExpressibleByStringInterpolation, CustomStringConvertible {
    /// Creates a key from the UTF-8 encoding of a string literal.
    public init(stringLiteral text: String) { self.init(text) }

    /// The key decoded as UTF-8, with U+FFFD in place of invalid sequences.
    public var description: String { String(decoding: bytes, as: UTF8.self) }
}
