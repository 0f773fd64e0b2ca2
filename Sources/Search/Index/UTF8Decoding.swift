/// Strict UTF-8, without overlong encodings, surrogates or values above U+10FFFF.
enum UTF8Decoding {
    /// Decodes the scalar at `index` and returns it with its length. Returns nil if the bytes are
    /// invalid or truncated.
    static func scalar(
        in text: UnsafeRawBufferPointer, at index: Int, end: Int = .max
    ) -> (scalar: UInt32, length: Int)? {
        let lead = unsafe text[index]
        guard lead >= 0x80 else { return (UInt32(lead), 1) }
        let length = lead >= 0xf0 ? 4 : lead >= 0xe0 ? 3 : 2
        guard lead >= 0xc2, lead <= 0xf4, index + length <= min(end, text.count) else { return nil }
        var scalar = UInt32(lead) & (0x7f >> UInt32(length))
        for offset in 1..<length {
            let byte = unsafe text[index + offset]
            guard byte & 0xc0 == 0x80 else { return nil }
            scalar = scalar << 6 | UInt32(byte & 0x3f)
        }
        let minScalar: UInt32 = length == 2 ? 0x80 : length == 3 ? 0x800 : 0x1_0000
        guard scalar >= minScalar, Unicode.Scalar(scalar) != nil else { return nil }
        return (scalar, length)
    }

    /// Returns `index` if it is a scalar boundary, and otherwise the start of the scalar that
    /// contains it.
    static func boundary(
        in bytes: UnsafeRawBufferPointer, near index: Int, line: Range<Int>
    ) -> Int {
        for first in stride(from: index, through: max(line.lowerBound, index - 3), by: -1)
        where unsafe bytes[first] & 0xc0 != 0x80 {
            let length = unsafe scalar(in: bytes, at: first, end: line.upperBound)?.length ?? 1
            return first + length > index ? first : index
        }
        return index
    }

    static func bytes(of scalar: UInt32) -> [UInt8] {
        Array((Unicode.Scalar(scalar) ?? "\u{fffd}").utf8)
    }

    @inline(__always)
    static func forEachByte(of scalar: UInt32, _ body: (UInt8) -> Void) {
        UTF8.encode(Unicode.Scalar(scalar) ?? "\u{fffd}", into: body)
    }
}
