import GrepvineDistCore

/// Searches in a collection's text without decoding it. Each element is exactly one line, because
/// line feeds in the data are escaped.
extension CollectionTextCodec {
    /// Returns the number of elements.
    static func count(_ lines: [UInt8]) -> Int {
        let text = unsafe lines.span.bytes
        var (count, index) = (0, 0)
        while index + 16 <= text.byteCount {
            let length = min(batchSize, (text.byteCount - index) & ~15)
            count += feeds(in: text, from: index, length: length)
            index += length
        }
        while index < text.byteCount {
            count += text[index] == lineFeed ? 1 : 0
            index += 1
        }
        return count
    }

    /// The number of bytes per SIMD batch when counting line feeds. Each 8-bit lane can count to
    /// 255.
    private static let batchSize = 16 * 255

    private static func feeds(in text: RawSpan, from start: Int, length: Int = batchSize) -> Int {
        let feed = SIMD16<UInt8>(repeating: lineFeed)
        let one = SIMD16<UInt8>(repeating: 1)
        var sums = SIMD16<UInt8>.zero
        for index in stride(from: start, to: start + length, by: 16) {
            sums &+= SIMD16<UInt8>.zero.replacing(with: one, where: text.loadSIMD16(index) .== feed)
        }
        return Int(SIMD16<UInt16>(truncatingIfNeeded: sums).wrappedSum())
    }

    private static func lineFeedOffset(in lines: [UInt8], from start: Int) -> Int {
        unsafe lines.span.bytes.lineFeedOffset(from: start)
    }

    /// Returns the byte range of each line, including its line feed.
    static func lineRanges(in lines: [UInt8]) -> some Sequence<Range<Int>> {
        sequence(state: 0) { (start: inout Int) -> Range<Int>? in
            guard start < lines.count else { return nil }
            let line = start..<min(lineFeedOffset(in: lines, from: start) + 1, lines.count)
            start = line.upperBound
            return line
        }
    }

    /// Returns the offset just past the first `count` lines from `start`.
    static func end(ofFirst count: Int, in lines: [UInt8], from start: Int = 0) -> Int {
        let text = unsafe lines.span.bytes
        // Counting a whole batch would make iterating over short lines slow.
        if count == 1, start < text.byteCount {
            return min(text.lineFeedOffset(from: start) + 1, text.byteCount)
        }
        var (end, remaining) = (start, count)
        while remaining > 0, end + batchSize <= text.byteCount {
            let feeds = feeds(in: text, from: end)
            guard feeds < remaining else { break }
            remaining -= feeds
            end += batchSize
        }
        while remaining > 0, end < text.byteCount {
            if text[end] == lineFeed { remaining -= 1 }
            end += 1
        }
        return end
    }

    /// Returns the offset at which the last `count` lines begin.
    static func start(ofLast count: Int, in lines: [UInt8]) -> Int {
        var (start, remaining) = (lines.count, count)
        while remaining > 0, start > 0 {
            start -= 1
            while start > 0, lines[start - 1] != lineFeed { start -= 1 }
            remaining -= 1
        }
        return start
    }

    /// Returns the byte range of the elements with the given indexes.
    static func lines(at positions: Range<Int>, in lines: [UInt8]) -> Range<Int> {
        let start = end(ofFirst: positions.lowerBound, in: lines)
        return start..<end(ofFirst: positions.count, in: lines, from: start)
    }

    /// Returns the offset of the first line for which `isBefore` is false, by binary search. The
    /// lines must be sorted.
    static func firstLine(
        in lines: [UInt8], from start: Int = 0, skipping isBefore: (ArraySlice<UInt8>) -> Bool
    ) -> Int {
        var (low, high) = (start, lines.count)
        while low < high {
            var start = (low + high) / 2
            while start > low, lines[start - 1] != lineFeed { start -= 1 }
            let end = lineFeedOffset(in: lines, from: start)
            if isBefore(lines[start..<end]) { low = end + 1 } else { high = start }
        }
        return min(low, lines.count)
    }

    /// Returns the offset of the first line of a sorted set's text that is not below `member`.
    static func firstLine(
        in lines: [UInt8], from start: Int = 0, notBelow member: ScoredMember
    ) -> Int {
        firstLine(in: lines, from: start) { line in
            let score = ScoredMember.score(ofLine: line)
            return score == member.score
                ? ScoredMember(element(line)) < member : score < member.score
        }
    }

    static func element(_ line: ArraySlice<UInt8>) -> CollectionElement {
        decode(Array(line)).first ?? CollectionElement([])
    }

    /// Returns the byte range of the name on a line, or nil if the name has escapes.
    static func plainName(on line: Range<Int>, in lines: [UInt8]) -> Range<Int>? {
        for index in line {
            if lines[index] == backslash { return nil }
            if lines[index] == tab || lines[index] == lineFeed { return line.lowerBound..<index }
        }
        return line
    }

    /// Separates the lines of the elements with the given names, which are distinct, from the other
    /// lines. Both keep their order.
    static func partition(
        _ lines: [UInt8], byNames names: [[UInt8]]
    ) -> (named: [UInt8], others: [UInt8]) {
        var (named, others, start) = ([UInt8](), [UInt8](), 0)
        others.reserveCapacity(lines.count)
        for line in lineRanges(of: names, in: lines) {
            others += lines[start..<line.lowerBound]
            named += lines[line]
            start = line.upperBound
        }
        others += lines[start...]
        return (named, others)
    }

    /// The number of names above which one pass over all lines is faster than a search for each.
    private static let maxSeparateSearches = 16

    /// Returns the byte ranges of the named elements' lines in ascending order. A name that
    /// is repeated counts once.
    static func lineRanges(of names: [[UInt8]], in lines: [UInt8]) -> [Range<Int>] {
        guard names.count > maxSeparateSearches else {
            let found = names.compactMap { line(of: $0, in: lines) }
            return found.count < 2 ? found : Set(found).sorted { $0.lowerBound < $1.lowerBound }
        }
        var (wanted, hashes) = (Set<[UInt8]>(), Set<UInt64>())
        for name in names {
            var escaped: [UInt8] = []
            append(name, to: &escaped)
            let hash = unsafe FastHash.hash(escaped.span.bytes, seed: 0)
            hashes.insert(hash)
            wanted.insert(escaped)
        }
        var found: [Range<Int>] = []
        for line in lineRanges(in: lines) {
            var end = line.lowerBound
            while end < line.upperBound, lines[end] != tab, lines[end] != lineFeed { end += 1 }
            let name = line.lowerBound..<end
            let hash = unsafe FastHash.hash(lines.span.bytes.extracting(name), seed: 0)
            if hashes.contains(hash), wanted.remove(Array(lines[name])) != nil {
                found.append(line)
            }
        }
        return found
    }

    /// Returns the byte range of the named element's line, including its line feed, or nil if there
    /// is no such element.
    static func line(of name: [UInt8], in lines: [UInt8]) -> Range<Int>? {
        var escaped: [UInt8] = []
        append(name, to: &escaped)
        let text = unsafe lines.span.bytes

        func line(at start: Int) -> Range<Int>? {
            let end = start + escaped.count
            guard end < text.byteCount, text[end] == tab || text[end] == lineFeed,
                escaped.indices.allSatisfy({ lines[start + $0] == escaped[$0] })
            else { return nil }
            return start..<min(text.lineFeedOffset(from: end) + 1, text.byteCount)
        }

        if let first = line(at: 0) { return first }
        // Comparing three bytes rules out most offsets: the line feed before the name, the name's
        // last byte, and the separator after it.
        let feeds = SIMD16<UInt8>(repeating: lineFeed)
        let tabs = SIMD16<UInt8>(repeating: tab)
        let last = SIMD16<UInt8>(repeating: escaped.last ?? lineFeed)
        var index = 0
        while index + escaped.count + 17 <= text.byteCount {
            let following = text.loadSIMD16(index + escaped.count + 1)
            let found =
                (text.loadSIMD16(index) .== feeds)
                .& (text.loadSIMD16(index + escaped.count) .== last)
                .& ((following .== tabs) .| (following .== feeds))
            let halves = unsafe unsafeBitCast(found, to: SIMD2<UInt64>.self)
            if halves.x | halves.y != 0 {
                for half in 0..<2 {
                    var lanes = UInt64(littleEndian: halves[half]) & 0x0101_0101_0101_0101
                    while lanes != 0 {
                        let lane = 8 * half + lanes.trailingZeroBitCount / 8
                        if let line = line(at: index + lane + 1) { return line }
                        lanes &= lanes - 1
                    }
                }
            }
            index += 16
        }
        while index < text.byteCount {
            if text[index] == lineFeed, let line = line(at: index + 1) { return line }
            index += 1
        }
        return nil
    }
}
