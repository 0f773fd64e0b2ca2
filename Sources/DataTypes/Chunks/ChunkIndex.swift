import GrepvineDistCore

/// The sort key that determines which chunk holds an element of a chunked collection.
protocol ChunkSortKey: Comparable, Hashable, Sendable {
    init(_ element: CollectionElement)
    /// Decodes a position from its `encoded` form. Invalid input yields an arbitrary position.
    init(encoded: ArraySlice<UInt8>)
    /// The position as stored in the root record (the record under the collection's own key, which
    /// lists its chunks). It contains no line feed.
    var encoded: [UInt8] { get }
    /// Returns a position with a short encoding that is above `previous` and not above this one.
    func shortened(above previous: Self) -> Self
    /// Whether the lines of a chunk always have distinct positions in ascending order.
    static var hasOrderedLines: Bool { get }
}

extension ChunkSortKey {
    static var hasOrderedLines: Bool { false }

    func shortened(above previous: Self) -> Self { self }
}

/// A position given by the hash of an element's name. It is below 2^48, so every client can
/// represent it as a SCAN cursor. The hash is part of the storage format and must not change.
struct NameHashSortKey: ChunkSortKey {
    let number: UInt64

    init(number: UInt64) { self.number = number }

    init(_ name: [UInt8]) { number = unsafe FastHash.hash(name.span.bytes, seed: 0) >> 16 }

    init(_ element: CollectionElement) { self.init(element.name) }

    init(encoded: ArraySlice<UInt8>) {
        number = encoded.reduce(0) { $0 &* 10 &+ UInt64($1 &- 48) }
    }

    /// Parses a SCAN cursor. Returns nil if the argument is not a valid cursor.
    init?(cursor argument: [UInt8]) {
        guard (1...15).contains(argument.count), argument.allSatisfy({ (48...57).contains($0) })
        else { return nil }
        self.init(encoded: argument[...])
    }

    var encoded: [UInt8] { Array(String(number).utf8) }

    static func < (left: Self, right: Self) -> Bool { left.number < right.number }
}

extension ScoredMember: ChunkSortKey {
    init(encoded: ArraySlice<UInt8>) { self.init(CollectionTextCodec.element(encoded)) }

    var encoded: [UInt8] { Array(CollectionTextCodec.encode([element]).dropLast()) }

    /// Keeps only as much of the member as tells it from `previous`, so that large members do not
    /// fill the root record.
    func shortened(above previous: ScoredMember) -> ScoredMember {
        guard score == previous.score else { return ScoredMember(member: [], score: score) }
        let shared = zip(member, previous.member).prefix { $0 == $1 }.count
        return ScoredMember(member: Array(member.prefix(shared + 1)), score: score)
    }
}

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
        /// The byte range of the chunk's line in the root record. The line has the name, element
        /// count, size and lower bound, each preceded by a tab. Empty if the chunk is not stored
        /// yet.
        fileprivate var line: Range<Int> = 0..<0
        fileprivate var new: UnstoredChunk?
    }

    /// The contents of a chunk that is not stored yet.
    fileprivate struct UnstoredChunk: Hashable, Sendable {
        let first: Position
        let text: [UInt8]
        var name: [UInt8] = []
    }

    private(set) var chunks: [Chunk] = []
    /// The text of the root record: the record under the collection's own key, which lists its
    /// chunks.
    private var record: [UInt8] = []

    init() {}

    /// Creates an index with all of `text` in one chunk, which is not stored yet.
    init(_ text: [UInt8]) {
        guard !text.isEmpty else { return }
        let line = text[..<CollectionTextCodec.end(ofFirst: 1, in: text)]
        chunks = [Self.chunk(text, from: Position(CollectionTextCodec.element(line)))]
    }

    private static func chunk(_ text: [UInt8], from first: Position) -> Chunk {
        Chunk(
            elements: CollectionTextCodec.count(text), bytes: text.count,
            new: UnstoredChunk(first: first, text: text))
    }

    var elements: Int { chunks.reduce(0) { $0 + $1.elements } }

    var bytes: Int { chunks.reduce(0) { $0 + $1.bytes } }

    func isNew(_ index: Int) -> Bool { chunks[index].new != nil }

    var hasNewChunks: Bool { chunks.contains { $0.new != nil } }

    /// The names of the stored chunks; see `InternalKey.chunk`.
    var names: [[UInt8]] { chunks.indices.compactMap(name) }

    private func name(_ index: Int) -> [UInt8]? {
        let chunk = chunks[index]
        guard chunk.new == nil else { return nil }
        return Array(record[(chunk.line.lowerBound + 1)...].prefix { $0 != Self.tab })
    }

    /// Returns the lowest position (the sort key of an element) that a chunk covers. Only the first
    /// chunk can hold elements below its lower bound.
    func lowerBound(_ index: Int) -> Position {
        let chunk = chunks[index]
        if let new = chunk.new { return new.first }
        var start = chunk.line.lowerBound
        for _ in 0..<3 {
            start += 1
            while record[start] != Self.tab { start += 1 }
        }
        return Position(encoded: record[(start + 1)..<(chunk.line.upperBound - 1)])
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
            if lowerBound(middle) <= position { low = middle + 1 } else { high = middle }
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
        chunks[index] = Self.chunk(text, from: lowerBound(index))
    }

    /// Groups lines by the index of the chunk whose range covers them.
    func linesByChunk(_ text: [UInt8]) -> [Int: [UInt8]] {
        var lines: [Int: [UInt8]] = [:]
        for line in CollectionTextCodec.lineRanges(in: text) {
            let position = Position(CollectionTextCodec.element(text[line]))
            lines[index(of: position), default: []] += text[line]
        }
        return lines
    }

    /// Appends a chunk after all others.
    mutating func append(_ text: [UInt8]) { chunks += Self(text).chunks }

    mutating func removeFirst(_ count: Int) { chunks.removeFirst(count) }

    /// Splits the unstored chunks that are larger than twice `size`.
    mutating func split(to size: Int) {
        let isOversized = { (chunk: Chunk) in chunk.new != nil && chunk.bytes > 2 * size }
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
            chunks.append(chunk(text, from: start == 0 ? min(new.first, first) : first))
            start = end
        }
        return chunks
    }

    private static func split(_ new: UnstoredChunk, to size: Int) -> [Chunk] {
        let elements = CollectionTextCodec.decode(new.text).map {
            (position: Position($0), element: $0)
        }
        .sorted { $0.position < $1.position }
        var chunks: [Chunk] = []
        var text: [UInt8] = []
        // The first chunk of an index can hold elements below its lower bound.
        var first = min(new.first, elements.first?.position ?? new.first)
        var last: Position?
        for (position, element) in elements {
            // Elements with the same position (sort key) must stay in the same chunk.
            if text.count >= size, let last, position != last {
                chunks.append(Self.chunk(text, from: first))
                (text, first) = ([], position.shortened(above: last))
            }
            text += CollectionTextCodec.encode([element])
            last = position
        }
        return chunks + [Self.chunk(text, from: first)]
    }

    /// Assigns a name to each chunk that is not stored yet.
    mutating func name(_ name: (_ text: [UInt8]) -> [UInt8]?) {
        for index in chunks.indices {
            guard let new = chunks[index].new, let name = name(new.text) else { continue }
            chunks[index].new?.name = name
        }
    }

    // MARK: Encoding

    private static var tab: UInt8 { CollectionTextCodec.tab }
    /// Exclusive upper bound on a chunk's element count and size in bytes. A stored chunk index
    /// with a number that large is corrupt.
    private static var maxChunkSize: Int { 1 << 40 }

    /// Appends one line per chunk to `text`.
    func write(to text: inout [UInt8]) {
        for chunk in chunks {
            guard let new = chunk.new else {
                text += record[chunk.line]
                continue
            }
            text.append(Self.tab)
            text += new.name
            text += "\t\(chunk.elements)\t\(chunk.bytes)\t".utf8
            text += new.first.encoded
            text.append(CollectionTextCodec.lineFeed)
        }
    }

    /// Parses `count` lines of a stored chunk index, one per chunk, from offset `start` in
    /// `record`. By default it parses all remaining lines.
    ///
    /// - Returns: nil if a line is malformed or missing.
    init?(_ record: [UInt8], from start: inout Int, count: Int = .max) {
        self.record = record
        while start < record.count, chunks.count < count {
            let lowerBound = start
            // The number of fields read so far from this chunk's line, and the chunk's element
            // count and size.
            var (fields, elements, bytes) = (0, 0, 0)
            while fields < 4 {
                guard start < record.count, record[start] == Self.tab else { return nil }
                start += 1
                fields += 1
                while start < record.count, record[start] != Self.tab, fields < 4 {
                    let digit = Int(record[start] &- 48)
                    switch fields {
                    case 1: break
                    case _ where digit > 9 || max(elements, bytes) >= Self.maxChunkSize: return nil
                    case 2: elements = elements &* 10 &+ digit
                    default: bytes = bytes &* 10 &+ digit
                    }
                    start += 1
                }
            }
            while start < record.count, record[start] != CollectionTextCodec.lineFeed { start += 1 }
            guard start < record.count, max(elements, bytes) < Self.maxChunkSize else { return nil }
            start += 1
            chunks.append(Chunk(elements: elements, bytes: bytes, line: lowerBound..<start))
        }
        guard count == .max || chunks.count == count else { return nil }
    }
}

/// The chunks loaded for a command, and the names of those that it requested but that are not
/// loaded. If any chunk is missing, the command's result is discarded and the command is retried
/// after loading them.
struct LoadedChunks {
    private let texts: [[UInt8]: [UInt8]]
    private(set) var missing: [[UInt8]] = []
    private var requested: Set<[UInt8]> = []

    init(_ texts: [[UInt8]: [UInt8]]) { self.texts = texts }

    mutating func text(of name: [UInt8]) -> [UInt8] {
        if let text = texts[name] { return text }
        if requested.insert(name).inserted { missing.append(name) }
        return []
    }
}
