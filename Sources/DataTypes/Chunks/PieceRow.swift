import GrepvineDistCore

/// Where an element of a long collection has its place among the pieces.
protocol PiecePlace: Comparable, Hashable, Sendable {
    init(_ element: Element)
    /// As `written` says it; any place for a text that says none.
    init(written: ArraySlice<UInt8>)
    /// Without line feeds.
    var written: [UInt8] { get }
}

/// A place by a hash of the element's name. It is below 2^48, so that every client can say it as a
/// cursor. Stored collections rest on it: the hash must stay what it is.
struct NamePlace: PiecePlace {
    let number: UInt64

    init(number: UInt64) { self.number = number }

    init(_ name: [UInt8]) { number = unsafe Mix.hash(name.span.bytes, seed: 0) >> 16 }

    init(_ element: Element) { self.init(element.name) }

    init(written: ArraySlice<UInt8>) {
        number = written.reduce(0) { $0 &* 10 &+ UInt64($1 &- 48) }
    }

    /// Nil for a word that is no cursor.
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

/// Pieces of a long collection in an order. Each has the elements from its first place to that of
/// the next one, and the first piece those before it as well.
///
/// There may be hundreds of them, and most operations are about one or two: what the record says of
/// a piece is read when somebody asks.
struct PieceRow<Place: PiecePlace>: Hashable, Sendable {
    struct Piece: Hashable, Sendable {
        let elements: Int
        let bytes: Int
        /// Where its line in the record is: a tab, its name, elements, bytes and first place, each
        /// behind a tab. Empty for one that is not stored yet.
        fileprivate var line: Range<Int> = 0..<0
        fileprivate var new: New?
    }

    /// What is not stored yet.
    fileprivate struct New: Hashable, Sendable {
        let first: Place
        let text: [UInt8]
        var name: [UInt8] = []
    }

    private(set) var pieces: [Piece] = []
    /// The text of the record.
    private var record: [UInt8] = []

    init() {}

    /// Everything in one piece, which is not stored yet.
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

    /// What the keys of the stored pieces have behind that of the collection.
    var names: [[UInt8]] { pieces.indices.compactMap(name) }

    private func name(_ index: Int) -> [UInt8]? {
        let piece = pieces[index]
        guard piece.new == nil else { return nil }
        return Array(record[(piece.line.lowerBound + 1)...].prefix { $0 != Self.tab })
    }

    /// None of a piece's elements comes before this place, but in the first piece.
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

    /// The lines of a piece; none where there is no piece.
    func text(_ index: Int, _ texts: inout PieceTexts) -> [UInt8] {
        guard index < pieces.count else { return [] }
        if let new = pieces[index].new { return new.text }
        return texts.text(of: name(index) ?? [])
    }

    /// The piece that has what is at this place, if there is anything.
    func index(of place: Place) -> Int {
        var (low, high) = (0, pieces.count)
        while low < high {
            let middle = (low + high) / 2
            if first(middle) <= place { low = middle + 1 } else { high = middle }
        }
        return max(0, low - 1)
    }

    /// Gives a piece other lines. One without any goes, and those beside it cover its places.
    mutating func set(_ index: Int, to text: [UInt8]) {
        // Somebody may have deleted the last piece by its own key.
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

    /// Adds a piece behind all others.
    mutating func append(_ text: [UInt8]) { pieces += Self(text).pieces }

    mutating func removeFirst(_ count: Int) { pieces.removeFirst(count) }

    /// Cuts new pieces that have grown to more than twice a size.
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
        // The first piece of a row has elements before its first place.
        var first = min(new.first, elements.first?.place ?? new.first)
        var last: Place?
        for (place, element) in elements {
            // What shares a place stays together.
            if text.count >= size, place != last {
                pieces.append(Self.piece(text, from: first))
                (text, first) = ([], place)
            }
            text += CollectionText.encode([element])
            last = place
        }
        return pieces + [Self.piece(text, from: first)]
    }

    /// Names the pieces that are not stored yet.
    mutating func name(_ name: (_ text: [UInt8]) -> [UInt8]?) {
        for index in pieces.indices {
            guard let new = pieces[index].new, let name = name(new.text) else { continue }
            pieces[index].new?.name = name
        }
    }

    // MARK: Text

    private static var tab: UInt8 { CollectionText.tab }
    /// Above all that a piece can have: a record that says more is damaged.
    private static var most: Int { 1 << 40 }

    /// A line for each piece.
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

    /// Reads so many lines of a record from a place on, or all that there are.
    ///
    /// - Returns: nil when one of them names no piece.
    init?(_ record: [UInt8], from start: inout Int, count: Int = .max) {
        self.record = record
        while start < record.count, pieces.count < count {
            let first = start
            // Where the last three fields begin, and their numbers.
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

/// The texts of pieces that were read, and the names of those that an operation needs as well.
/// While any is missing, what the operation has made means nothing, and it is done anew with all of
/// them.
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
