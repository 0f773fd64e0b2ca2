import GrepvineDistCore

/// The chunk names in the root record of a collection of any type. A name is the first field of
/// each line that begins with a tab, except the first line.
extension ChunkedList {
    /// Returns the chunk names that a root record lists.
    package static func names(in text: [UInt8]) -> [[UInt8]] {
        guard text.first == CollectionTextCodec.tab else { return [] }
        return nameRanges(in: text, from: 0, to: text.count).map { Array(text[$0]) }
    }

    /// Returns the names of the chunks that the `old` version of a collection's record lists but
    /// the `new` version does not. Names are compared by hash, so a collision leaves a chunk to the
    /// orphan collector.
    package static func names(in old: [UInt8], missingFrom new: [UInt8]) -> [[UInt8]] {
        // Skip the lines that the old and new records share at their start and end.
        var (start, end) = old.commonEnds(with: new)
        while start > 0, old[start - 1] != CollectionTextCodec.lineFeed { start -= 1 }
        // A line that begins where the common end does may begin there in only one record.
        end = max(0, end - 1)
        func hash(_ name: Range<Int>, in text: [UInt8]) -> UInt64 {
            unsafe FastHash.hash(text.span.bytes.extracting(name), seed: 0)
        }
        let remaining = Set(
            nameRanges(in: new, from: start, to: new.count - end).map { hash($0, in: new) })
        return nameRanges(in: old, from: start, to: old.count - end)
            .filter { !remaining.contains(hash($0, in: old)) }.map { Array(old[$0]) }
    }

    /// Returns the byte ranges of the names on the lines that begin in `start..<end`.
    private static func nameRanges(in record: [UInt8], from start: Int, to end: Int) -> [Range<Int>]
    {
        let text = unsafe record.span.bytes
        var names: [Range<Int>] = []
        var start = start > 0 ? start : text.lineFeedOffset(from: 0) + 1
        while start < end, text[start] == CollectionTextCodec.tab {
            let lineEnd = text.lineFeedOffset(from: start)
            var nameEnd = start + 1
            while nameEnd < lineEnd, text[nameEnd] != CollectionTextCodec.tab { nameEnd += 1 }
            // A client can store elements that begin with a tab and are too long for a chunk's key.
            let name = start + 1..<nameEnd
            if !name.isEmpty, name.count <= ChunkBuilder.maxNameLength { names.append(name) }
            start = lineEnd + 1
        }
        return names
    }
}
