import GrepvineDistCore

/// A hash, a set or a sorted set that is too long for one value (docs/decisions/0049). All of its
/// elements lie in pieces, by a hash of their names, and whoever changes one writes its piece anew.
/// The members of a sorted set lie in other pieces once more, in their order.
///
/// The text of its record: a line with the number of pieces by name, then a line for each piece.
/// All lines begin with a tab.
struct LongTable: Hashable, Sendable {
    /// What a short one is.
    let type: ContentType
    var byName: PieceRow<NamePlace>
    /// Empty but for a sorted set.
    var byScore = PieceRow<Scored>()

    /// Nil for a value that is none.
    init?(of value: StoredValue) {
        guard value.contentType.isLongTable else { return nil }
        if case .table(let table)? = value.parts {
            self = table
            return
        }
        let text = value.bytes
        guard var start = text.firstIndex(of: CollectionText.lineFeed), (2..<12).contains(start),
            let count = Int64(decimal: Array(text[1..<start])), count >= 0
        else { return nil }
        start += 1
        guard let byName = PieceRow<NamePlace>(text, from: &start, count: Int(count)),
            let byScore = PieceRow<Scored>(text, from: &start), !byName.pieces.isEmpty,
            byScore.pieces.isEmpty == (value.contentType != .longSortedSet)
        else { return nil }
        (type, self.byName, self.byScore) = (value.contentType.whenShort, byName, byScore)
    }

    /// Everything that a short collection has, in pieces that are not stored yet.
    private init(_ type: ContentType, _ text: [UInt8]) {
        self.type = type
        byName = PieceRow(text)
        if type == .sortedSet { byScore = PieceRow(text) }
    }

    var text: [UInt8] {
        var text = Array("\t\(byName.pieces.count)\n".utf8)
        byName.write(to: &text)
        byScore.write(to: &text)
        return text
    }

    var isEmpty: Bool { byName.pieces.isEmpty }

    var names: [[UInt8]] {
        byName.names + byScore.names
    }

    /// All elements as the text of a short collection.
    func whole(_ texts: inout PieceTexts) -> [UInt8] {
        var all: [UInt8] = []
        if type == .sortedSet {
            for index in byScore.pieces.indices { all += byScore.text(index, &texts) }
        } else {
            for index in byName.pieces.indices { all += byName.text(index, &texts) }
        }
        return all
    }

    // MARK: Folding

    /// Bytes of a line that names a piece, about.
    private static let lineBytes = 48.0

    /// A change writes one piece and all lines that name pieces: the least when both are equal.
    static func usualPiece(of bytes: Int) -> Int {
        Int((Double(bytes) * lineBytes).squareRoot())
    }

    /// What such a collection is to be stored as; nil when it can stay as it is.
    ///
    /// - Parameter size: of a piece of a list, in bytes.
    static func folded(
        _ value: StoredValue, of key: Key, under version: Version, size: Int
    ) -> LongList.Folded? {
        var table: LongTable
        if let long = LongTable(of: value) {
            guard long.hasNewPieces else { return nil }
            table = long
        } else {
            guard [.hash, .set, .sortedSet].contains(value.contentType),
                value.isLonger(than: size * 5 / 2)
            else { return nil }
            let text = value.bytes
            guard text.last == CollectionText.lineFeed else { return nil }
            table = LongTable(value.contentType, text)
        }
        let isNew = value.contentType != table.type.whenLong
        let most = max(size / 8, usualPiece(of: table.byName.bytes))
        table.byName.cut(to: most)
        table.byScore.cut(to: most)
        // Where one element is nearly all there is, nothing is gained.
        guard !isNew || table.byName.pieces.count > 1 else { return nil }
        var new = LongList.NewPieces(of: key, version)
        // Searches find members where they are in order.
        let type = table.type == .sortedSet ? ContentType.pieceByName : .piece
        table.byName.name { new.add($0, type) }
        table.byScore.name { new.add($0, .piece) }
        guard !new.hasFailed else { return nil }
        return LongList.Folded(
            value: StoredValue(table.text, table.type.whenLong, expiry: value.expiry),
            pieces: new.all)
    }

    private var hasNewPieces: Bool { byName.hasNewPieces || byScore.hasNewPieces }

    // MARK: Members of a sorted set

    /// Members come, go or get other scores: those of `old` are there, and then those of `new`.
    mutating func replace(_ old: [Scored], by new: [Scored], _ texts: inout PieceTexts) {
        let before = Dictionary(old.map { ($0.member, $0.score) }, uniquingKeysWith: { $1 })
        let after = Dictionary(new.map { ($0.member, $0.score) }, uniquingKeysWith: { $1 })
        let gone = old.filter { after[$0.member] != $0.score }
        let come = new.filter { before[$0.member] != $0.score }
        for member in gone + come {
            _ = byName.text(byName.index(of: NamePlace(member.member)), &texts)
            _ = byScore.text(byScore.index(of: member), &texts)
        }
        guard texts.missing.isEmpty else { return }
        for member in come where texts.missing.isEmpty {
            set(member.member, to: CollectionText.encode([member.element]), &texts)
            let index = byScore.index(of: member)
            var text = byScore.text(index, &texts)
            let place = CollectionText.firstLine(in: text) {
                Scored(CollectionText.element($0)) < member
            }
            text.insert(contentsOf: CollectionText.encode([member.element]), at: place)
            byScore.set(index, to: text)
        }
        // A piece that was emptied leaves its places to the one before it, which may be missing.
        for member in gone where texts.missing.isEmpty {
            if after[member.member] == nil { set(member.member, to: [], &texts) }
            let index = byScore.index(of: member)
            var text = byScore.text(index, &texts)
            let start = CollectionText.firstLine(in: text) {
                Scored(CollectionText.element($0)) < member
            }
            text.removeSubrange(start..<CollectionText.end(ofFirst: 1, in: text, from: start))
            byScore.set(index, to: text)
        }
    }

    /// Gives an element another line; with an empty one it goes.
    private mutating func set(_ name: [UInt8], to line: [UInt8], _ texts: inout PieceTexts) {
        let index = byName.index(of: NamePlace(name))
        var text = byName.text(index, &texts)
        let old = CollectionText.line(of: name, in: text) ?? text.count..<text.count
        text.replaceSubrange(old, with: line)
        byName.set(index, to: text)
    }

    /// The lines of the members at these places, in their order.
    func lines(at places: Range<Int>, _ texts: inout PieceTexts) -> [UInt8] {
        var text: [UInt8] = []
        var (start, skipped) = (0, 0)
        for (index, piece) in byScore.pieces.enumerated() {
            defer { start += piece.elements }
            if start + piece.elements <= places.lowerBound {
                skipped += piece.elements
            } else if start < places.upperBound {
                text += byScore.text(index, &texts)
            }
        }
        guard texts.missing.isEmpty, !places.isEmpty else { return [] }
        let part = places.lowerBound - skipped..<places.upperBound - skipped
        return Array(text[CollectionText.lines(at: part, in: text)])
    }
}
