import GrepvineDistCore

/// The content of a valid JSON string with its escapes, measured and cut at code points.
struct EscapedText {
    private(set) var bytes: ArraySlice<UInt8>

    /// - Parameter quoted: A string that `JSONReader` has accepted, including its quotes.
    init(quoted: ArraySlice<UInt8>) { bytes = quoted.dropFirst().dropLast() }

    var hasEscapes: Bool { bytes.contains(UInt8(ascii: "\\")) }

    /// The number of code points.
    var length: Int {
        var index = bytes.startIndex
        var count = 0
        while index < bytes.endIndex {
            index = index + width(at: index)
            count += 1
        }
        return count
    }

    /// Keeps the first `length` code points.
    mutating func truncate(to length: Int) {
        guard bytes.count > length else { return }
        var index = bytes.startIndex
        for _ in 0..<length where index < bytes.endIndex { index += width(at: index) }
        bytes = bytes[..<index]
    }

    /// Removes ASCII whitespace from both ends: the space, and U+0009 to U+000D.
    mutating func trim() {
        while !bytes.isEmpty, isWhitespace(at: bytes.startIndex) {
            bytes = bytes.dropFirst(width(at: bytes.startIndex))
        }
        var index = bytes.startIndex
        var end = bytes.startIndex
        while index < bytes.endIndex {
            let isKept = !isWhitespace(at: index)
            index += width(at: index)
            if isKept { end = index }
        }
        bytes = bytes[..<end]
    }

    /// Returns the number of bytes of the code point at `index`.
    private func width(at index: Int) -> Int {
        let byte = bytes[index]
        guard byte == UInt8(ascii: "\\") else { return max(1, (~byte).leadingZeroBitCount) }
        guard bytes[index + 1] == UInt8(ascii: "u") else { return 2 }
        return codeUnit(at: index) & 0xfc00 == 0xd800 ? 12 : 6
    }

    private func isWhitespace(at index: Int) -> Bool {
        guard bytes[index] == UInt8(ascii: "\\") else { return bytes[index] == 0x20 }
        guard bytes[index + 1] == UInt8(ascii: "u") else {
            return "tnfr".utf8.contains(bytes[index + 1])
        }
        let unit = codeUnit(at: index)
        return unit == 0x20 || (9...13).contains(unit)
    }

    /// Returns the value of the `\u` escape at `index`.
    private func codeUnit(at index: Int) -> Int {
        bytes[index + 2..<index + 6].reduce(0) { $0 << 4 | Int(hexDigit($1) ?? 0) }
    }
}
