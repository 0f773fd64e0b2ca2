package import GrepvineDistCore

/// A list that is too long for one value (docs/decisions/0048). Its record has the elements at both
/// ends, as text like that of any list. Those between them lie in *pieces*, text as well, each
/// under a key of its own that is never written twice. So whoever adds to a queue or takes from it
/// writes some kilobytes, however long it is.
///
/// The text of the record: a line with four numbers (bytes of the lines that name pieces, bytes of
/// the head, elements and bytes in pieces), a line for each piece with its name, elements and bytes,
/// then head and tail. The first lines begin with a tab, as no element does.
package struct LongList: Sendable {
    package struct Piece: Hashable, Sendable {
        /// What its key has behind that of the list.
        let name: [UInt8]
        let elements: Int
        let bytes: Int
    }

    /// Lines of the first elements.
    var head: [UInt8]
    /// Lines of the last elements.
    var tail: [UInt8]
    /// The lines that name the pieces. Most of what is done to a long list only carries them along.
    private var index: [UInt8]
    private var inPieces: (elements: Int, bytes: Int)

    /// Maximum bytes read in one step: they must fit into one frame between nodes.
    static let mostAtOnce = 15 << 20

    private static let tab = CollectionText.tab
    private static let lineFeed = CollectionText.lineFeed

    /// Nil for a text that is none.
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

    /// Nil for a value that is none.
    package init?(of value: StoredValue) {
        guard value.contentType == .longList else { return nil }
        self.init(value.bytes)
    }

    private init(plain text: [UInt8]) {
        (head, tail, index, inPieces) = (text, [], [], (0, 0))
    }

    /// What stands between tabs in a line that begins with one.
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

    /// In their order.
    var pieces: [Piece] {
        index.split(separator: Self.lineFeed).compactMap { Self.piece($0) }
    }

    private static func piece(_ line: ArraySlice<UInt8>) -> Piece? {
        let fields = line.dropFirst().split(separator: tab)
        guard fields.count == 3 else { return nil }
        return Piece(
            name: Array(fields[0]), elements: number(fields[1]), bytes: number(fields[2]))
    }

    /// There may be thousands of them.
    private static func number(_ digits: ArraySlice<UInt8>) -> Int {
        digits.reduce(0) { $0 &* 10 &+ Int($1 &- UInt8(ascii: "0")) }
    }

    /// The piece next to one of the ends.
    func piece(atHead: Bool) -> Piece? {
        Self.piece(index[line(atHead: atHead)].dropLast())
    }

    /// Where the first or the last line is, with its line feed.
    private func line(atHead: Bool) -> Range<Int> {
        atHead
            ? 0..<(index.firstIndex(of: Self.lineFeed) ?? -1) + 1
            : (index.dropLast().lastIndex(of: Self.lineFeed) ?? -1) + 1..<index.count
    }

    var names: [[UInt8]] { pieces.map(\.name) }

    /// The names of the pieces in the record of any long collection: the second words of the lines
    /// that begin with a tab, behind the first line.
    package static func names(in text: [UInt8]) -> [[UInt8]] {
        text.first == tab ? names(of: text, from: 0, to: text.count) : []
    }

    /// Names of the pieces on lines that begin in `start..<end`. A record's first line names none.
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

    /// The names of pieces that one record has and the next one has not.
    package static func names(in old: [UInt8], missingFrom new: [UInt8]) -> [[UInt8]] {
        // Nearly all lines are the same, and stand before or behind those that are not.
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

    /// All elements as one text.
    func text(with pieces: [[UInt8]: [UInt8]]) -> [UInt8] {
        names.reduce(head) { $0 + (pieces[$1] ?? []) } + tail
    }

    // MARK: Pieces

    /// The key of a piece has this behind the key of its list, and then its name.
    private static let mark = UInt8(ascii: "#")

    package static func key(of piece: [UInt8], in list: Key) -> Key {
        Key(list.bytes + [mark] + piece)
    }

    /// The list that a piece belongs to, and its name there; nil for a key that is no piece's.
    package static func list(of piece: Key) -> (list: Key, name: [UInt8])? {
        guard let place = piece.bytes.lastIndex(of: mark), place > 0 else { return nil }
        return (Key(Array(piece.bytes[..<place])), Array(piece.bytes[(place + 1)...]))
    }

    /// In bytes. Where one name fits behind a key, all do.
    private static let longestName = 32

    /// A name that no other piece has, and under which the owners of the list have it as well. Nil
    /// when the key would be too long.
    static func name(_ number: Int, _ version: Version, _ list: Key) -> [UInt8]? {
        let partition = Partition(of: list)
        let stamp = Mix.fold(version.clock.rawValue, version.origin)
        let base = "\(String(stamp, radix: 36)).\(String(number, radix: 36))-"
        var name = Array(base.utf8) + Array(repeating: UInt8(ascii: "0"), count: 4)
        guard list.bytes.count + 1 + longestName <= Key.longest else { return nil }
        var key = list.bytes + [mark] + name
        // One of a thousand names lies in the partition, so they are tried where they are.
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

    /// Takes the piece at one end into the record.
    mutating func takeIn(atHead: Bool, _ text: [UInt8]) {
        guard let piece = piece(atHead: atHead) else { return }
        inPieces.elements -= piece.elements
        inPieces.bytes -= piece.bytes
        index.removeSubrange(line(atHead: atHead))
        if atHead { head += text } else { tail.insert(contentsOf: text, at: 0) }
    }

    /// Drops elements at one of the ends, as far as they are in the record.
    ///
    /// - Returns: how many are still to go.
    mutating func dropEnd(_ count: Int, atHead: Bool) -> Int {
        let here = CollectionText.count(atHead ? head : tail)
        if atHead {
            head.removeSubrange(..<CollectionText.end(ofFirst: count, in: head))
        } else {
            tail.removeSubrange(CollectionText.start(ofLast: count, in: tail)...)
        }
        return max(0, count - here)
    }

    /// Drops elements at one end, first from the record and then as whole pieces. Returns how many
    /// are still to be dropped from the next piece.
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

    /// Continues dropping elements into the opposite end, once no pieces lie between head and tail.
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

    // MARK: Folding

    /// What a collection is to be stored as: its own record and new pieces, which must be there
    /// first.
    package struct Folded {
        package let value: StoredValue
        package let pieces: [NewPiece]
    }

    package struct NewPiece {
        package let key: Key
        package let text: [UInt8]
        package let contentType: ContentType
    }

    /// Moves elements of a long collection to pieces, those of a list where there are too many at
    /// one of the ends. Nil when the value can stay as it is.
    ///
    /// - Parameters:
    ///   - version: of the record: names of pieces rest on it.
    ///   - size: of a piece, in bytes.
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

    /// Pieces that are made for a collection.
    struct NewPieces {
        private let key: Key
        private let version: Version
        private(set) var all: [NewPiece] = []
        /// The key of the collection is too long to have something behind it.
        private(set) var hasFailed = false

        init(of key: Key, _ version: Version) { (self.key, self.version) = (key, version) }

        /// - Returns: the name of the piece.
        mutating func add(_ text: [UInt8], _ type: ContentType) -> [UInt8]? {
            guard let name = LongList.name(all.count, version, key) else {
                hasFailed = true
                return nil
            }
            all.append(
                NewPiece(key: LongList.key(of: name, in: key), text: text, contentType: type))
            return name
        }

        /// Makes pieces of the lines of a list.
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
    /// Where the lines end that have so many bytes or a little more.
    fileprivate static func end(ofLeast bytes: Int, in text: [UInt8]) -> Int {
        var end = min(bytes, text.count)
        while end < text.count, end > 0, text[end - 1] != lineFeed { end += 1 }
        return end
    }

    /// Where the last lines begin that have so many bytes or a little more.
    static func start(ofLeast bytes: Int, in text: [UInt8]) -> Int {
        var start = max(0, text.count - bytes)
        while start > 0, text[start - 1] != lineFeed { start -= 1 }
        return start
    }

    /// Bytes of the lines that have so many or fewer, but of one line at least.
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
