import GrepvineDistCore

/// Iterates over the hit lines of one document: those that match or, in an inverted search, those
/// that do not. The document may grow by complete lines between calls.
struct HitLineIterator {
    let isInverted: Bool
    /// The start offset of the next line to examine.
    private var index = 0
    /// One byte offset in each matching line of the current batch, which ends at `searchedEnd`.
    private var matchOffsets: [Int] = []
    private var nextMatchIndex = 0
    private var searchedEnd = 0

    init(isInverted: Bool) { self.isInverted = isInverted }

    /// Returns the range of the next hit line, without its line feed.
    mutating func next(
        in bytes: UnsafeRawBufferPointer, _ finder: inout LineFinder
    ) -> Range<Int>? {
        while index < bytes.count {
            let match = unsafe nextMatch(in: bytes, &finder)
            let offset = match ?? bytes.count
            let line =
                unsafe offset < bytes.count ? bytes.lineStart(of: offset, from: index) : offset
            let start = index
            if isInverted, start < line {
                let end = unsafe bytes.lineFeed(from: start, to: bytes.count)
                index = end + 1
                return start..<end
            }
            guard match != nil else {
                index = bytes.count
                return nil
            }
            nextMatchIndex += 1
            let end = unsafe bytes.lineFeed(from: offset, to: bytes.count)
            index = end + 1
            if !isInverted { return line..<end }
        }
        return nil
    }

    /// Counts the hit lines, up to `limit`, without locating their starts where possible.
    mutating func count(
        in bytes: UnsafeRawBufferPointer, upTo limit: Int, _ finder: inout LineFinder
    ) -> Int {
        var count = 0
        if isInverted {
            while count < limit, unsafe next(in: bytes, &finder) != nil { count += 1 }
            return count
        }
        if searchedEnd == 0, let count = unsafe finder.count(in: bytes, upTo: limit) {
            return count
        }
        while count < limit, searchedEnd < bytes.count {
            matchOffsets.removeAll(keepingCapacity: true)
            searchedEnd = unsafe finder.appendMatches(
                in: bytes, from: searchedEnd, to: &matchOffsets)
            count += matchOffsets.count
        }
        return min(count, limit)
    }

    /// Returns an offset in the first matching line at or after `index`.
    private mutating func nextMatch(
        in bytes: UnsafeRawBufferPointer, _ finder: inout LineFinder
    ) -> Int? {
        while nextMatchIndex == matchOffsets.count {
            guard searchedEnd < bytes.count else { return nil }
            matchOffsets.removeAll(keepingCapacity: true)
            nextMatchIndex = 0
            searchedEnd = unsafe finder.appendMatches(
                in: bytes, from: searchedEnd, to: &matchOffsets)
        }
        return matchOffsets[nextMatchIndex]
    }
}
