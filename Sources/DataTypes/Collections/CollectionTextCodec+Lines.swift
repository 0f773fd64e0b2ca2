import CLines
import GrepvineDistCore

/// Searches in a collection's text without decoding it. Each element is exactly one line, because
/// line feeds in the data are escaped. The C functions read only between the offsets that they get,
/// which must lie within the text.
extension CollectionTextCodec {
    /// Returns the number of elements.
    static func count(_ lines: [UInt8]) -> Int { count(lineFeed, in: lines, lines.indices) }

    static func count(_ byte: UInt8, in lines: [UInt8], _ range: Range<Int>) -> Int {
        precondition(range.lowerBound >= 0 && range.upperBound <= lines.count)
        return unsafe grepvine_count_byte(lines, range.lowerBound, range.upperBound, byte)
    }

    /// Returns the text with a final line feed, which a client may have left out.
    static func terminated(_ lines: [UInt8]) -> [UInt8] {
        lines.last ?? lineFeed == lineFeed ? lines : lines + [lineFeed]
    }

    /// Returns the byte range of each line, including its line feed.
    static func lineRanges(in lines: [UInt8]) -> some Sequence<Range<Int>> {
        sequence(state: 0) { (start: inout Int) -> Range<Int>? in
            guard start < lines.count else { return nil }
            let line = line(at: start, in: lines)
            start = line.upperBound
            return line
        }
    }

    static func line(at start: Int, in lines: [UInt8]) -> Range<Int> {
        start..<end(ofFirst: 1, in: lines, from: start)
    }

    /// Returns the offset just past the first `count` lines from `start`.
    static func end(ofFirst count: Int, in lines: [UInt8], from start: Int = 0) -> Int {
        unsafe grepvine_skip_lines(lines, start, lines.count, count)
    }

    /// Returns the offset at which the last `count` lines begin.
    static func start(ofLast count: Int, in lines: [UInt8]) -> Int {
        var start = lines.count
        var remaining = count
        while remaining > 0, start > 0 {
            start = self.start(ofLineAt: start - 1, in: lines)
            remaining -= 1
        }
        return start
    }

    static func start(ofLineAt offset: Int, in lines: [UInt8]) -> Int {
        var start = offset
        while start > 0, lines[start - 1] != lineFeed { start -= 1 }
        return start
    }

    /// Returns the start of the shortest run of trailing lines that has at least `bytes` bytes.
    static func start(ofAtLeast bytes: Int, in lines: [UInt8]) -> Int {
        start(ofLineAt: max(0, lines.count - bytes), in: lines)
    }

    /// Returns the offset of the first line for which `isBefore` is false, by binary search. The
    /// lines must be sorted.
    ///
    /// - Parameter stride: The expected distance from `start`. The search doubles it until it has
    ///   passed the line.
    static func firstLine(
        in lines: [UInt8], from start: Int = 0, stride: Int = .max,
        skipping isBefore: (ArraySlice<UInt8>) -> Bool
    ) -> Int {
        var low = start
        var high = lines.count
        var stride: Int = stride
        while low < high {
            stride = min(stride, (high - low) / 2)
            let line = line(at: self.start(ofLineAt: low + stride, in: lines), in: lines)
            stride = 2 * stride + line.count
            if isBefore(lines[line.dropLast()]) {
                low = line.upperBound
            } else {
                high = line.lowerBound
            }
        }
        return low
    }

    /// Returns the byte range of the name on a line, or nil if the name has escapes.
    static func plainName(on line: Range<Int>, in lines: [UInt8]) -> Range<Int>? {
        precondition(line.lowerBound >= 0 && line.upperBound <= lines.count)
        let end: Int = unsafe grepvine_plain_end(lines, line.lowerBound, line.upperBound)
        return end < line.upperBound && lines[end] == backslash ? nil : line.lowerBound..<end
    }

    /// Returns whether two lines have the same name.
    static func haveEqualNames(
        _ one: Range<Int>, in first: [UInt8], _ other: Range<Int>, in second: [UInt8]
    ) -> Bool {
        // Every byte of an array of bytes is initialised.
        unsafe first.span.bytes.extracting(nameRange(on: one, in: first))
            .hasSameBytes(as: second.span.bytes.extracting(nameRange(on: other, in: second)))
    }

    static func nameRange(on line: Range<Int>, in lines: [UInt8]) -> Range<Int> {
        precondition(line.lowerBound >= 0 && line.upperBound <= lines.count)
        return line
            .lowerBound..<(unsafe grepvine_column_end(lines, line.lowerBound, line.upperBound))
    }

    /// Returns the escaped name on a line.
    static func name(on line: Range<Int>, in lines: [UInt8]) -> ArraySlice<UInt8> {
        lines[nameRange(on: line, in: lines)]
    }

    /// Returns the number of bytes before the first tab or line feed.
    static func columnLength(of text: ArraySlice<UInt8>) -> Int {
        unsafe text.withUnsafeBufferPointer {
            unsafe grepvine_column_end($0.baseAddress, 0, $0.count)
        }
    }

    /// Returns the byte range of the first line from `start` with the named element, including its
    /// line feed, or nil if there is none.
    static func line(of name: [UInt8], in lines: [UInt8], from start: Int = 0) -> Range<Int>? {
        line(ofEscaped: escaped(name)[...], in: lines, from: start)
    }

    static func line(ofEscaped name: ArraySlice<UInt8>, in lines: [UInt8], from start: Int = 0)
        -> Range<Int>?
    {
        let found: Int = unsafe name.withUnsafeBufferPointer {
            unsafe grepvine_find_line(lines, start, lines.count, $0.baseAddress, $0.count)
        }
        return found < 0 ? nil : line(at: found, in: lines)
    }
}
