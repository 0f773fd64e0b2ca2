/// Base64 encoding with the standard alphabet (RFC 4648).
package enum Base64 {
    /// Appends the encoding of `data` to `bytes`, with `=` padding.
    package static func append(_ data: [UInt8], to bytes: inout [UInt8]) {
        append(data, in: .standard, to: &bytes)
        bytes += repeatElement(UInt8(ascii: "="), count: (3 - data.count % 3) % 3)
    }

    /// Decodes Base64, with or without padding. Returns nil if it is invalid.
    package static func decoded(_ text: [UInt8]) -> [UInt8]? {
        let padding = text.reversed().prefix(2).prefix { $0 == UInt8(ascii: "=") }.count
        return decoded(text.dropLast(padding), in: .standard)
    }

    /// The 64 characters of a Base64 variant. Variants differ only in the last two.
    struct Alphabet {
        fileprivate let characters: [UInt8]
        /// The value of each character, indexed by byte; -1 for other bytes.
        fileprivate private(set) var values = [Int8](repeating: -1, count: 256)

        private init(_ last: String) {
            characters = Array(
                "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789\(last)".utf8)
            for (value, byte) in characters.enumerated() { values[Int(byte)] = Int8(value) }
        }

        static let standard = Alphabet("+/")
        static let url = Alphabet("-_")
    }

    /// Appends the encoding of `data` to `bytes`, without padding.
    static func append(_ data: [UInt8], in alphabet: Alphabet, to bytes: inout [UInt8]) {
        var bits = 0
        var count = 0
        for byte in data {
            bits = (bits << 8 | Int(byte)) & 0xffff
            count += 8
            while count >= 6 {
                count -= 6
                bytes.append(alphabet.characters[bits >> count & 63])
            }
        }
        if count > 0 { bytes.append(alphabet.characters[bits << (6 - count) & 63]) }
    }

    /// Decodes text without padding. Returns nil for invalid or non-canonical input, so no two
    /// texts decode to the same bytes.
    static func decoded(_ characters: some Sequence<UInt8>, in alphabet: Alphabet) -> [UInt8]? {
        var bytes: [UInt8] = []
        var bits = 0
        var count = 0
        for character in characters {
            let value = Int(alphabet.values[Int(character)])
            guard value >= 0 else { return nil }
            bits = (bits << 6 | value) & 0xffff
            count += 6
            if count >= 8 {
                count -= 8
                bytes.append(UInt8(truncatingIfNeeded: bits >> count))
            }
        }
        guard count < 6, bits & (1 << count - 1) == 0 else { return nil }
        return bytes
    }
}

extension [UInt8] {
    /// The bytes in Base64, with padding.
    package var base64: String {
        var text: [UInt8] = []
        Base64.append(self, to: &text)
        return String(decoding: text, as: UTF8.self)
    }
}
