/// Iterates over the hit lines of one document: those that match or, in an inverted search, those
/// that do not.
struct HitLineIterator {
    let isInverted: Bool
    /// The start offset of the next line to examine.
    private var index = 0
    /// A byte offset in the next matching line of the current batch, which ends at `searchedEnd`.
    private var nextOffset: Int?
    /// The offsets in the batch's other matching lines, in descending order. Most batches have
    /// none, so a small document needs no allocation.
    private var laterOffsets: [Int] = []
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
            nextOffset = laterOffsets.popLast()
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
        guard isInverted else { return unsafe finder.count(in: bytes, upTo: limit) }
        var count = 0
        while count < limit, unsafe next(in: bytes, &finder) != nil { count += 1 }
        return count
    }

    /// Returns an offset in the first matching line at or after `index`.
    private mutating func nextMatch(
        in bytes: UnsafeRawBufferPointer, _ finder: inout LineFinder
    ) -> Int? {
        while nextOffset == nil, searchedEnd < bytes.count {
            unsafe searchBatch(in: bytes, &finder)
            nextOffset = finder.spareOffsets.first
            if finder.spareOffsets.count > 1 {
                laterOffsets.append(contentsOf: finder.spareOffsets.dropFirst().reversed())
            }
        }
        return nextOffset
    }

    /// Searches some more lines, and leaves an offset in each matching one in `spareOffsets`.
    private mutating func searchBatch(in bytes: UnsafeRawBufferPointer, _ finder: inout LineFinder)
    {
        var offsets = exchange(&finder.spareOffsets, with: [])
        if !offsets.isEmpty { offsets.removeAll(keepingCapacity: true) }
        searchedEnd = unsafe finder.appendMatches(in: bytes, from: searchedEnd, to: &offsets)
        swap(&offsets, &finder.spareOffsets)
    }
}
