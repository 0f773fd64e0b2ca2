/// Escapes UTF-8 text for a JSON string, in bounded steps.
///
/// Besides what JSON requires, it escapes U+0085, U+2028 and U+2029, because some readers of JSON
/// Lines would end the record there.
package struct JSONStringEscaper {
    /// The maximum number of output bytes for one byte of input.
    package static let maxExpansion = 6

    private let text: UnsafeRawBufferPointer
    private var index = 0
    /// Whether all bytes so far were ASCII. Other bytes are copied without validation.
    package private(set) var isASCII = true

    package init(_ text: UnsafeRawBufferPointer) { self.text = text }

    package var remaining: Int { text.count - index }

    /// Escapes the next `count` bytes, and up to two more to complete a character. `start` must
    /// have room for `count * maxExpansion` bytes. Returns the number of bytes written.
    package mutating func escape(_ count: Int, to start: UnsafeMutablePointer<UInt8>) -> Int {
        let end = index + min(count, remaining)
        var output = start
        while index < end {
            if index + 16 <= end, escapeBlock(to: &output) { continue }
            let stop = min(end, index + 16)
            while index < stop { escapeByte(to: &output) }
        }
        return output - start
    }

    /// Escapes 16 bytes of printable ASCII, or returns false if there are others among them. JSON
    /// documents have quotes at unpredictable places, so there is no branch for each byte.
    @inline(__always)
    private mutating func escapeBlock(to output: inout UnsafeMutablePointer<UInt8>) -> Bool {
        let block = text.loadUnaligned(fromByteOffset: index, as: SIMD16<Int8>.self)
        // A comparison with a scalar would be compiled to a loop over the lanes.
        let space = SIMD16<Int8>(repeating: 0x20)
        let quote = SIMD16<Int8>(repeating: 0x22)
        let backslash = SIMD16<Int8>(repeating: 0x5c)
        let others = unsafeBitCast(block .< space, to: SIMD2<UInt64>.self)
        guard others.x | others.y == 0 else { return false }
        let isQuoted = (block .== quote) .| (block .== backslash)
        let quotes = unsafeBitCast(isQuoted, to: SIMD2<UInt64>.self)
        let words = unsafeBitCast(block, to: SIMD2<UInt64>.self)
        if quotes.x | quotes.y == 0 {
            UnsafeMutableRawPointer(output).storeBytes(of: block, as: SIMD16<Int8>.self)
            output += 16
        } else {
            Self.escape(words.x.littleEndian, at: quotes.x.littleEndian, to: &output)
            Self.escape(words.y.littleEndian, at: quotes.y.littleEndian, to: &output)
        }
        index += 16
        return true
    }

    /// Writes eight bytes, with a backslash before those that are set in `mask`.
    @inline(__always)
    private static func escape(
        _ word: UInt64, at mask: UInt64, to output: inout UnsafeMutablePointer<UInt8>
    ) {
        for lane in UInt64(0)..<8 {
            output[0] = UInt8(ascii: "\\")
            output += Int(truncatingIfNeeded: mask &>> (8 &* lane) & 1)
            output[0] = UInt8(truncatingIfNeeded: word &>> (8 &* lane))
            output += 1
        }
    }

    @inline(__always)
    private mutating func escapeByte(to output: inout UnsafeMutablePointer<UInt8>) {
        let byte = text[index]
        index += 1
        if Int8(bitPattern: byte) < 0x20 {
            output += escapeOther(byte, to: output)
            return
        }
        output[0] = UInt8(ascii: "\\")
        output += byte == 0x22 || byte == 0x5c ? 1 : 0
        output[0] = byte
        output += 1
    }

    /// Writes a control character or a byte that is not ASCII, and returns the length written.
    private mutating func escapeOther(_ byte: UInt8, to output: UnsafeMutablePointer<UInt8>) -> Int
    {
        guard byte < 0x80 else {
            isASCII = false
            if let scalar = readLineBreak(after: byte) { return Self.write(scalar, to: output) }
            output[0] = byte
            return 1
        }
        output[0] = UInt8(ascii: "\\")
        switch byte {
        case 0x08: output[1] = UInt8(ascii: "b")
        case 0x09: output[1] = UInt8(ascii: "t")
        case 0x0a: output[1] = UInt8(ascii: "n")
        case 0x0c: output[1] = UInt8(ascii: "f")
        case 0x0d: output[1] = UInt8(ascii: "r")
        default: return Self.write(UInt16(byte), to: output)
        }
        return 2
    }

    /// Consumes the rest of U+0085, U+2028 or U+2029 if `first` begins one, and returns it.
    private mutating func readLineBreak(after first: UInt8) -> UInt16? {
        if first == 0xc2, remaining >= 1, text[index] == 0x85 {
            index += 1
            return 0x85
        }
        guard first == 0xe2, remaining >= 2, text[index] == 0x80, text[index + 1] | 1 == 0xa9
        else { return nil }
        index += 2
        return text[index - 1] == 0xa8 ? 0x2028 : 0x2029
    }

    private static func write(_ scalar: UInt16, to output: UnsafeMutablePointer<UInt8>) -> Int {
        output[0] = UInt8(ascii: "\\")
        output[1] = UInt8(ascii: "u")
        for place in 0..<4 {
            let digit = UInt8(scalar >> (12 - 4 * place) & 15)
            output[2 + place] = digit + (digit < 10 ? UInt8(ascii: "0") : UInt8(ascii: "a") - 10)
        }
        return 6
    }
}
