import GrepvineDistCore

/// Removes the escape sequences of JSON strings (RFC 8259, section 7).
///
/// JSON is often embedded in other data, so the text is not parsed: an escape counts if it lies
/// between the first and the last quotation mark of its line. The lines keep their numbers.
package enum JSONEscapes {
    typealias Escape = (scalar: UInt32, end: Int)

    private static let backslash = UInt8(ascii: "\\")
    private static let quote = UInt8(ascii: "\"")

    /// Returns the escape sequence at `index`, or nil if there is none.
    @inline(__always)
    static func escape(in bytes: UnsafeRawBufferPointer, at index: Int) -> Escape? {
        guard index + 1 < bytes.count, unsafe bytes[index] == backslash else { return nil }
        let letter = unsafe Unicode.Scalar(bytes[index + 1])
        switch letter {
        case "\"", "\\", "/": return (letter.value, index + 2)
        case "b": return (8, index + 2)
        case "t": return (9, index + 2)
        case "n": return (10, index + 2)
        case "f": return (12, index + 2)
        case "r": return (13, index + 2)
        default: break
        }
        guard let unit = unsafe codeUnit(in: bytes, at: index) else { return nil }
        if unit & 0xf800 != 0xd800 { return (unit, index + 6) }
        guard unit < 0xdc00, let low = unsafe codeUnit(in: bytes, at: index + 6),
            low & 0xfc00 == 0xdc00
        else { return nil }
        return (0x1_0000 + ((unit & 0x3ff) << 10 | low & 0x3ff), index + 12)
    }

    private static func codeUnit(in bytes: UnsafeRawBufferPointer, at index: Int) -> UInt32? {
        guard index + 6 <= bytes.count, unsafe bytes[index] == backslash,
            unsafe bytes[index + 1] == UInt8(ascii: "u")
        else { return nil }
        var unit: UInt32 = 0
        for offset in index + 2..<index + 6 {
            let digit = unsafe bytes[offset] &- 0x30
            let letter = unsafe (bytes[offset] | 0x20) &- 0x61
            guard digit < 10 || letter < 6 else { return nil }
            unit = unit << 4 | UInt32(digit < 10 ? digit : letter + 10)
        }
        return unit
    }

    /// Returns the offset of the next escape sequence that `isWanted` accepts,
    /// regardless of quotation marks.
    @inline(__always)
    static func first(
        in bytes: UnsafeRawBufferPointer, from start: Int,
        where isWanted: (Escape) -> Bool = { _ in true }
    ) -> Int? {
        var index = start
        while let (offset, escape) = unsafe find(in: bytes, from: index) {
            if isWanted(escape) { return offset }
            index = escape.end
        }
        return nil
    }

    /// Returns the next escape sequence and its offset.
    @inline(__always)
    static func find(in bytes: UnsafeRawBufferPointer, from start: Int) -> (Int, Escape)? {
        var index = start
        while true {
            // In most scripts, one escape follows another.
            if index < bytes.count, unsafe bytes[index] != backslash {
                index = unsafe bytes.first(of: backslash, from: index, to: bytes.count)
            }
            guard index < bytes.count else { return nil }
            if let escape = unsafe escape(in: bytes, at: index) { return (index, escape) }
            index += 1
        }
    }

    /// Calls `body` with the text unescaped once, and again if it held JSON within a JSON string.
    package static func forEachSpelling(
        of text: UnsafeRawBufferPointer, _ body: (UnsafeRawBufferPointer) -> Void
    ) {
        unsafe unescaped(text)?.withUnsafeBytes {
            unsafe body($0)
            unsafe unescaped($0)?.withUnsafeBytes(body)
        }
    }

    /// Calls `body` with excerpts of those spellings that have every `Gram` that `text` lacks.
    /// It continues for JSON within `depth` strings, which a JSON path can reach.
    static func forEachExcerpt(
        of text: UnsafeRawBufferPointer, depth: Int = EmbeddedDocuments.maxDepth,
        _ body: (UnsafeRawBufferPointer) -> Void
    ) {
        guard let excerpts = unsafe unescaped(text, isAbridged: true) else { return }
        unsafe excerpts.withUnsafeBytes(body)
        guard depth > 0, excerpts.contains(backslash) else { return }
        unsafe unescaped(text)?.withUnsafeBytes {
            unsafe forEachExcerpt(of: $0, depth: depth - 1, body)
        }
    }

    /// Returns the text without escapes, or nil if it has none. `didReplace` receives the range of
    /// each escape, and that of its character in the result.
    static func unescaped(
        _ text: UnsafeRawBufferPointer, isAbridged: Bool = false,
        didReplace: (Range<Int>, Range<Int>) -> Void = { _, _ in }
    ) -> [UInt8]? {
        var output: [UInt8] = []
        var copied = 0
        var next = 0
        while next < text.count, let found = unsafe first(in: text, from: next) {
            let lineEnd = unsafe text.lineFeed(from: found, to: text.count)
            let span = unsafe quotedPart(
                ofLine: text.lineStart(of: found, from: next)..<lineEnd, in: text)
            var index = span.lowerBound
            let quoted = unsafe text.part(0..<span.upperBound)
            while let (start, escape) = unsafe find(in: quoted, from: index) {
                if copied == 0 { output.reserveCapacity(text.count) }
                if copied < start {
                    unsafe append(text.part(copied..<start), to: &output, isAbridged)
                }
                let place = output.count
                append(escape.scalar, to: &output)
                didReplace(start..<escape.end, place..<output.count)
                copied = escape.end
                index = escape.end
            }
            next = lineEnd + 1
        }
        guard copied > 0 else { return nil }
        unsafe append(text.part(copied..<text.count), to: &output, isAbridged)
        return output
    }

    /// Returns the range from the first to the last quotation mark of a line.
    static func quotedPart(ofLine line: Range<Int>, in text: UnsafeRawBufferPointer) -> Range<Int> {
        let start = unsafe text.first(of: quote, from: line.lowerBound, to: line.upperBound)
        var end = line.upperBound
        while end > start, unsafe text[end - 1] != quote { end -= 1 }
        return start..<end
    }

    /// Appends a part of a line without the escapes in `quoted`, which is the line's `quotedPart`.
    static func append(
        _ range: Range<Int>, of line: UnsafeRawBufferPointer, quoted: Range<Int>,
        to output: inout [UInt8]
    ) {
        let text = unsafe line.part(0..<min(range.upperBound, quoted.upperBound))
        var copied = range.lowerBound
        while let (start, escape) = unsafe find(in: text, from: max(copied, quoted.lowerBound)) {
            unsafe output.append(raw: line.part(copied..<start))
            append(escape.scalar, to: &output)
            copied = escape.end
        }
        unsafe output.append(raw: line.part(copied..<range.upperBound))
    }

    /// Returns whether removing the escapes of a text may form new ones.
    static func mayBeNested(_ text: UnsafeRawBufferPointer) -> Bool {
        var index = unsafe text.first(of: backslash, from: 0, to: text.count)
        while index + 1 < text.count {
            let escape = unsafe escape(in: text, at: index)
            let next = escape?.end ?? index + 1
            if escape == nil || escape?.scalar == UInt32(backslash), next < text.count,
                unsafe #"\"/bfnrtu"#.utf8.contains(text[next])
            {
                return true
            }
            index = unsafe text.first(of: backslash, from: next, to: text.count)
        }
        return false
    }

    @inline(__always)
    private static func append(_ scalar: UInt32, to output: inout [UInt8]) {
        UTF8Decoding.forEachByte(of: scalar == 10 ? .lineFeedSymbol : scalar) { output.append($0) }
    }

    /// Appends the text between two escapes. Abridged, it keeps seven scalars at each end.
    private static func append(
        _ text: UnsafeRawBufferPointer, to output: inout [UInt8], _ isAbridged: Bool
    ) {
        guard isAbridged, text.count > 56 else { return unsafe output.append(raw: text) }
        var head = 0
        var tail = text.count
        for _ in 1..<Gram.longLength {
            repeat { head += 1 } while unsafe head < 28 && text[head] & 0xc0 == 0x80
            repeat { tail -= 1 } while unsafe tail > text.count - 28 && text[tail] & 0xc0 == 0x80
        }
        unsafe output.append(raw: text.part(0..<head))
        output.append(10)
        unsafe output.append(raw: text.part(tail..<text.count))
    }
}
