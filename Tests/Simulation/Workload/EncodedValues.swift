import GrepvineDistCore

/// Encodes the values of `KeyValueWorkload` as cache libraries do, and decodes them for the
/// checkers without the decoders under test. All are shorter than `QuorumGrepChecker.textLength`.
enum EncodedValues {
    private static let zlibHeader: [UInt8] = [0x78, 0x01]
    private static let xzHeader: [UInt8] = [
        0xfd, 0x37, 0x7a, 0x58, 0x5a, 0, 0, 4, 0xe6, 0xd6, 0xb4, 0x46,
    ]
    private static let wordLength = 5
    /// The bytes in each stored block of a zlib stream, which are too few for a word.
    private static let blockLength = wordLength - 1
    private static let blockHeaderLength = 5

    /// Returns the value of a run's `number`th write. `text` must end with a word.
    static func encode(_ text: [UInt8], number: Int, allowsUnreadable: Bool) -> [UInt8] {
        switch number % 11 {
        case 0, 1: zlib(text)
        case 2, 3: Array(Base64URL.encoded(text).utf8)
        case 4: Array(Base64URL.encoded(zlib(text, blockLength: text.count)).utf8)
        case 5, 6: escapingLastWord(text)
        case 7 where allowsUnreadable: text + [10] + xzHeader
        default: text
        }
    }

    static func isUnreadable(_ value: [UInt8]) -> Bool {
        value.suffix(xzHeader.count).elementsEqual(xzHeader)
    }

    /// Returns the text in which a grep must find words. Other values are returned unchanged.
    static func text(of value: [UInt8]) -> [UInt8] {
        guard (24..<QuorumGrepChecker.textLength).contains(value.count) else { return value }
        if value.starts(with: zlibHeader) { return inflate(value) }
        if let inner = Base64URL.decoded(String(decoding: value, as: UTF8.self)) {
            return text(of: inner)
        }
        guard let escape = value.firstIndex(of: UInt8(ascii: "\\")) else { return value }
        let digits = String(decoding: value[escape...].dropFirst(2).prefix(4), as: UTF8.self)
        guard let letter = UInt8(digits, radix: 16) else { return value }
        var unescaped = value
        unescaped.replaceSubrange(escape..<escape + 6, with: [letter])
        return unescaped
    }

    private static func escapingLastWord(_ text: [UInt8]) -> [UInt8] {
        let start = text.count - wordLength
        let rest = String(decoding: text.suffix(wordLength - 1), as: UTF8.self)
        let string = "\"\\u00\(String(text[start], radix: 16))\(rest)\""
        return Array(text[..<start]) + Array(string.utf8)
    }

    /// Returns stored blocks (RFC 1951 §3.2.4), followed by their Adler-32 checksum.
    private static func zlib(_ text: [UInt8], blockLength: Int = Self.blockLength) -> [UInt8] {
        var stream = zlibHeader
        for start in stride(from: 0, to: text.count, by: blockLength) {
            let block = text[start...].prefix(blockLength)
            let length = UInt8(block.count)
            stream.append(block.endIndex == text.count ? 1 : 0)
            stream += [length, 0, ~length, 0xff]
            stream += block
        }
        var low = 1
        var high = 0
        for byte in text {
            low += Int(byte)
            high = (high + low) % 65521
        }
        for sum in [high, low] { stream += [UInt8(sum >> 8), UInt8(truncatingIfNeeded: sum)] }
        return stream
    }

    private static func inflate(_ stream: [UInt8]) -> [UInt8] {
        var text: [UInt8] = []
        var rest: ArraySlice<UInt8> = stream.dropFirst(zlibHeader.count)
        while rest.count > blockHeaderLength {
            let length = Int(rest[rest.startIndex + 1])
            text += rest.dropFirst(blockHeaderLength).prefix(length)
            rest = rest.dropFirst(blockHeaderLength + length)
        }
        return text
    }
}
