import GrepvineDistCore

/// The ordered list of a collection's chunks, as stored in its root record. Each chunk holds the
/// elements from its lower bound up to that of the next chunk. The first chunk also holds any
/// elements below its lower bound.
///
/// A collection can have hundreds of chunks while most commands access one or two, so a chunk's
/// name and lower bound are parsed on demand.
struct ChunkIndex<Position: ChunkSortKey>: Hashable, Sendable {
    struct Chunk: Hashable, Sendable {
        let elements: Int
        let bytes: Int
        fileprivate var contents: Contents

        fileprivate var new: UnstoredChunk? {
            if case .unstored(let chunk) = contents { chunk } else { nil }
        }

        fileprivate var isNew: Bool { if case .unstored = contents { true } else { false } }
    }

    fileprivate enum Contents: Hashable, Sendable {
        /// The byte range of the chunk's line in the root record, and the offset of its last field.
        /// The line has the name, element count, size and lower bound, each preceded by a tab.
        case stored(line: Range<Int>, lowerBound: Int)
        indirect case unstored(UnstoredChunk)
    }

    /// The contents of a chunk that is not stored yet.
    fileprivate struct UnstoredChunk: Hashable, Sendable {
        let first: Position
        let text: [UInt8]
        /// The name of the stored chunk that this one replaces, if any.
        var origin: [UInt8]?
        var name: [UInt8] = []
    }

    private struct Replacement: Hashable, Sendable {
        let index: Int
        let text: [UInt8]
    }

    private(set) var chunks: [Chunk] = []
    /// The text of the root record: the record under the collection's own key, which lists its
    /// chunks.
    private var record: [UInt8] = []
    /// The replacements that `commit` will make, in order.
    private var staged: [Replacement] = []

    init() {}

    /// Creates an index with all of `text` in one chunk, which is not stored yet.
    init(_ text: [UInt8]) {
        guard !text.isEmpty else { return }
        let line = text[..<CollectionTextCodec.end(ofFirst: 1, in: text)]
        chunks = [Self.chunk(text, from: Position(CollectionTextCodec.element(line)))]
    }

    private static func chunk(_ text: [UInt8], from first: Position, origin: [UInt8]? = nil)
        -> Chunk
    {
        Chunk(
            elements: CollectionTextCodec.count(text), bytes: text.count,
            contents: .unstored(UnstoredChunk(first: first, text: text, origin: origin)))
    }

    var elements: Int { chunks.reduce(0) { $0 + $1.elements } }

    var bytes: Int { chunks.reduce(0) { $0 + $1.bytes } }

    func isNew(_ index: Int) -> Bool { chunks[index].isNew }

    var hasNewChunks: Bool { chunks.contains { $0.isNew } }

    /// The names of the stored chunks; see `InternalKey.chunk`.
    var names: [[UInt8]] { chunks.indices.compactMap(name) }

    private func name(_ index: Int) -> [UInt8]? {
        guard case .stored(let line, _) = chunks[index].contents else { return nil }
        return Array(record[(line.lowerBound + 1)...].prefix { $0 != Self.tab })
    }

    /// Returns the lowest position (the sort key of an element) that a chunk covers. Only the first
    /// chunk can hold elements below its lower bound.
    func lowerBound(_ index: Int) -> Position {
        switch chunks[index].contents {
        case .stored(let line, let start): Position(encoded: record[start..<line.upperBound - 1])
        case .unstored(let new): new.first
        }
    }

    /// Returns the lines of a chunk, or no bytes if the chunk does not exist or is not loaded.
    func text(_ index: Int, _ loadedChunks: inout LoadedChunks) -> [UInt8] {
        guard index < chunks.count else { return [] }
        if let new = chunks[index].new { return new.text }
        return loadedChunks.text(of: name(index) ?? [])
    }

    /// Returns the index of the chunk whose range covers the position.
    func index(of position: Position) -> Int {
        var (low, high) = (0, chunks.count)
        while low < high {
            let middle = (low + high) / 2
            let isBelow =
                switch chunks[middle].contents {
                case .stored(let line, let start):
                    position.isBelow(encoded: record[start..<line.upperBound - 1])
                case .unstored(let new): position < new.first
                }
            if isBelow { high = middle } else { low = middle + 1 }
        }
        return max(0, low - 1)
    }

    /// Replaces the lines of a chunk. An empty chunk is removed, and a neighbour takes over its
    /// range.
    mutating func set(_ index: Int, to text: [UInt8]) {
        // The index is empty if the same command has already removed its last chunk.
        guard index < chunks.count else {
            if !text.isEmpty { self = Self(text) }
            return
        }
        guard !text.isEmpty else {
            chunks.remove(at: index)
            return
        }
        let origin = chunks[index].new?.origin ?? name(index)
        let bound = lowerBound(index).adjusted(toChunk: text)
        chunks[index] = Self.chunk(text, from: bound, origin: origin)
    }

    /// Records a call of `set` for `commit` to make. A command can therefore be abandoned when it
    /// finds a chunk missing, without having copied the index.
    mutating func stage(_ index: Int, to text: [UInt8]) {
        staged.append(Replacement(index: index, text: text))
    }

    var hasStagedChunks: Bool { !staged.isEmpty }

    /// The number of chunks after `commit`. It uses no key path, which would be built at run time.
    var stagedCount: Int { chunks.count - staged.count { $0.text.isEmpty } }

    /// The size in bytes of the largest chunk that `commit` will set.
    var maxStagedSize: Int { staged.reduce(0) { max($0, $1.text.count) } }

    mutating func commit() {
        let replacements = staged
        staged = []
        for replacement in replacements { set(replacement.index, to: replacement.text) }
    }

    /// Groups lines by the index of the chunk whose range covers them.
    func linesByChunk(_ text: [UInt8]) -> [Int: [UInt8]] {
        var lines: [Int: [UInt8]] = [:]
        for line in CollectionTextCodec.lineRanges(in: text) {
            let position = Position(line: line, in: text)
            lines[index(of: position), default: []] += text[line]
        }
        return lines
    }

    /// Appends a chunk after all others.
    mutating func append(_ text: [UInt8]) { chunks += Self(text).chunks }

    mutating func removeFirst(_ count: Int) { chunks.removeFirst(count) }

    /// Splits the unstored chunks that are larger than twice `size`.
    mutating func split(to size: Int) {
        let isOversized = { (chunk: Chunk) in chunk.isNew && chunk.bytes > 2 * size }
        guard chunks.contains(where: isOversized) else { return }
        chunks = chunks.flatMap { chunk in
            guard isOversized(chunk), let new = chunk.new else { return [chunk] }
            return Position.hasOrderedLines ? Self.cut(new, to: size) : Self.split(new, to: size)
        }
    }

    /// Splits ordered lines, decoding only the first line of each new chunk.
    private static func cut(_ new: UnstoredChunk, to size: Int) -> [Chunk] {
        var (chunks, start) = ([Chunk](), 0)
        while start < new.text.count {
            let last = min(start + max(1, size), new.text.count) - 1
            let end = CollectionTextCodec.end(ofFirst: 1, in: new.text, from: last)
            let text = Array(new.text[start..<end])
            let line = text[..<CollectionTextCodec.end(ofFirst: 1, in: text)]
            let first = Position(CollectionTextCodec.element(line))
            let bound = start == 0 ? min(new.first, first) : first
            chunks.append(chunk(text, from: bound, origin: new.origin))
            start = end
        }
        return chunks
    }

    private static func split(_ new: UnstoredChunk, to size: Int) -> [Chunk] {
        let lineFeed = CollectionTextCodec.lineFeed
        let lines: [UInt8] = new.text.last == lineFeed ? new.text : new.text + [lineFeed]
        var elements: [(position: Position, line: Range<Int>)] =
            CollectionTextCodec.lineRanges(in: lines).map { (Position(line: $0, in: lines), $0) }
        elements.sort { $0.position < $1.position }
        var chunks: [Chunk] = []
        var text: [UInt8] = []
        // The first chunk of an index can hold elements below its lower bound.
        var first = min(new.first, elements.first?.position ?? new.first)
        var last: Position?
        for (position, line) in elements {
            // Elements with the same position (sort key) must stay in the same chunk.
            if text.count >= size, let last, position != last {
                chunks.append(Self.chunk(text, from: first))
                (text, first) = ([], position.shortened(above: last))
            }
            text += lines[line]
            last = position
        }
        return chunks + [Self.chunk(text, from: first)]
    }

    /// Assigns a name to each chunk that is not stored yet.
    mutating func name(_ name: (_ text: [UInt8], _ origin: [UInt8]?) -> [UInt8]?) {
        for index in chunks.indices {
            guard var new = chunks[index].new, let name = name(new.text, new.origin) else {
                continue
            }
            new.name = name
            chunks[index].contents = .unstored(new)
        }
    }

    // MARK: Encoding

    private static var tab: UInt8 { CollectionTextCodec.tab }
    /// Exclusive upper bound on a chunk's element count and size in bytes. A stored chunk index
    /// with a number that large is corrupt.
    private static var maxChunkSize: Int { 1 << 40 }

    /// Appends one line per chunk to `text`.
    func write(to text: inout [UInt8]) {
        // Consecutive lines of the stored index are copied together.
        var unchanged = 0..<0
        for chunk in chunks {
            switch chunk.contents {
            case .stored(let line, _) where line.lowerBound == unchanged.upperBound:
                unchanged = unchanged.lowerBound..<line.upperBound
            case .stored(let line, _):
                text += record[unchanged]
                unchanged = line
            case .unstored(let new):
                text += record[unchanged]
                unchanged = 0..<0
                text.append(Self.tab)
                text += new.name
                CollectionTextCodec.appendColumn(chunk.elements, to: &text)
                CollectionTextCodec.appendColumn(chunk.bytes, to: &text)
                text.append(Self.tab)
                text += new.first.encoded
                text.append(CollectionTextCodec.lineFeed)
            }
        }
        text += record[unchanged]
    }

    /// Parses `count` lines of a stored chunk index, one per chunk, from offset `start` in
    /// `record`. By default it parses all remaining lines.
    ///
    /// - Returns: nil if a line is malformed or missing.
    init?(_ record: [UInt8], from start: inout Int, count: Int = .max) {
        self.record = record
        let text = unsafe record.span.bytes
        var offset = start
        while offset < text.byteCount, chunks.count < count {
            let (lineStart, end) = (offset, text.lineFeedOffset(from: offset))
            guard end < text.byteCount, text[offset] == Self.tab else { return nil }
            offset += 1
            while offset < end, text[offset] != Self.tab { offset += 1 }
            guard let elements = Self.number(in: text, after: &offset, before: end),
                let bytes = Self.number(in: text, after: &offset, before: end)
            else { return nil }
            let contents = Contents.stored(line: lineStart..<end + 1, lowerBound: offset + 1)
            chunks.append(Chunk(elements: elements, bytes: bytes, contents: contents))
            offset = end + 1
        }
        guard count == .max || chunks.count == count else { return nil }
        start = offset
    }

    /// Parses the number between the tab at `offset` and the next one, to which `offset` moves.
    private static func number(in text: RawSpan, after offset: inout Int, before end: Int) -> Int? {
        var number = 0
        offset += 1
        while offset < end, text[offset] != tab {
            let digit = Int(text[offset] &- 48)
            number = number &* 10 &+ digit
            guard digit <= 9, number < maxChunkSize else { return nil }
            offset += 1
        }
        return offset < end ? number : nil
    }
}
