/// Tests that tell text from random bytes.
extension UnsafeRawBufferPointer {
    /// Returns a part of the buffer, with offsets that start at zero.
    @inline(__always)
    func part(_ range: Range<Int>) -> UnsafeRawBufferPointer {
        unsafe UnsafeRawBufferPointer(rebasing: self[range])
    }

    /// Returns whether the scalars that start in `range` are valid UTF-8 and not ASCII controls,
    /// other than tabs and line endings.
    func isText(_ range: Range<Int>) -> Bool {
        var index = range.lowerBound
        while index < range.upperBound {
            if index + 16 <= count, unsafe ((vector(at: index) &- 32) .> 94).isEmpty {
                index += 16
            } else if unsafe self[index].isPrintable {
                index += 1
            } else if let (_, length) = unsafe UTF8Decoding.scalar(in: self, at: index) {
                index += length
            } else {
                return false
            }
        }
        return true
    }

    /// Whether some stretch is much more likely to be text or a serialised object than random. The
    /// score approximates the logarithm of that ratio, in bits.
    var containsText: Bool {
        var (index, score) = (0, 0)
        while index < count, score < 24 {
            let byte = unsafe self[index]
            if byte >= 0xc2, let (_, length) = unsafe UTF8Decoding.scalar(in: self, at: index) {
                (index, score) = (index + length, score + (length == 2 ? 1 : 3))
            } else {
                let isCommon = byte &- UInt8(ascii: "a") < 26 || byte & ~32 == 0
                (index, score) = (
                    index + 1, Swift.max(0, score + (isCommon ? 2 : byte.isPrintable ? 1 : -3))
                )
            }
        }
        return unsafe score >= 24 || isText(0..<count)
    }
}

extension UInt8 {
    /// Whether the byte is printable ASCII, a tab or a line ending.
    @inline(__always)
    var isPrintable: Bool { self &- 32 < 95 || self == 9 || self == 10 || self == 13 }
}

extension [UInt8] {
    /// U+240A, which stands for a decoded line feed that must not end its line.
    static let lineFeedSymbol: [UInt8] = Array("␊".utf8)

    /// Appends bytes with one block copy.
    @inline(__always)
    mutating func append(copying bytes: UnsafeRawBufferPointer) {
        unsafe append(contentsOf: bytes.assumingMemoryBound(to: UInt8.self))
    }
}
