import GrepvineDistCore

/// Collects the hit lines of one document with their line numbers, match ranges and context lines.
/// `collect` may be called again with more lines appended to the document, and resumes where it
/// stopped.
struct LineCollector {
    private(set) var lines: [DocumentHit.Line] = []
    private(set) var hits = 0
    /// The total number of matches in the hit lines.
    private(set) var matches = 0
    /// The number of after-context lines still to be added for the last hit.
    private(set) var owed = 0
    private let query: GrepQuery
    private var hitLines: HitLines
    /// The offset of the first line not yet collected or skipped. `lineNumber` is that line's
    /// 1-based number.
    private var index = 0
    private var number = 1
    /// The number of the last line that earlier pages returned, not counting its after-context.
    private let returned: Int
    /// The end offset of the after-context that earlier pages returned.
    private var shown = 0

    init(_ query: GrepQuery, behind position: GrepPosition? = nil) {
        self.query = query
        hitLines = HitLines(isInverted: query.options.inverted)
        returned = position?.line ?? 0
    }

    mutating func collect(
        _ bytes: UnsafeRawBufferPointer, upTo limit: Int, _ finder: inout LineFinder
    ) {
        if returned > 0, index == 0 { unsafe passReturned(in: bytes) }
        let start = index
        while hits < limit, let line = unsafe hitLines.next(in: bytes, &finder) {
            if line.lowerBound < start { continue }
            while owed > 0, index < line.lowerBound {
                unsafe addContext(of: bytes, &finder)
                owed -= 1
            }
            unsafe skip(to: contextStart(of: line.lowerBound, in: bytes), in: bytes)
            while index < line.lowerBound { unsafe addContext(of: bytes, &finder) }
            unsafe add(line, of: bytes, isMatch: true, &finder)
            hits += 1
            matches += lines[lines.count - 1].matches.count
            owed = query.after
        }
        while owed > 0, index < bytes.count {
            unsafe addTrailing(of: bytes, isPastLimit: hits == limit, &finder)
            owed -= 1
        }
    }

    /// Removes and returns the lines collected since the last call.
    mutating func takeLines() -> [DocumentHit.Line] {
        defer { lines.removeAll(keepingCapacity: true) }
        return lines
    }

    /// Skips the lines that earlier pages returned. The after-context of the last one is not
    /// repeated.
    private mutating func passReturned(in bytes: UnsafeRawBufferPointer) {
        func behind(_ lines: Int, from start: Int) -> Int {
            var place = start
            for _ in 0..<lines where place < bytes.count {
                place = unsafe min(bytes.lineFeed(from: place, to: bytes.count) + 1, bytes.count)
            }
            return place
        }
        index = behind(returned, from: 0)
        number = returned + 1
        shown = behind(query.after, from: index)
    }

    /// Adds one line of after-context. Once the hit limit is reached, a matching context line is
    /// marked as a match but not counted.
    private mutating func addTrailing(
        of bytes: UnsafeRawBufferPointer, isPastLimit: Bool, _ finder: inout LineFinder
    ) {
        guard isPastLimit else { return unsafe addContext(of: bytes, &finder) }
        let end = unsafe bytes.lineFeed(from: index, to: bytes.count)
        let isMatch = unsafe finder.matches(bytes, lineFrom: index, to: end)
        unsafe add(
            index..<end, of: bytes, isMatch: isMatch != query.options.inverted, &finder)
    }

    private mutating func addContext(
        of bytes: UnsafeRawBufferPointer, _ finder: inout LineFinder
    ) {
        let end = unsafe bytes.lineFeed(from: index, to: bytes.count)
        unsafe add(index..<end, of: bytes, isMatch: false, &finder)
    }

    /// Appends a line. Match ranges are computed only for lines that have them: hits, or the
    /// context lines of an inverted search.
    private mutating func add(
        _ line: Range<Int>, of bytes: UnsafeRawBufferPointer, isMatch: Bool,
        _ finder: inout LineFinder
    ) {
        let matches =
            unsafe isMatch == query.options.inverted
            ? [] : finder.spans(in: bytes, from: line.lowerBound, to: line.upperBound)
        lines.append(
            DocumentHit.Line(
                number: number, offset: line.lowerBound,
                text: unsafe Array(UnsafeRawBufferPointer(rebasing: bytes[line])),
                isMatch: isMatch, matches: matches, hasLineFeed: line.upperBound < bytes.count))
        number += 1
        index = min(line.upperBound + 1, bytes.count)
    }

    /// Returns the start offset of a hit's before-context, excluding lines that were already
    /// returned.
    private func contextStart(of line: Int, in bytes: UnsafeRawBufferPointer) -> Int {
        var start = line
        var wanted = query.before
        let first = max(index, shown)
        while wanted > 0, start > first {
            start = unsafe bytes.lineStart(of: start - 1, from: first)
            wanted -= 1
        }
        return start
    }

    private mutating func skip(to start: Int, in bytes: UnsafeRawBufferPointer) {
        guard start > index else { return }
        number += unsafe bytes.lineFeeds(from: index, to: start)
        index = start
    }
}
