import GrepvineDistCore

/// The form of keys and prefixes in arguments and results. A key is its own text, unless it is not
/// UTF-8, contains a control character or begins with the marker. It is then the marker followed by
/// its Base64 encoding, so every key can be passed back, and none can add a line to a result.
enum MCPKeyText {
    static let marker = "base64:"

    static func encoded(_ bytes: [UInt8]) -> String {
        guard let text = String(validating: bytes, as: UTF8.self), !bytes.starts(with: marker.utf8),
            !text.unicodeScalars.contains(where: isControl)
        else { return marker + bytes.base64 }
        return text
    }

    /// Returns nil if the Base64 encoding is invalid.
    static func decoded(_ text: String) -> [UInt8]? {
        guard text.utf8.starts(with: marker.utf8) else { return Array(text.utf8) }
        return Base64.decoded(Array(text.utf8.dropFirst(marker.utf8.count)))
    }

    /// Returns the beginning of a key, for an error message.
    static func excerpt(_ key: GrepvineKey) -> String {
        let text = encoded(key.bytes).utf8
        return String(decoding: text.prefix(256), as: UTF8.self) + (text.count > 256 ? "…" : "")
    }

    private static func isControl(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.value {
        case 0..<0x20, 0x7f...0x9f, 0x2028, 0x2029: true
        default: false
        }
    }
}

extension [UInt8] {
    /// Returns the nearest offset at or before `offset` that is not inside a UTF-8 sequence.
    func characterStart(at offset: Int) -> Int {
        guard offset < count else { return count }
        return (Swift.max(0, offset - 3)...offset).last { self[$0] & 0xc0 != 0x80 } ?? offset
    }
}
