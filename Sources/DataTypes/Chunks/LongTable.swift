import GrepvineDistCore

/// A hash, set or sorted set that is too large for one record (decision 0049). Its elements are
/// distributed over chunks by a hash of their names, and changing an element rewrites its chunk. A
/// sorted set stores its members a second time, in chunks ordered by score.
///
/// The root record has one line with the number of chunks in `byName`, then one line per chunk.
/// Every line begins with a tab.
struct LongTable: Hashable, Sendable {
    /// The content type of the collection when it is not chunked.
    let type: ContentType
    var byName: PieceRow<NamePlace>
    /// The chunks ordered by score. Empty unless the collection is a sorted set.
    var byScore = PieceRow<Scored>()

    /// Parses a root record. Returns nil if the value is not a valid chunked table.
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

    /// Creates a table from the text of an unchunked collection. Its chunks are not stored yet.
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

    /// Returns all elements as the text of an unchunked collection.
    func whole(_ texts: inout PieceTexts) -> [UInt8] {
        var all: [UInt8] = []
        if type == .sortedSet {
            for index in byScore.pieces.indices { all += byScore.text(index, &texts) }
        } else {
            for index in byName.pieces.indices { all += byName.text(index, &texts) }
        }
        return all
    }

    // MARK: Chunking

    /// Approximate size of a chunk's line in the root record, in bytes.
    private static let lineBytes = 48.0

    /// Returns the best chunk size for a collection of `bytes` bytes. An update writes one chunk
    /// and the entire chunk index; their sum is smallest when both have the same size.
    static func usualPiece(of bytes: Int) -> Int {
        Int((Double(bytes) * lineBytes).squareRoot())
    }

    /// Returns the root record and new chunks to store for the value, or nil if it can be stored
    /// unchanged.
    ///
    /// - Parameter size: The chunk size for lists, in bytes.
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
        // Chunking gains nothing if a single element makes up almost the entire collection.
        guard !isNew || table.byName.pieces.count > 1 else { return nil }
        var new = LongList.NewPieces(of: key, version)
        // Grep searches only the score-ordered chunks of a sorted set, so the copy by name has its
        // own content type.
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

    /// Replaces the members in `old`, which must exist, with those in `new`. This adds members,
    /// removes them or changes their scores.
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
        // When a chunk becomes empty, the previous chunk takes over its range, and that chunk may
        // not be loaded.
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

    /// Replaces an element's line in `byName`. An empty line removes the element.
    private mutating func set(_ name: [UInt8], to line: [UInt8], _ texts: inout PieceTexts) {
        let index = byName.index(of: NamePlace(name))
        var text = byName.text(index, &texts)
        let old = CollectionText.line(of: name, in: text) ?? text.count..<text.count
        text.replaceSubrange(old, with: line)
        byName.set(index, to: text)
    }

    /// Returns the lines of the members with the given ranks, in score order.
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
