package import GrepvineDistCore

/// A list that is too large for one record (decision 0048). The root record holds the elements at
/// both ends, in the usual text format. The elements in between are stored in *chunks* of the same
/// format, each under its own key that is written only once. A push or pop therefore writes a few
/// kilobytes, even on a very long list.
///
/// The root record begins with a line of four numbers: the size of the chunk index, the size of the
/// head, and the element count and size of all chunks. One line per chunk follows, with its name,
/// element count and size, and then the head and the tail. Header and index lines begin with a tab,
/// which no element line does.
package struct LongList: Sendable {
    package struct Piece: Hashable, Sendable {
        /// The suffix that is appended to the list's key to form the chunk's key.
        let name: [UInt8]
        let elements: Int
        let bytes: Int
    }

    /// The lines of the first elements, stored in the root record.
    var head: [UInt8]
    /// The lines of the last elements, stored in the root record.
    var tail: [UInt8]
    /// The chunk index, one line per chunk. It stays unparsed because most commands only copy it.
    private var index: [UInt8]
    private var inPieces: (elements: Int, bytes: Int)

    /// The maximum number of bytes that one command can load. They must fit into one frame between
    /// nodes.
    static let mostAtOnce = 15 << 20

    private static let tab = CollectionText.tab
    private static let lineFeed = CollectionText.lineFeed

    /// Parses a root record. Returns nil if it is malformed.
    package init?(_ text: [UInt8]) {
        guard let end = text.firstIndex(of: Self.lineFeed), end < 100,
            let sizes = Self.fields(of: text[...end])?.map({ Int64(decimal: $0) ?? -1 }),
            sizes.count == 4, sizes.allSatisfy({ $0 >= 0 && $0 < 1 << 40 })
        else { return nil }
        let start = end + 1
        guard Int(sizes[0] + sizes[1]) <= text.count - start else { return nil }
        let (first, last) = (start + Int(sizes[0]), start + Int(sizes[0] + sizes[1]))
        index = Array(text[start..<first])
        head = Array(text[first..<last])
        tail = Array(text[last...])
        inPieces = (Int(sizes[2]), Int(sizes[3]))
    }

    /// Returns nil if the value is not a valid chunked list.
    package init?(of value: StoredValue) {
        guard value.contentType == .longList else { return nil }
        self.init(value.bytes)
    }

    private init(plain text: [UInt8]) {
        (head, tail, index, inPieces) = (text, [], [], (0, 0))
    }

    /// Splits a line that begins with a tab into its tab-separated fields.
    private static func fields(of line: ArraySlice<UInt8>) -> [[UInt8]]? {
        guard line.first == tab, line.last == lineFeed else { return nil }
        return line.dropFirst().dropLast().split(separator: tab, omittingEmptySubsequences: false)
            .map { Array($0) }
    }

    package var text: [UInt8] {
        let sizes = [index.count, head.count, inPieces.elements, inPieces.bytes]
        var text: [UInt8] = []
        text.reserveCapacity(index.count + head.count + tail.count + 64)
        for size in sizes { text += "\t\(size)".utf8 }
        text.append(Self.lineFeed)
        text += index
        text += head
        text += tail
        return text
    }

    var count: Int {
        CollectionText.count(head) + CollectionText.count(tail) + inPieces.elements
    }

    var bytes: Int { head.count + tail.count + inPieces.bytes }

    var hasPieces: Bool { !index.isEmpty }

    /// The chunks in list order.
    var pieces: [Piece] {
        index.split(separator: Self.lineFeed).compactMap { Self.piece($0) }
    }

    private static func piece(_ line: ArraySlice<UInt8>) -> Piece? {
        let fields = line.dropFirst().split(separator: tab)
        guard fields.count == 3 else { return nil }
        return Piece(
            name: Array(fields[0]), elements: number(fields[1]), bytes: number(fields[2]))
    }

    /// Parses decimal digits without validation, for speed: an index can have thousands of numbers.
    private static func number(_ digits: ArraySlice<UInt8>) -> Int {
        digits.reduce(0) { $0 &* 10 &+ Int($1 &- UInt8(ascii: "0")) }
    }

    /// Returns the chunk next to the head or the tail.
    func piece(atHead: Bool) -> Piece? {
        Self.piece(index[line(atHead: atHead)].dropLast())
    }

    /// Returns the byte range of the first or last index line, including its line feed.
    private func line(atHead: Bool) -> Range<Int> {
        atHead
            ? 0..<(index.firstIndex(of: Self.lineFeed) ?? -1) + 1
            : (index.dropLast().lastIndex(of: Self.lineFeed) ?? -1) + 1..<index.count
    }

    var names: [[UInt8]] { pieces.map(\.name) }

    /// Returns the chunk names in the root record of a chunked collection of any type. A name is
    /// the first field of each line that begins with a tab, except the first line.
    package static func names(in text: [UInt8]) -> [[UInt8]] {
        text.first == tab ? names(of: text, from: 0, to: text.count) : []
    }

    /// Returns the chunk names on the lines that begin in `start..<end`, skipping the record's
    /// header line.
    private static func names(of text: [UInt8], from start: Int, to end: Int) -> [[UInt8]] {
        var names: [[UInt8]] = []
        var start = start > 0 ? start : (text.firstIndex(of: lineFeed) ?? text.count) + 1
        while start < end, text[start] == tab {
            let name = text[(start + 1)...].prefix { $0 != tab && $0 != lineFeed }
            if !name.isEmpty { names.append(Array(name)) }
            start = CollectionText.end(ofFirst: 1, in: text, from: name.endIndex)
        }
        return names
    }

    /// Returns the chunk names that occur in the `old` root record but not in the `new` one.
    package static func names(in old: [UInt8], missingFrom new: [UInt8]) -> [[UInt8]] {
        // Skip the common prefix and suffix, which cover almost all lines.
        let (first, last) = unsafe (old.span.bytes, new.span.bytes)
        let most = min(first.byteCount, last.byteCount)
        var (start, end) = (0, 0)
        while start + 8 <= most, first.word(start) == last.word(start) { start += 8 }
        while end + 8 <= most - start,
            first.word(first.byteCount - end - 8) == last.word(last.byteCount - end - 8)
        {
            end += 8
        }
        while start > 0, old[start - 1] != lineFeed { start -= 1 }
        let left = Set(names(of: new, from: start, to: new.count - end))
        return names(of: old, from: start, to: old.count - end).filter { !left.contains($0) }
    }

    /// Returns all elements as the text of an unchunked list.
    func text(with pieces: [[UInt8]: [UInt8]]) -> [UInt8] {
        names.reduce(head) { $0 + (pieces[$1] ?? []) } + tail
    }

    // MARK: Chunks

    /// The byte between the collection's key and the chunk's name in a chunk key.
    private static let mark = UInt8(ascii: "#")

    package static func key(of piece: [UInt8], in list: Key) -> Key {
        Key(list.bytes + [mark] + piece)
    }

    /// Splits a chunk key into the collection's key and the chunk's name. Returns nil if the key
    /// has no separator.
    package static func list(of piece: Key) -> (list: Key, name: [UInt8])? {
        guard let place = piece.bytes.lastIndex(of: mark), place > 0 else { return nil }
        return (Key(Array(piece.bytes[..<place])), Array(piece.bytes[(place + 1)...]))
    }

    /// The maximum length of a chunk name, in bytes. Checking against it ensures that either all
    /// names fit after a key or none does.
    private static let longestName = 32

    /// Returns a unique chunk name whose key is in the same partition as the collection, so that
    /// both have the same owners. Returns nil if the key would be too long.
    static func name(_ number: Int, _ version: Version, _ list: Key) -> [UInt8]? {
        let partition = Partition(of: list)
        let stamp = Mix.fold(version.clock.rawValue, version.origin)
        let base = "\(String(stamp, radix: 36)).\(String(number, radix: 36))-"
        var name = Array(base.utf8) + Array(repeating: UInt8(ascii: "0"), count: 4)
        guard list.bytes.count + 1 + longestName <= Key.longest else { return nil }
        var key = list.bytes + [mark] + name
        // About one name in a thousand hashes to the partition, so candidates are generated in
        // place without allocating.
        for salt in 0..<1 << 16 {
            var rest = salt
            for place in 1...4 {
                let digit = UInt8(rest % 36)
                key[key.count - place] = digit < 10 ? 48 + digit : 87 + digit
                rest /= 36
            }
            if unsafe Slot(of: key.span.bytes).partition == partition {
                name = Array(key.suffix(name.count))
                return name
            }
        }
        return nil
    }

    /// Moves the chunk next to the head or the tail into the root record.
    mutating func takeIn(atHead: Bool, _ text: [UInt8]) {
        guard let piece = piece(atHead: atHead) else { return }
        inPieces.elements -= piece.elements
        inPieces.bytes -= piece.bytes
        index.removeSubrange(line(atHead: atHead))
        if atHead { head += text } else { tail.insert(contentsOf: text, at: 0) }
    }

    /// Drops up to `count` elements from the head or the tail in the root record.
    ///
    /// - Returns: The number of elements that remain to be dropped.
    mutating func dropEnd(_ count: Int, atHead: Bool) -> Int {
        let here = CollectionText.count(atHead ? head : tail)
        if atHead {
            head.removeSubrange(..<CollectionText.end(ofFirst: count, in: head))
        } else {
            tail.removeSubrange(CollectionText.start(ofLast: count, in: tail)...)
        }
        return max(0, count - here)
    }

    /// Drops elements at one end, first from the root record and then as entire chunks. Returns the
    /// number that remain to be dropped from the next chunk.
    mutating func dropPieces(_ count: Int, atHead: Bool) -> Int {
        var left = count
        while left > 0 {
            left = dropEnd(left, atHead: atHead)
            guard left > 0, let piece = piece(atHead: atHead), piece.elements <= left else { break }
            takeIn(atHead: atHead, [])
            left -= piece.elements
        }
        return left
    }

    /// Continues dropping elements into the opposite end, once no chunks lie between head and tail.
    mutating func dropRest(_ count: Int, atHead: Bool) {
        if atHead {
            tail.removeSubrange(..<CollectionText.end(ofFirst: count, in: tail))
        } else {
            head.removeSubrange(CollectionText.start(ofLast: count, in: head)...)
        }
    }

    private mutating func add(_ pieces: [Piece], atHead: Bool) {
        var lines: [UInt8] = []
        for piece in pieces {
            lines.append(Self.tab)
            lines += piece.name
            lines += "\t\(piece.elements)\t\(piece.bytes)\n".utf8
            inPieces.elements += piece.elements
            inPieces.bytes += piece.bytes
        }
        index.insert(contentsOf: lines, at: atHead ? 0 : index.count)
    }

    // MARK: Chunking

    /// The records to write for a chunked collection: the root record and the new chunks. The
    /// chunks must be stored first.
    package struct Folded {
        package let value: StoredValue
        package let pieces: [NewPiece]
    }

    /// A chunk that has not been stored yet, with its key.
    package struct NewPiece {
        package let key: Key
        package let text: [UInt8]
        package let contentType: ContentType
    }

    /// Moves elements of a large collection of any type into chunks; for a chunked list, those of
    /// an oversized head or tail. Returns nil if the value can be stored unchanged.
    ///
    /// - Parameters:
    ///   - version: The version of the root record, from which chunk names are derived.
    ///   - size: The chunk size, in bytes.
    package static func folded(
        _ value: StoredValue, of key: Key, under version: Version, size: Int
    ) -> Folded? {
        var list: LongList
        switch value.contentType {
        case .list:
            let text = value.bytes
            guard text.count > size * 5 / 2, text.last == lineFeed else { return nil }
            list = LongList(plain: text)
        case .longList:
            guard let long = LongList(value.bytes) else { return nil }
            list = long
        case .stream, .longStream:
            return StreamValue.folded(value, of: key, under: version, size: size)
        default: return LongTable.folded(value, of: key, under: version, size: size)
        }
        var new = NewPieces(of: key, version)
        let kept = size / 4
        if value.contentType == .list {
            let text = list.head
            let end = CollectionText.end(ofLeast: kept, in: text)
            let start = CollectionText.start(ofLeast: kept, in: text)
            guard end < start else { return nil }
            list.add(new.cut(text[end..<start], to: size), atHead: true)
            (list.head, list.tail) = (Array(text[..<end]), Array(text[start...]))
        } else {
            if list.head.count > size + kept {
                let end = CollectionText.end(ofLeast: kept, in: list.head)
                list.add(new.cut(list.head[end...], to: size), atHead: true)
                list.head.removeSubrange(end...)
            }
            if list.tail.count > size + kept {
                let start = CollectionText.start(ofLeast: kept, in: list.tail)
                list.add(new.cut(list.tail[..<start], to: size), atHead: false)
                list.tail.removeSubrange(..<start)
            }
        }
        guard !new.all.isEmpty, !new.hasFailed else { return nil }
        return Folded(
            value: StoredValue(list.text, .longList, expiry: value.expiry), pieces: new.all)
    }

    /// Names and collects the new chunks for one write of a collection.
    struct NewPieces {
        private let key: Key
        private let version: Version
        private(set) var all: [NewPiece] = []
        /// Whether a chunk could not be named because the collection's key is too long for a
        /// suffix.
        private(set) var hasFailed = false

        init(of key: Key, _ version: Version) { (self.key, self.version) = (key, version) }

        /// Adds a chunk and returns its name, or nil if it cannot be named.
        mutating func add(_ text: [UInt8], _ type: ContentType) -> [UInt8]? {
            guard let name = LongList.name(all.count, version, key) else {
                hasFailed = true
                return nil
            }
            all.append(
                NewPiece(key: LongList.key(of: name, in: key), text: text, contentType: type))
            return name
        }

        /// Splits the lines of a list into chunks of at most `size` bytes. A longer line gets its
        /// own chunk.
        mutating func cut(_ text: ArraySlice<UInt8>, to size: Int) -> [Piece] {
            var rest = text
            var cut: [Piece] = []
            while !rest.isEmpty {
                let piece = Array(rest.prefix(CollectionText.end(ofMost: size, in: rest)))
                rest = rest.dropFirst(piece.count)
                guard let name = add(piece, .piece) else { return [] }
                cut.append(
                    Piece(name: name, elements: CollectionText.count(piece), bytes: piece.count))
            }
            return cut
        }
    }
}

extension CollectionText {
    /// Returns the end of the shortest run of leading lines that has at least `bytes` bytes.
    fileprivate static func end(ofLeast bytes: Int, in text: [UInt8]) -> Int {
        var end = min(bytes, text.count)
        while end < text.count, end > 0, text[end - 1] != lineFeed { end += 1 }
        return end
    }

    /// Returns the start of the shortest run of trailing lines that has at least `bytes` bytes.
    static func start(ofLeast bytes: Int, in text: [UInt8]) -> Int {
        var start = max(0, text.count - bytes)
        while start > 0, text[start - 1] != lineFeed { start -= 1 }
        return start
    }

    /// Returns the length of the leading lines that fit into `bytes` bytes, or of the first line if
    /// it is longer.
    fileprivate static func end(ofMost bytes: Int, in text: ArraySlice<UInt8>) -> Int {
        guard text.count > bytes else { return text.count }
        var end = text.startIndex + bytes
        while end > text.startIndex, text[end - 1] != lineFeed { end -= 1 }
        if end == text.startIndex {
            end = (text.firstIndex(of: lineFeed) ?? text.endIndex - 1) + 1
        }
        return end - text.startIndex
    }
}
