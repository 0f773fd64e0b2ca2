/// The strings of Kryo, which ends a short ASCII string by setting the top bit of its last byte.
/// The format cannot be parsed without the application's classes, so such bytes are recognised by
/// the text before them.
enum KryoText {
    /// The length of a word that shows text among bytes that look random.
    private static let minWordLength = 11

    /// Returns whether binary data has the end of a string that is unlikely to be there by chance.
    static func exists(in bytes: UnsafeRawBufferPointer) -> Bool {
        guard unsafe bytes.isBinary else { return false }
        let sample = unsafe bytes.prefix(1024)
        // Text in Latin-1 has such bytes too, but no control bytes, and seldom ends in one.
        guard
            unsafe sample.contains(where: { $0 < 32 && !$0.isPrintable })
                || bytes.count > 1 && endsString(at: bytes.count - 1, in: bytes)
        else { return false }
        let looksRandom = unsafe 3 * sample.reduce(0) { $0 &+ Int($1 >> 7) } > sample.count
        let length = looksRandom ? minWordLength : 1
        var index = 0
        while index < bytes.count {
            // Eight bytes of every such word begin at one of these steps.
            if looksRandom, index + 8 <= bytes.count,
                unsafe bytes.loadUnaligned(fromByteOffset: index, as: UInt64.self)
                    & 0x8080_8080_8080_8080 != 0
            {
                index += 4
                continue
            }
            while index < bytes.count, unsafe bytes[index] < 0x80 { index += 1 }
            if index >= length, index < bytes.count, unsafe endsString(at: index, in: bytes),
                unsafe !looksRandom || bytes[index - length..<index].allSatisfy(isInWord),
                unsafe UTF8Decoding.scalar(in: bytes, at: index) == nil
            {
                return true
            }
            index += 1
        }
        return false
    }

    /// Clears the top bit of each byte in `range` that may end a string.
    static func restore(
        _ range: Range<Int>, of bytes: UnsafeRawBufferPointer, in copy: inout [UInt8]
    ) {
        for index in range.dropFirst() where unsafe endsString(at: index, in: bytes) {
            copy[index] &= 0x7f
        }
    }

    private static func endsString(at index: Int, in bytes: UnsafeRawBufferPointer) -> Bool {
        unsafe bytes[index] &- 0xa0 < 95 && bytes[index - 1] &- 0x20 < 95
    }

    private static func isInWord(_ byte: UInt8) -> Bool {
        (byte | 0x20) &- UInt8(ascii: "a") < 26 || byte &- UInt8(ascii: "-") < 14
            || "@_ $+".utf8.contains(byte)
    }
}
