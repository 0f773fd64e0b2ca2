import GrepvineDistCore

/// The sort key that determines which chunk holds an element of a chunked collection.
protocol PiecePlace: Comparable, Hashable, Sendable {
    init(_ element: Element)
    /// Decodes a position from its `encoded` form. Invalid input yields an arbitrary position.
    init(written: ArraySlice<UInt8>)
    /// The position as stored in the root record. It contains no line feed.
    var written: [UInt8] { get }
}

/// A position given by the hash of an element's name. It is below 2^48, so every client can
/// represent it as a SCAN cursor. The hash is part of the storage format and must not change.
struct NamePlace: PiecePlace {
    let number: UInt64

    init(number: UInt64) { self.number = number }

    init(_ name: [UInt8]) { number = unsafe Mix.hash(name.span.bytes, seed: 0) >> 16 }

    init(_ element: Element) { self.init(element.name) }

    init(written: ArraySlice<UInt8>) {
        number = written.reduce(0) { $0 &* 10 &+ UInt64($1 &- 48) }
    }

    /// Parses a SCAN cursor. Returns nil if the argument is not a valid cursor.
    init?(cursor word: [UInt8]) {
        guard (1...15).contains(word.count), word.allSatisfy({ (48...57).contains($0) })
        else { return nil }
        self.init(written: word[...])
    }

    var written: [UInt8] { Array(String(number).utf8) }

    static func < (left: Self, right: Self) -> Bool { left.number < right.number }
}

extension Scored: PiecePlace {
    init(written: ArraySlice<UInt8>) { self.init(CollectionText.element(written)) }

    var written: [UInt8] { Array(CollectionText.encode([element]).dropLast()) }
}

/// The ordered list of a collection's chunks, as stored in its root record. Each chunk holds the
/// elements from its lower bound up to that of the next chunk. The first chunk also holds any
/// elements below its lower bound.
///
/// A collection can have hundreds of chunks while most commands access one or two, so a chunk's
/// name and lower bound are parsed on demand.
struct PieceRow<Place: PiecePlace>: Hashable, Sendable {
    struct Piece: Hashable, Sendable {
        let elements: Int
        let bytes: Int
        /// The byte range of the chunk's line in the root record. The line has the name, element
        /// count, size and lower bound, each preceded by a tab. Empty if the chunk is not stored
        /// yet.
        fileprivate var line: Range<Int> = 0..<0
        fileprivate var new: New?
    }

    /// The contents of a chunk that is not stored yet.
    fileprivate struct New: Hashable, Sendable {
        let first: Place
        let text: [UInt8]
        var name: [UInt8] = []
    }

    private(set) var pieces: [Piece] = []
    /// The text of the root record.
    private var record: [UInt8] = []

    init() {}

    /// Creates an index with all of `text` in one chunk, which is not stored yet.
    init(_ text: [UInt8]) {
        guard !text.isEmpty else { return }
        pieces = [Self.piece(text, from: Place(CollectionText.element(text[...])))]
    }

    private static func piece(_ text: [UInt8], from first: Place) -> Piece {
        Piece(
            elements: CollectionText.count(text), bytes: text.count,
            new: New(first: first, text: text))
    }

    var elements: Int { pieces.reduce(0) { $0 + $1.elements } }

    var bytes: Int { pieces.reduce(0) { $0 + $1.bytes } }

    func isNew(_ index: Int) -> Bool { pieces[index].new != nil }

    var hasNewPieces: Bool { pieces.contains { $0.new != nil } }

    /// The names of the stored chunks. A chunk's key is the collection's key with the name as a
    /// suffix.
    var names: [[UInt8]] { pieces.indices.compactMap(name) }

    private func name(_ index: Int) -> [UInt8]? {
        let piece = pieces[index]
        guard piece.new == nil else { return nil }
        return Array(record[(piece.line.lowerBound + 1)...].prefix { $0 != Self.tab })
    }

    /// Returns the lowest position that a chunk covers. Only the first chunk can hold elements
    /// below it.
    func first(_ index: Int) -> Place {
        let piece = pieces[index]
        if let new = piece.new { return new.first }
        var start = piece.line.lowerBound
        for _ in 0..<3 {
            start += 1
            while record[start] != Self.tab { start += 1 }
        }
        return Place(written: record[(start + 1)..<(piece.line.upperBound - 1)])
    }

    /// Returns the lines of a chunk, or no bytes if the chunk does not exist or is not loaded.
    func text(_ index: Int, _ texts: inout PieceTexts) -> [UInt8] {
        guard index < pieces.count else { return [] }
        if let new = pieces[index].new { return new.text }
        return texts.text(of: name(index) ?? [])
    }

    /// Returns the index of the chunk whose range covers the position.
    func index(of place: Place) -> Int {
        var (low, high) = (0, pieces.count)
        while low < high {
            let middle = (low + high) / 2
            if first(middle) <= place { low = middle + 1 } else { high = middle }
        }
        return max(0, low - 1)
    }

    /// Replaces the lines of a chunk. An empty chunk is removed, and a neighbour takes over its
    /// range.
    mutating func set(_ index: Int, to text: [UInt8]) {
        // The index can be empty if a client deleted the last chunk directly by its key.
        guard index < pieces.count else {
            if !text.isEmpty { self = Self(text) }
            return
        }
        guard !text.isEmpty else {
            pieces.remove(at: index)
            return
        }
        pieces[index] = Self.piece(text, from: first(index))
    }

    /// Appends a chunk after all others.
    mutating func append(_ text: [UInt8]) { pieces += Self(text).pieces }

    mutating func removeFirst(_ count: Int) { pieces.removeFirst(count) }

    /// Splits the unstored chunks that are larger than twice `size`.
    mutating func cut(to size: Int) {
        let isLong = { (piece: Piece) in piece.new != nil && piece.bytes > 2 * size }
        guard pieces.contains(where: isLong) else { return }
        pieces = pieces.flatMap { piece in
            guard isLong(piece), let new = piece.new else { return [piece] }
            return Self.cut(new, to: size)
        }
    }

    private static func cut(_ new: New, to size: Int) -> [Piece] {
        let elements = CollectionText.decode(new.text).map { (place: Place($0), element: $0) }
            .sorted { $0.place < $1.place }
        var pieces: [Piece] = []
        var text: [UInt8] = []
        // The first chunk of an index can hold elements below its lower bound.
        var first = min(new.first, elements.first?.place ?? new.first)
        var last: Place?
        for (place, element) in elements {
            // Elements with the same position must stay in the same chunk.
            if text.count >= size, place != last {
                pieces.append(Self.piece(text, from: first))
                (text, first) = ([], place)
            }
            text += CollectionText.encode([element])
            last = place
        }
        return pieces + [Self.piece(text, from: first)]
    }

    /// Assigns a name to each chunk that is not stored yet.
    mutating func name(_ name: (_ text: [UInt8]) -> [UInt8]?) {
        for index in pieces.indices {
            guard let new = pieces[index].new, let name = name(new.text) else { continue }
            pieces[index].new?.name = name
        }
    }

    // MARK: Encoding

    private static var tab: UInt8 { CollectionText.tab }
    /// Exclusive upper bound on a chunk's element count and size. A root record that exceeds it is
    /// corrupt.
    private static var most: Int { 1 << 40 }

    /// Appends one line per chunk to `text`.
    func write(to text: inout [UInt8]) {
        for piece in pieces {
            guard let new = piece.new else {
                text += record[piece.line]
                continue
            }
            text.append(Self.tab)
            text += new.name
            text += "\t\(piece.elements)\t\(piece.bytes)\t".utf8
            text += new.first.written
            text.append(CollectionText.lineFeed)
        }
    }

    /// Parses `count` chunk lines of a root record from offset `start`, or all remaining lines by
    /// default.
    ///
    /// - Returns: nil if a line is malformed or missing.
    init?(_ record: [UInt8], from start: inout Int, count: Int = .max) {
        self.record = record
        while start < record.count, pieces.count < count {
            let first = start
            // The number of fields read so far, and the values of the two numeric fields.
            var (fields, elements, bytes) = (0, 0, 0)
            while fields < 4 {
                guard start < record.count, record[start] == Self.tab else { return nil }
                start += 1
                fields += 1
                while start < record.count, record[start] != Self.tab, fields < 4 {
                    let digit = Int(record[start] &- 48)
                    switch fields {
                    case 1: break
                    case _ where digit > 9 || max(elements, bytes) >= Self.most: return nil
                    case 2: elements = elements &* 10 &+ digit
                    default: bytes = bytes &* 10 &+ digit
                    }
                    start += 1
                }
            }
            while start < record.count, record[start] != CollectionText.lineFeed { start += 1 }
            guard start < record.count, max(elements, bytes) < Self.most else { return nil }
            start += 1
            pieces.append(Piece(elements: elements, bytes: bytes, line: first..<start))
        }
        guard count == .max || pieces.count == count else { return nil }
    }
}

/// The chunks loaded for a command, and the names of those that it requested but that are not
/// loaded. If any chunk is missing, the command's result is discarded and the command is retried
/// after loading them.
struct PieceTexts {
    private let known: [[UInt8]: [UInt8]]
    private(set) var missing: [[UInt8]] = []
    private var asked: Set<[UInt8]> = []

    init(_ known: [[UInt8]: [UInt8]]) { self.known = known }

    mutating func text(of name: [UInt8]) -> [UInt8] {
        if let text = known[name] { return text }
        if asked.insert(name).inserted { missing.append(name) }
        return []
    }
}
