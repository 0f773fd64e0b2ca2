package import GrepvineDistCore

/// A list that is too large for one record (docs/design/data-types.md). The root record holds the
/// elements at both ends, in the usual text format. The elements in between are stored in *chunks*
/// of the same format, each under an `InternalKey` that is written only once. A push or pop
/// therefore writes a few kilobytes, even on a very long list.
///
/// The root record begins with a line of four numbers: the size of the chunk index, the size of the
/// head, and the element count and size of all chunks. One line per chunk follows, with its name,
/// element count and size, and then the head and the tail. Header and index lines begin with a tab,
/// which no element line does. In memory, a fifth number marks an index with unstored chunks.
package struct ChunkedList: Hashable, Sendable {
    /// The list's first elements, one per line. They are stored under the list's own key, not in a
    /// chunk.
    var head: [UInt8]
    /// The list's last elements, one per line. They are stored under the list's own key, not in a
    /// chunk.
    var tail: [UInt8]
    /// The chunk index, one line per chunk. It stays unparsed because most commands only copy it.
    private var index: [UInt8]
    private var chunkTotals = Totals()
    /// Whether the index may have chunks that a command has changed and that are not stored yet.
    private var hasUnstoredChunks = false

    /// The element count and size of all chunks.
    private struct Totals: Hashable {
        var elements = 0
        var bytes = 0
    }

    /// The maximum number of bytes of chunks that one command can load. They must fit into one
    /// network frame between nodes.
    static let maxLoadSize = 15 << 20

    private static let tab = CollectionTextCodec.tab
    private static let lineFeed = CollectionTextCodec.lineFeed

    /// Parses the record under a chunked list's own key, which holds the chunk index and the
    /// elements at both ends. Returns nil if it is malformed.
    package init?(_ text: [UInt8]) {
        guard let end = text.firstIndex(of: Self.lineFeed), end < 100,
            let sizes = Self.fields(of: text[...end])?.map({ Int64(decimal: $0) ?? -1 }),
            (4...5).contains(sizes.count), sizes.allSatisfy({ $0 >= 0 && $0 < 1 << 40 })
        else { return nil }
        let start = end + 1
        guard Int(sizes[0] + sizes[1]) <= text.count - start else { return nil }
        let (first, last) = (start + Int(sizes[0]), start + Int(sizes[0] + sizes[1]))
        index = Array(text[start..<first])
        head = Array(text[first..<last])
        tail = Array(text[last...])
        chunkTotals = Totals(elements: Int(sizes[2]), bytes: Int(sizes[3]))
        hasUnstoredChunks = sizes.count == 5
    }

    /// Returns nil if the value is not a valid chunked list.
    package init?(of value: StoredValue) {
        guard value.contentType == .chunkedList else { return nil }
        if case .list(let list)? = value.parsed {
            self = list
            return
        }
        guard let list = ChunkedList(value.bytes) else { return nil }
        self = list
    }

    private init(unchunked text: [UInt8]) {
        (head, tail, index) = (text, [], [])
    }

    /// Splits a line that begins with a tab into its tab-separated fields.
    private static func fields(of line: ArraySlice<UInt8>) -> [[UInt8]]? {
        guard line.first == tab, line.last == lineFeed else { return nil }
        return line.dropFirst().dropLast().split(separator: tab, omittingEmptySubsequences: false)
            .map { Array($0) }
    }

    package var text: [UInt8] {
        let sizes = [index.count, head.count, chunkTotals.elements, chunkTotals.bytes]
        var text: [UInt8] = []
        text.reserveCapacity(index.count + head.count + tail.count + 64)
        for size in sizes { text += "\t\(size)".utf8 }
        if hasUnstoredChunks { text += "\t1".utf8 }
        text.append(Self.lineFeed)
        text += index
        text += head
        text += tail
        return text
    }

    var count: Int {
        CollectionTextCodec.count(head) + CollectionTextCodec.count(tail) + chunkTotals.elements
    }

    var bytes: Int { head.count + tail.count + chunkTotals.bytes }

    var hasChunks: Bool { !index.isEmpty }

    /// The chunks in list order.
    var chunks: [Chunk] {
        CollectionTextCodec.lineRanges(in: index).compactMap { Chunk(line: index[$0].dropLast()) }
    }

    /// Replaces the chunk index. Empty chunks are left out.
    mutating func setChunks(_ chunks: [Chunk]) {
        let chunks = chunks.filter { $0.elements > 0 }
        (index, chunkTotals) = ([], Totals())
        hasUnstoredChunks = chunks.contains { !$0.isStored }
        add(chunks, atHead: true)
    }

    /// Stores the list in `value`: unchunked if it has no chunks left, and as nil if it is empty.
    func store(in value: inout StoredValue?) {
        guard hasChunks else {
            let text = head + tail
            value = text.isEmpty ? nil : StoredValue(text, .list, expiry: value?.expiry)
            return
        }
        value?.replace(with: .list(self))
    }

    /// Returns the list's first chunk if `atHead` is set, and otherwise its last chunk.
    func chunk(atHead: Bool) -> Chunk? {
        Chunk(line: index[line(atHead: atHead)].dropLast())
    }

    /// Returns the chunks that hold any of the `count` elements at one end, outermost first.
    func chunks(covering count: Int, atHead: Bool) -> [Chunk] {
        var remaining = count - CollectionTextCodec.count(atHead ? head : tail)
        guard remaining > 0, let outermost = chunk(atHead: atHead) else { return [] }
        guard remaining > outermost.elements else { return [outermost] }
        return (atHead ? chunks : chunks.reversed()).prefix { chunk in
            defer { remaining -= chunk.elements }
            return remaining > 0
        }
    }

    /// Returns the byte range of the first or last index line, including its line feed.
    private func line(atHead: Bool) -> Range<Int> {
        atHead
            ? 0..<(index.firstIndex(of: Self.lineFeed) ?? -1) + 1
            : (index.dropLast().lastIndex(of: Self.lineFeed) ?? -1) + 1..<index.count
    }

    /// The names of the stored chunks.
    var names: [[UInt8]] { chunks.filter(\.isStored).map(\.name) }

    /// Returns all elements as the text of an unchunked list.
    func text(with loaded: AvailableChunks) -> [UInt8] {
        chunks.reduce(into: head) { $0 += $1.text(in: loaded) ?? [] } + tail
    }

    // MARK: Chunks

    /// Moves the elements of the first or last chunk into `head` or `tail`, which are stored under
    /// the list's own key.
    mutating func inlineChunk(atHead: Bool, _ text: [UInt8]) {
        guard let chunk = chunk(atHead: atHead) else { return }
        chunkTotals.elements -= chunk.elements
        chunkTotals.bytes -= chunk.bytes
        index.removeSubrange(line(atHead: atHead))
        if atHead { head += text } else { tail.insert(contentsOf: text, at: 0) }
    }

    /// Drops up to `count` elements from `head` or `tail`, the ends of the list that are stored
    /// outside the chunks.
    ///
    /// - Returns: The number of elements that remain to be dropped.
    mutating func dropInline(_ count: Int, atHead: Bool) -> Int {
        let available = CollectionTextCodec.count(atHead ? head : tail)
        if atHead {
            head.removeSubrange(..<CollectionTextCodec.end(ofFirst: count, in: head))
        } else {
            tail.removeSubrange(CollectionTextCodec.start(ofLast: count, in: tail)...)
        }
        return max(0, count - available)
    }

    /// Drops up to `count` elements at one end of the list: first those stored outside the chunks,
    /// then entire chunks. Returns the number that remain to be dropped from the next chunk.
    mutating func dropChunks(_ count: Int, atHead: Bool) -> Int {
        var remaining = count
        while remaining > 0 {
            remaining = dropInline(remaining, atHead: atHead)
            guard remaining > 0, let chunk = chunk(atHead: atHead), chunk.elements <= remaining
            else { break }
            inlineChunk(atHead: atHead, [])
            remaining -= chunk.elements
        }
        return remaining
    }

    /// Drops `count` more elements after one end of the list and all chunks have been dropped: from
    /// the start of `tail` if `atHead` is set, otherwise from the end of `head`.
    mutating func dropFromOppositeEnd(_ count: Int, atHead: Bool) {
        if atHead {
            tail.removeSubrange(..<CollectionTextCodec.end(ofFirst: count, in: tail))
        } else {
            head.removeSubrange(CollectionTextCodec.start(ofLast: count, in: head)...)
        }
    }

    private mutating func add(_ chunks: [Chunk], atHead: Bool) {
        var lines: [UInt8] = []
        for chunk in chunks {
            chunk.write(to: &lines)
            chunkTotals.elements += chunk.elements
            chunkTotals.bytes += chunk.bytes
        }
        index.insert(contentsOf: lines, at: atHead ? 0 : index.count)
    }

    // MARK: Chunking

    /// The records to write for a chunked collection: the new chunks, which must be stored first,
    /// and the root record that lists the chunks under the collection's own key.
    package struct ChunkedWrite {
        package let value: StoredValue
        package let chunks: [NewChunk]
    }

    /// A chunk that has not been stored yet, with its key.
    package struct NewChunk {
        package let key: Key
        package let text: [UInt8]
        package let contentType: ContentType
        /// The name of the stored chunk of which this one is a changed copy, if that is known.
        package let origin: [UInt8]?
    }

    /// Moves elements of a large collection of any type into chunks; for a chunked list, those of
    /// an oversized head or tail. Returns nil if the value can be stored unchanged.
    ///
    /// - Parameters:
    ///   - version: The version of the root record, from which chunk names are derived.
    ///   - maxSize: The chunk size for the longest lists, in bytes.
    package static func splitIntoChunks(
        _ value: StoredValue, of key: Key, under version: Version, size maxSize: Int
    ) -> ChunkedWrite? {
        var list: ChunkedList
        switch value.contentType {
        case .list:
            let text = value.bytes
            guard text.count > maxSize * 5 / 2, text.last == lineFeed else { return nil }
            list = ChunkedList(unchunked: text)
        case .chunkedList:
            guard let existing = ChunkedList(of: value) else { return nil }
            list = existing
        case .stream, .chunkedStream:
            return StreamValue.splitIntoChunks(value, of: key, under: version, size: maxSize)
        default: return ChunkedTable.splitIntoChunks(value, of: key, under: version, size: maxSize)
        }
        // Each push rewrites the ends and the index, so the chunks grow with the list.
        let size = min(maxSize, max(maxSize / 4, ChunkedTable.targetChunkSize(of: list.bytes)))
        var new = ChunkBuilder(of: key, version)
        list.storeChangedChunks(size: size, &new)
        if value.contentType == .list {
            let start = CollectionTextCodec.inlineStart(in: list.head, chunkSize: size)
            list.tail = Array(list.head[start...])
            list.head.removeSubrange(start...)
        }
        if value.contentType == .list || list.head.count > size + size / 4 {
            let end = CollectionTextCodec.inlineEnd(in: list.head, chunkSize: size)
            list.add(new.split(list.head[end...], to: size), atHead: true)
            list.head.removeSubrange(end...)
        }
        if list.tail.count > size + size / 4 {
            let start = CollectionTextCodec.inlineStart(in: list.tail, chunkSize: size)
            list.add(new.split(list.tail[..<start], to: size), atHead: false)
            list.tail.removeSubrange(..<start)
        }
        guard !new.all.isEmpty, !new.hasFailed else { return nil }
        return ChunkedWrite(
            value: StoredValue(list.text, .chunkedList, expiry: value.expiry), chunks: new.all)
    }

    /// Names the unstored chunks. One that has grown to twice `size` is split.
    private mutating func storeChangedChunks(size: Int, _ new: inout ChunkBuilder) {
        guard hasUnstoredChunks else { return }
        setChunks(
            chunks.flatMap { chunk -> [Chunk] in
                guard !chunk.isStored, let text = chunk.text(in: AvailableChunks()) else {
                    return [chunk]
                }
                return new.split(text[...], to: text.count < 2 * size ? text.count : size)
            })
    }

    /// Names and collects the new chunks for one write of a collection.
    struct ChunkBuilder {
        private let key: Key
        /// The start of every name: a hash of the version, which no other write of the key has.
        private let namePrefix: [UInt8]
        private(set) var all: [NewChunk] = []
        /// Whether a chunk could not be named because the collection's key is too long.
        private(set) var hasFailed = false

        /// The maximum length of a chunk name, in bytes. Reserving this length means that, for a
        /// given collection, either the key of every chunk fits or none does.
        static let maxNameLength = 32

        init(of key: Key, _ version: Version) {
            let versionHash = FastHash.fold(version.clock.rawValue, version.origin)
            (self.key, namePrefix) = (key, Array("\(String(versionHash, radix: 36)).".utf8))
        }

        /// Adds a chunk and returns its name, or nil if it cannot be named.
        mutating func add(_ text: [UInt8], _ type: ContentType, origin: [UInt8]? = nil) -> [UInt8]?
        {
            let maxKeyLength = key.bytes.count + InternalKey.maxChunkOverhead + Self.maxNameLength
            guard maxKeyLength <= Key.maxLength else {
                hasFailed = true
                return nil
            }
            let name = namePrefix + String(all.count, radix: 36).utf8
            all.append(
                NewChunk(
                    key: InternalKey.chunk(name, of: key), text: text, contentType: type,
                    origin: origin))
            return name
        }

        /// Splits the lines of a list into chunks of at most `size` bytes. A longer line gets its
        /// own chunk.
        mutating func split(_ text: ArraySlice<UInt8>, to size: Int) -> [Chunk] {
            var rest = text
            var chunks: [Chunk] = []
            while !rest.isEmpty {
                let chunk = Array(rest.prefix(CollectionTextCodec.end(ofAtMost: size, in: rest)))
                rest = rest.dropFirst(chunk.count)
                guard let name = add(chunk, .chunk) else { return [] }
                chunks.append(Chunk(name: name, text: chunk))
            }
            return chunks
        }
    }

    /// One line of a list's chunk index: the chunk's name, element count and size.
    ///
    /// A chunk that a command has changed is *unstored* until the list is written. Such a chunk has
    /// an empty name, and its elements follow as further columns, which is possible because tabs in
    /// the data are escaped.
    package struct Chunk: Hashable, Sendable {
        /// The name from which the chunk's key is formed.
        let name: [UInt8]
        let elements: Int
        let bytes: Int
        /// The elements of an unstored chunk, separated by tabs.
        private let columns: ArraySlice<UInt8>?

        private static let tab = CollectionTextCodec.tab
        private static let lineFeed = CollectionTextCodec.lineFeed

        init(name: [UInt8], text: [UInt8]) {
            self.name = name
            (elements, bytes, columns) = (CollectionTextCodec.count(text), text.count, nil)
        }

        init(unstored text: [UInt8]) {
            (name, elements, bytes) = ([], CollectionTextCodec.count(text), text.count)
            columns = text.dropLast().map { $0 == Self.lineFeed ? Self.tab : $0 }[...]
        }

        /// Parses an index line without its line feed. Returns nil if it is malformed.
        init?(line: ArraySlice<UInt8>) {
            guard let nameEnd = line.dropFirst().firstIndex(of: Self.tab),
                let countEnd = line[(nameEnd + 1)...].firstIndex(of: Self.tab)
            else { return nil }
            let sizeEnd = line[(countEnd + 1)...].firstIndex(of: Self.tab)
            name = Array(line[line.startIndex + 1..<nameEnd])
            guard name.isEmpty == (sizeEnd != nil) else { return nil }
            elements = Self.number(line[nameEnd + 1..<countEnd])
            bytes = Self.number(line[countEnd + 1..<(sizeEnd ?? line.endIndex)])
            columns = sizeEnd.map { line[($0 + 1)...] }
        }

        /// Parses decimal digits without validation, for speed: an index can have thousands of
        /// numbers.
        private static func number(_ digits: ArraySlice<UInt8>) -> Int {
            digits.reduce(0) { $0 &* 10 &+ Int($1 &- UInt8(ascii: "0")) }
        }

        var isStored: Bool { columns == nil }

        /// Returns the chunk's elements, one per line, or nil if it is stored and not in `loaded`.
        func text(in loaded: AvailableChunks) -> [UInt8]? {
            guard let columns else { return loaded[name] }
            return columns.map { $0 == Self.tab ? Self.lineFeed : $0 } + [Self.lineFeed]
        }

        /// Appends the chunk's line to an index.
        func write(to index: inout [UInt8]) {
            index.append(Self.tab)
            index += name
            index += "\t\(elements)\t\(bytes)".utf8
            if let columns {
                index.append(Self.tab)
                index += columns
            }
            index.append(Self.lineFeed)
        }
    }
}

extension CollectionTextCodec {
    /// Returns the end of the leading lines that stay in a list's root record: a quarter of a
    /// chunk, but no line that would make them larger than a chunk.
    fileprivate static func inlineEnd(in text: [UInt8], chunkSize: Int) -> Int {
        let line = lineRanges(in: text).first { $0.upperBound >= chunkSize / 4 }
        return line.map { $0.upperBound > chunkSize ? $0.lowerBound : $0.upperBound } ?? text.count
    }

    /// Returns the start of the trailing lines that stay in the root record, as in `inlineEnd`.
    fileprivate static func inlineStart(in text: [UInt8], chunkSize: Int) -> Int {
        let start = start(ofAtLeast: chunkSize / 4, in: text)
        return text.count - start > chunkSize ? end(ofFirst: 1, in: text, from: start) : start
    }

    /// Returns the start of the shortest run of trailing lines that has at least `bytes` bytes.
    static func start(ofAtLeast bytes: Int, in text: [UInt8]) -> Int {
        var start = max(0, text.count - bytes)
        while start > 0, text[start - 1] != lineFeed { start -= 1 }
        return start
    }

    /// Returns the length of the leading lines that fit into `bytes` bytes, or of the first line if
    /// it is longer.
    fileprivate static func end(ofAtMost bytes: Int, in text: ArraySlice<UInt8>) -> Int {
        guard text.count > bytes else { return text.count }
        var end = text.startIndex + bytes
        while end > text.startIndex, text[end - 1] != lineFeed { end -= 1 }
        if end == text.startIndex {
            end = (text.firstIndex(of: lineFeed) ?? text.endIndex - 1) + 1
        }
        return end - text.startIndex
    }
}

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
