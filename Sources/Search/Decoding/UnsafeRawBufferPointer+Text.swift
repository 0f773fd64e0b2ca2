import CVectors
import GrepvineDocuments

/// The `textScore` from which bytes are taken to contain text.
let minTextScore = 24

/// The contribution of each single byte to `textScore`.
private let textWeights = (0...UInt8.max).map { byte -> Int in
    let isCommon = byte &- UInt8(ascii: "a") < 26 || byte & ~32 == 0
    return isCommon ? 2 : byte.isPrintable ? 1 : -3
}

/// Tests that tell text from random bytes.
extension UnsafeRawBufferPointer {
    /// Returns a part of the buffer, with offsets that start at zero.
    @inline(__always)
    func part(_ range: Range<Int>) -> UnsafeRawBufferPointer {
        unsafe UnsafeRawBufferPointer(rebasing: self[range])
    }

    /// Returns the address of a byte, which must lie inside the buffer.
    @inline(__always)
    func address(_ index: Int) -> UnsafeRawPointer { unsafe baseAddress.unsafelyUnwrapped + index }

    /// Returns whether the scalars that start in `range` are valid UTF-8 and not ASCII controls,
    /// other than tabs and line endings.
    func isText(_ range: Range<Int>) -> Bool {
        var index = range.lowerBound
        while index < range.upperBound {
            if index + 16 <= count, unsafe grepvine_lanes_between(address(index), 32, 126) == 0xffff
            {
                index += 16
            } else if unsafe self[index].isPrintable {
                index += 1
            } else if let (_, length) = unsafe UTF8Decoding.scalar(in: self, at: index),
                length > 1
            {
                index += length
            } else {
                return false
            }
        }
        return true
    }

    /// Whether the first 4 KiB have invalid UTF-8, or a control character that neither text nor a
    /// terminal's output has.
    package var isBinary: Bool { unsafe isBinary(upTo: Swift.min(count, 4096)) }

    /// Whether any part is such data.
    package var hasBinaryData: Bool { unsafe isBinary(upTo: count) }

    private func isBinary(upTo end: Int) -> Bool {
        var index = 0
        while index < end {
            // The final block overlaps the one before it.
            let block = Swift.min(index, count &- 16)
            if block >= 0 {
                let others =
                    unsafe ~grepvine_lanes_between(address(block), 32, 127) &>> (index &- block)
                // A branch lets the processor load the next block before it has tested this one.
                guard others != 0 else {
                    index &+= 16
                    continue
                }
                index &+= others.trailingZeroBitCount
            }
            guard let (scalar, length) = unsafe UTF8Decoding.scalar(in: self, at: index),
                scalar >= 32 || (7...13).contains(scalar) || scalar == 27
            else { return true }
            index += length
        }
        return false
    }

    /// Whether the text is JSON, or has an object or array between tabs, as an element may.
    var isJSONRecord: Bool {
        if unsafe JSONNode(self) != nil { return true }
        var start = 0
        while start < count {
            let end = unsafe first(of: 9, from: start, to: count)
            if unsafe "{[".utf8.contains(self[start]), unsafe JSONNode(part(start..<end)) != nil {
                return true
            }
            start = end + 1
        }
        return false
    }

    /// How much more likely the best stretch is to be text or a serialised object than random, in
    /// bits. It is `Int.max` if all bytes are text.
    var textScore: Int {
        if unsafe isText(0..<count) { return .max }
        let weights = textWeights
        var index = 0
        var score = 0
        var best = 0
        while index < count {
            let byte = unsafe self[index]
            // Branches on random bytes are slow, so one test covers the first two of a scalar.
            let pair = unsafe Int(byte) << 8 | Int(self[Swift.min(index + 1, count - 1)])
            if pair & 0xc0c0 == 0xc080,
                let (_, length) = unsafe UTF8Decoding.scalar(in: self, at: index)
            {
                index += length
                score += (length == 2 ? 1 : 3)
            } else {
                index += 1
                score = Swift.max(0, score + weights[Int(byte)])
            }
            best = Swift.max(best, score)
        }
        return best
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
}

extension UInt32 {
    /// The scalar of `[UInt8].lineFeedSymbol`.
    static var lineFeedSymbol: UInt32 { 0x240a }
}
