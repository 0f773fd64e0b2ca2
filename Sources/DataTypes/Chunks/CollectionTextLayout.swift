package import GrepvineDistCore

/// The text of a chunked collection as a sequence of parts, for reading it page by page. A part is
/// either a chunk or bytes stored under the collection's own key.
package struct CollectionTextLayout {
    private enum Part {
        case inline([UInt8])
        /// One chunk. Its first `droppedLines` lines are skipped, because they are entries that
        /// were trimmed from a stream. The patch is encoded, because a page needs only a few.
        case chunk(
            name: [UInt8], size: Int, lines: Int, droppedLines: Int, patch: ArraySlice<UInt8>)

        var size: Int {
            switch self {
            case .inline(let bytes): bytes.count
            case .chunk(_, let size, _, _, _): size
            }
        }
    }

    /// The maximum number of parts in one page. It bounds the work for a root whose sizes are
    /// false.
    private static let maxPartsPerPage = 1024

    private let parts: [Part]

    /// Creates the layout from `root`, the record under a chunked collection's own key. Returns nil
    /// if that record is invalid.
    package init?(_ root: CollectionPageRequest.Root) {
        let value = StoredValue(root.bytes, root.contentType)
        guard root.contentType.isChunked, let form = value.parsedForm(.inspection) else {
            return nil
        }
        switch form {
        case .list(let list):
            let root = ListValue.Root(list.index)
            parts = [.inline(root.head)] + Self.parts(root.middle) + [.inline(root.tail)]
        case .table(let table):
            parts = table.type == .sortedSet ? Self.parts(table.byScore) : Self.parts(table.byName)
        case .stream(let stream): parts = Self.parts(stream)
        case .omitted: return nil
        }
    }

    /// Creates the layout of a collection that is not chunked, which has a single part.
    package init(unchunked text: [UInt8]) { parts = [.inline(text)] }

    private static func parts(_ stream: StreamValue) -> [Part] {
        var all = [Part.inline(stream.header)]
        for var group in stream.groups {
            let pending = group.pending
            group.pending = PendingEntryList()
            all.append(.inline(StreamValue.line(of: group)))
            all += parts(pending.chunkIndex) + [.inline(pending.lines)]
        }
        all += parts(stream.chunkIndex, droppedLines: stream.trimmedInFirstChunk)
        return all + [.inline(stream.lines)]
    }

    private static func parts<Position>(
        _ index: ChunkIndex<Position>, droppedLines: Int = 0
    ) -> [Part] {
        zip(index.names, index.chunks).enumerated().map { offset, chunk in
            .chunk(
                name: chunk.0, size: chunk.1.bytes, lines: chunk.1.elements,
                droppedLines: offset == 0 ? droppedLines : 0, patch: index.encodedPatch(offset))
        }
    }

    package var indices: Range<Int> { parts.indices }

    package func lineCount(ofPart index: Int) -> Int {
        switch parts[index] {
        case .inline(let text):
            let isUnterminated = !text.isEmpty && text.last != CollectionTextCodec.lineFeed
            return CollectionTextCodec.count(text) + (isUnterminated ? 1 : 0)
        case .chunk(_, _, let lines, let droppedLines, _):
            return min(max(0, lines &- droppedLines), 1 << 40)
        }
    }

    /// Returns the number of bytes that a part contributes to the text. Returns nil for a chunk
    /// with trimmed entries, whose size the root does not record.
    package func byteCount(ofPart index: Int) -> Int? {
        if case .chunk(_, _, _, let droppedLines, _) = parts[index], droppedLines > 0 { return nil }
        return min(max(0, parts[index].size), 1 << 40)
    }

    /// Returns the lines of a part that are not in its chunk, but in the chunk's patch.
    package func addedLines(ofPart index: Int) -> [UInt8] {
        guard case .chunk(_, _, _, _, let patch) = parts[index] else { return [] }
        return ChunkPatch(patch)?.lines ?? []
    }

    /// Returns which parts of the collection (chunks or inline bytes) form the page that starts at
    /// `cursor`: as many as fit into `maxBytes`, but at least `minCount`.
    package func range(from cursor: Int, maxBytes: Int, minCount: Int) -> Range<Int> {
        let start = min(cursor, parts.count)
        var end = start
        var remaining = maxBytes
        let limit = min(parts.count, start + Self.maxPartsPerPage)
        while end < limit, parts[end].size <= remaining || end - start < minCount {
            remaining -= max(0, min(parts[end].size, remaining))
            end += 1
        }
        return start..<end
    }

    package func chunkNames(in range: Range<Int>) -> [[UInt8]] {
        parts[range].compactMap { if case .chunk(let name, _, _, _, _) = $0 { name } else { nil } }
    }

    /// Concatenates a range of the collection's parts (chunks or inline bytes) into a page. Returns
    /// nil if a chunk is missing or its size differs from the size in the chunk index.
    package func page(_ range: Range<Int>, chunk: ([UInt8]) -> [UInt8]?) -> CollectionPage? {
        var bytes: [UInt8] = []
        for part in parts[range] {
            switch part {
            case .inline(let text): bytes += text
            case .chunk(let name, let size, _, let droppedLines, let patch):
                guard let stored = chunk(name), let text = ChunkPatch(patch)?.applied(to: stored),
                    !text.isEmpty, text.count == size
                else { return nil }
                bytes += text[CollectionTextCodec.end(ofFirst: droppedLines, in: text)...]
            }
        }
        let next = range.upperBound < parts.count ? range.upperBound : nil
        return CollectionPage(bytes: bytes, next: next)
    }
}
