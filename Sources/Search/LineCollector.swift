import GrepvineDistCore

/// Collects the hit lines of one document with their line numbers, match ranges and context lines.
struct LineCollector {
    /// The lines collected, as a block of `HitLineCodec`.
    var block: [UInt8] = []
    private(set) var hits = 0
    /// The total number of matches in the hit lines.
    private(set) var matches = 0
    /// The number of after-context lines still to be added for the last hit.
    private(set) var pendingContext = 0
    private let contextBefore: Int
    private let contextAfter: Int
    /// Once `block` exceeds this size, only the hit line whose context has begun is still added.
    private let maxBytes: Int
    private var hitLines: HitLineIterator
    /// The offset of the first line not yet collected or skipped. `lineNumber` is that line's
    /// 1-based number.
    private var index = 0
    private var lineNumber = 1
    /// The line number of the last line that earlier result pages returned, not counting the
    /// context lines after it.
    private let resumeLine: Int
    /// The end offset of the after-context that earlier pages returned.
    private var shownContextEnd = 0

    init(_ query: borrowing GrepQuery, afterLine line: Int = 0, maxBytes: Int) {
        self.maxBytes = maxBytes
        contextBefore = query.contextBefore
        contextAfter = query.contextAfter
        hitLines = HitLineIterator(isInverted: query.options.inverted)
        resumeLine = line
    }

    mutating func collect(
        _ bytes: UnsafeRawBufferPointer, upTo limit: Int, _ finder: inout LineFinder
    ) {
        if resumeLine > 0 { unsafe skipReturnedLines(in: bytes) }
        let start = index
        while hits < limit, block.count <= maxBytes,
            let line = unsafe hitLines.next(in: bytes, &finder)
        {
            if line.lowerBound < start { continue }
            while pendingContext > 0, index < line.lowerBound {
                unsafe addContext(of: bytes, &finder)
                pendingContext -= 1
            }
            unsafe skip(to: contextStart(of: line.lowerBound, in: bytes), in: bytes)
            while index < line.lowerBound { unsafe addContext(of: bytes, &finder) }
            unsafe add(line, of: bytes, isMatch: true, &finder)
            hits += 1
            if !hitLines.isInverted { matches += finder.spans.count }
            pendingContext = contextAfter
        }
        while pendingContext > 0, index < bytes.count, block.count <= maxBytes {
            unsafe addContext(of: bytes, isPastLimit: hits == limit, &finder)
            pendingContext -= 1
        }
    }

    /// The offset after the line feed of each collected line.
    var lineEnds: [Int] {
        unsafe block.withUnsafeBytes { block in
            var reader = unsafe HitLineReader(block)
            var ends: [Int] = []
            while let line = reader.next() { unsafe ends.append(line.offset + line.text.count + 1) }
            return ends
        }
    }

    /// Skips the lines that earlier pages returned. The after-context of the last one is not
    /// repeated.
    private mutating func skipReturnedLines(in bytes: UnsafeRawBufferPointer) {
        func skipLines(_ lines: Int, from start: Int) -> Int {
            var offset = start
            for _ in 0..<min(lines, bytes.count) where offset < bytes.count {
                offset = unsafe min(bytes.lineFeed(from: offset, to: bytes.count) + 1, bytes.count)
            }
            return offset
        }
        index = skipLines(resumeLine, from: 0)
        lineNumber = resumeLine + 1
        shownContextEnd = skipLines(contextAfter, from: index)
    }

    /// Adds one context line. Once the maximum number of hits is reached, a context line that
    /// matches is marked as a match but not counted.
    private mutating func addContext(
        of bytes: UnsafeRawBufferPointer, isPastLimit: Bool = false, _ finder: inout LineFinder
    ) {
        let end = unsafe bytes.lineFeed(from: index, to: bytes.count)
        let isMatch =
            unsafe isPastLimit
            && finder.matches(bytes, lineFrom: index, to: end) != hitLines.isInverted
        unsafe add(index..<end, of: bytes, isMatch: isMatch, &finder)
    }

    /// Appends a line. Match ranges are computed only for lines that have them: hits, or the
    /// context lines of an inverted search.
    private mutating func add(
        _ line: Range<Int>, of bytes: UnsafeRawBufferPointer, isMatch: Bool,
        _ finder: inout LineFinder
    ) {
        defer { lineNumber += 1 }
        index = min(line.upperBound + 1, bytes.count)
        guard isMatch || block.count <= maxBytes else { return }
        let hasSpans = isMatch != hitLines.isInverted
        if hasSpans {
            unsafe finder.findSpans(in: bytes, from: line.lowerBound, to: line.upperBound)
        }
        unsafe HitLineCodec.append(
            number: lineNumber, offset: line.lowerBound,
            text: UnsafeRawBufferPointer(rebasing: bytes[line]), isMatch: isMatch,
            matches: hasSpans ? finder.spans : PackedMatches(),
            hasLineFeed: line.upperBound < bytes.count,
            to: &block)
    }

    /// Returns the start offset of a hit's before-context, excluding lines that were already
    /// returned.
    private func contextStart(of line: Int, in bytes: UnsafeRawBufferPointer) -> Int {
        var start = line
        var wanted = contextBefore
        let first = max(index, shownContextEnd)
        while wanted > 0, start > first {
            start = unsafe bytes.lineStart(of: start - 1, from: first)
            wanted -= 1
        }
        return start
    }

    private mutating func skip(to start: Int, in bytes: UnsafeRawBufferPointer) {
        guard start > index else { return }
        lineNumber += unsafe bytes.lineFeeds(from: index, to: start)
        index = start
    }
}
