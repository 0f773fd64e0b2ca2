import GrepvineDistCore

/// A list of any size (docs/design/data-types.md). An operation that throws changes nothing.
///
/// The root record of a chunked list holds the elements at both ends, so that a push or pop writes
/// a few kilobytes. In memory, these ends are unstored chunks.
///
/// The root record begins with a line of four numbers: the size of the chunk index, the size of the
/// head, and the element count and size of all chunks. One line per chunk follows, and then the
/// head and the tail. Header and index lines begin with a tab, which no element line does.
struct ListValue: Sendable {
    /// An occurrence of an element.
    struct Match {
        let index: Int
        fileprivate let chunk: Int
        fileprivate let line: Range<Int>
    }

    private typealias Codec = CollectionTextCodec

    private(set) var index = ChunkIndex<NoSortKey>()
    private var context: CollectionContext
    private var isModified = false

    /// Opens a list for reading. A missing key is an empty list.
    init(_ value: StoredValue?, _ context: AtomicCommand.Context) throws(CommandFailure) {
        self.context = CollectionContext(value, context)
        guard let value else { return }
        guard value.contentType.unchunked == .list else { throw .wrongType }
        if case .list(let list)? = value.parsed {
            index = list.index
        } else if value.contentType.isChunked {
            index = try Self.index(ofRoot: value.bytes)
        } else {
            index = ChunkIndex(Codec.terminated(value.bytes))
        }
    }

    /// Opens a list for changes in place. The caller must call `store`, even after an error.
    init(taking value: inout StoredValue?, _ context: AtomicCommand.Context) throws(CommandFailure)
    {
        try self.init(value, context)
        value?.parsed = nil
    }

    /// Stores the list, and keeps the key's expiry. An empty list deletes the key.
    mutating func store(in value: inout StoredValue?) {
        guard isModified else {
            value?.parsed = .list(self)
            return
        }
        let isChunked = !context.fitsInRecord(bytes: index.bytes) || index.hasStoredChunks
        if !isChunked, index.chunks.count > 1, let text = try? text() { index = ChunkIndex(text) }
        value.replace(with: count == 0 ? nil : .list(self), isChunked ? .chunkedList : .list)
    }

    var count: Int { index.elements }

    func elements(_ indexes: Range<Int>) throws(CommandFailure) -> [CollectionElement] {
        var found: [CollectionElement] = []
        try index.read(indexes, context.chunks, maxLoadSize: context.maxLoadSize) {
            Codec.decode($0, into: &found)
        }
        return found
    }

    /// Returns all elements as the text of an unchunked list.
    func text() throws(CommandFailure) -> [UInt8] { try text(0..<count) }

    func text(_ indexes: Range<Int>) throws(CommandFailure) -> [UInt8] {
        var text: [UInt8] = []
        try index.read(indexes, context.chunks, maxLoadSize: context.maxLoadSize) { text += $0 }
        return text
    }

    /// Returns the first occurrences of an element, in the order of the search.
    ///
    /// - Parameter maxLength: The number of elements to compare at most.
    func matches(
        of element: [UInt8], fromHead: Bool, limit: Int, maxLength: Int = .max
    ) throws(CommandFailure) -> [Match] {
        var found = [Match]()
        var visited = 0
        for step in index.chunks.indices {
            guard found.count < limit, visited < maxLength else { break }
            let chunk = fromHead ? step : index.chunks.count - 1 - step
            let text = try index.text(chunk, context.chunks)
            let size = index.chunks[chunk].elements
            var matches = [Match]()
            var offset = 0
            var rank = fromHead ? visited : count - visited - size
            while !fromHead || found.count + matches.count < limit,
                let line = Codec.line(of: element, in: text, from: offset)
            {
                rank += Codec.count(Codec.lineFeed, in: text, offset..<line.lowerBound)
                matches.append(Match(index: rank, chunk: chunk, line: line))
                rank += 1
                offset = line.upperBound
            }
            found += fromHead ? matches : matches.reversed()
            visited += size
        }
        return found.prefix(limit).filter {
            (fromHead ? $0.index : count - 1 - $0.index) < maxLength
        }
    }

    // MARK: Changes

    /// Adds elements at one end, one after another.
    mutating func push(_ elements: [[UInt8]], atHead: Bool) throws(CommandFailure) {
        var lines: [UInt8] = []
        lines.reserveCapacity(elements.reduce(0) { $0 + $1.count + 1 })
        for step in elements.indices {
            let element = elements[atHead ? elements.count - 1 - step : step]
            let start = lines.count
            Codec.append(CollectionElement(element), to: &lines)
            try context.checkSize(ofLine: lines.count - start)
        }
        try push(lines: lines, atHead: atHead)
    }

    mutating func push(lines: [UInt8], atHead: Bool) throws(CommandFailure) {
        guard !lines.isEmpty else { return }
        let end = atHead ? 0 : index.chunks.count - 1
        guard !index.chunks.isEmpty, index.isNew(end) else {
            let chunk = atHead ? 0 : index.chunks.count
            index.insertChunk(lines, at: chunk)
            return didGrow(chunk)
        }
        let offset = atHead ? 0 : index.chunks[end].bytes
        try index.replace(offset..<offset, of: end, with: lines, context.chunks)
        didGrow(end)
    }

    mutating func insert(_ element: [UInt8], beside match: Match, after: Bool)
        throws(CommandFailure)
    {
        let offset = after ? match.line.upperBound : match.line.lowerBound
        try replace(offset..<offset, of: match.chunk, with: element)
    }

    mutating func replace(at position: Int, with element: [UInt8]) throws(CommandFailure) {
        let (chunk, line) = try index.line(at: position, context.chunks)
        try replace(line, of: chunk, with: element)
    }

    private mutating func replace(_ range: Range<Int>, of chunk: Int, with element: [UInt8])
        throws(CommandFailure)
    {
        let line = Codec.line(CollectionElement(element))
        guard !line.elementsEqual(try index.text(chunk, context.chunks)[range]) else { return }
        try context.checkSize(ofLine: line.count)
        try index.replace(range, of: chunk, with: line, context.chunks)
        didGrow(chunk)
    }

    mutating func remove(_ indexes: Range<Int>) throws(CommandFailure) {
        try index.remove(indexes, context.chunks)
        if !indexes.isEmpty { isModified = true }
    }

    mutating func remove(_ matches: [Match]) throws(CommandFailure) {
        let order = matches.sorted {
            ($0.chunk, $0.line.lowerBound) > ($1.chunk, $1.line.lowerBound)
        }
        for match in order {
            try index.replace(match.line, of: match.chunk, with: [], context.chunks)
            isModified = true
        }
    }

    /// Removes the selected elements of one chunk. If the list has no chunk of that name, pushes or
    /// pops may have moved its elements, so the root and the chunks beside it take its place.
    mutating func removeElements(near name: [UInt8], where isSelected: ([UInt8]) -> Bool)
        throws(CommandFailure)
    {
        let count = index.chunks.count
        let chunks =
            index.index(ofChunk: name).map { [$0] }
            ?? (0..<count).filter { $0 < 2 || $0 >= count - 2 || index.isNew($0) }
        try index.prepare(chunks, context.chunks)
        for chunk in chunks.reversed() {
            let text = try index.text(chunk, context.chunks)
            var kept: [UInt8] = []
            for line in Codec.lineRanges(in: text) where !isSelected(Codec.element(text[line]).name)
            {
                kept += text[line]
            }
            guard kept.count < text.count else { continue }
            index.set(chunk, to: kept)
            isModified = true
        }
    }

    /// Removes the elements outside a range.
    mutating func trim(to indexes: Range<Int>) throws(CommandFailure) {
        var loaded = LoadedChunks(context.chunks)
        index.prepareToRemove(0..<indexes.lowerBound, &loaded)
        index.prepareToRemove(indexes.upperBound..<count, &loaded)
        try loaded.requireLoaded()
        try remove(indexes.upperBound..<count)
        try remove(0..<min(count, indexes.lowerBound))
    }

    // MARK: Chunks

    /// Each push rewrites the ends and the index, so the chunks grow with the list.
    private var chunkSize: Int {
        guard let size = context.chunkSize else { return .max / 4 }
        return min(size, max(size / 4, ChunkedWrite.bestChunkSize(for: index.bytes)))
    }

    private mutating func didGrow(_ chunk: Int) {
        isModified = true
        if !context.fitsInRecord(bytes: index.chunks[chunk].bytes) {
            index.split(chunk, to: chunkSize)
        }
    }

    private static func index(ofRoot text: [UInt8]) throws(CommandFailure) -> ChunkIndex<NoSortKey>
    {
        var start = Codec.end(ofFirst: 1, in: text)
        let sizes = text[..<start].dropLast().split(separator: Codec.tab).map {
            Int(Int64(decimal: Array($0)) ?? -1)
        }
        guard sizes.count == 4, sizes.allSatisfy({ (0..<1 << 40).contains($0) }),
            start + sizes[0] + sizes[1] <= text.count,
            var index = ChunkIndex<NoSortKey>(text, from: &start, to: start + sizes[0])
        else { throw .corruptChunks }
        index.insertChunk(Codec.terminated(Array(text[start..<start + sizes[1]])), at: 0)
        index.insertChunk(
            Codec.terminated(Array(text[(start + sizes[1])...])), at: index.chunks.count)
        return index
    }

    /// The contents of a root record.
    struct Root {
        var head: [UInt8] = []
        var tail: [UInt8] = []
        var middle: ChunkIndex<NoSortKey>

        /// Separates the unstored chunks at both ends from the others.
        init(_ index: ChunkIndex<NoSortKey>) {
            middle = index
            var loaded = LoadedChunks(nil)
            if let last = middle.chunks.indices.last, last > 0, middle.isNew(last) {
                tail = middle.text(last, &loaded)
                middle.removeChunks(last..<last + 1)
            }
            if !middle.chunks.isEmpty, middle.isNew(0) {
                head = middle.text(0, &loaded)
                middle.removeChunks(0..<1)
            }
        }

        var text: [UInt8] {
            var lines = [UInt8]()
            var text = [UInt8]()
            middle.write(to: &lines)
            text.reserveCapacity(lines.count + head.count + tail.count + 64)
            for size in [lines.count, head.count, middle.elements, middle.bytes] {
                Codec.appendColumn(size, to: &text)
            }
            text.append(Codec.lineFeed)
            for part in [lines, head, tail] { text += part }
            return text
        }
    }

    /// Moves most of an oversized head or tail into chunks, names the unstored chunks and returns
    /// the root record. A quarter of a chunk stays at each end, but no element larger than a chunk.
    func root(adding write: inout ChunkedWrite) -> [UInt8]? {
        var root = Root(index)
        let size = chunkSize
        func tailStart(_ text: [UInt8]) -> Int {
            let start = Codec.start(ofAtLeast: size / 4, in: text)
            return text.count - start > size ? Codec.line(at: start, in: text).upperBound : start
        }
        if index.chunks.count == 1, index.isNew(0) {
            let start = tailStart(root.head)
            root.tail = Array(root.head[start...])
            root.head = Array(root.head[..<start])
        }
        if root.head.count > size + size / 4 {
            let line = Codec.line(at: Codec.start(ofLineAt: size / 4, in: root.head), in: root.head)
            let end = line.upperBound > size ? line.lowerBound : line.upperBound
            root.middle.insertChunk(Array(root.head[end...]), at: 0)
            root.head.removeSubrange(end...)
        }
        if root.tail.count > size + size / 4 {
            let start = tailStart(root.tail)
            root.middle.insertChunk(Array(root.tail[..<start]), at: root.middle.chunks.count)
            root.tail.removeSubrange(..<start)
        }
        guard root.middle.hasNewChunks else { return nil }
        root.middle.split(to: size)
        root.middle.name { write.add($0, .chunk, origin: $1) }
        return root.text
    }
}
