import GrepvineDistCore

/// The entries of a stream, in their order: those in pieces, if there are any, and behind them
/// those in the record. Whoever needs a piece that was not read yet hears of it as an error
/// (`OperationError.wanted`), and is called again once it is there.
extension StreamValue {
    /// Pieces that were read, by their names. None ever changes: whoever has read more of them has
    /// the same stream.
    struct ReadPieces: Hashable, Sendable {
        var known: [[UInt8]: [UInt8]] = [:]

        static func == (left: Self, right: Self) -> Bool { true }

        func hash(into hasher: inout Hasher) {}
    }

    var isEmpty: Bool { lines.isEmpty && older.pieces.isEmpty }

    var count: Int { CollectionText.count(lines) + older.elements - cut }

    /// What the record has counts as one more part behind the pieces.
    private var lastPart: Int { older.pieces.count }

    /// How many entries a part has.
    private func size(of part: Int) -> Int {
        guard part < lastPart else { return CollectionText.count(lines) }
        return older.pieces[part].elements - (part == 0 ? cut : 0)
    }

    /// The part that has the entry of a name, if there is one.
    private func part(of id: EntryID) -> Int {
        let isHere = !lines.isEmpty && Self.id(ofLine: lines[...]) <= id
        return isHere || older.pieces.isEmpty ? lastPart : older.index(of: id)
    }

    private func text(of part: Int, _ texts: inout PieceTexts) -> [UInt8] {
        guard part < lastPart else { return lines }
        let text = older.text(part, &texts)
        guard part == 0, cut > 0 else { return text }
        return Array(text[CollectionText.end(ofFirst: cut, in: text)...])
    }

    private func text(of part: Int) throws(OperationError) -> [UInt8] {
        var texts = PieceTexts(texts.known)
        let text = text(of: part, &texts)
        try texts.areThere()
        return text
    }

    /// All entries as text.
    private func allLines() throws(OperationError) -> [UInt8] {
        var texts = PieceTexts(texts.known)
        let text = (0...lastPart).flatMap { self.text(of: $0, &texts) }
        try texts.areThere()
        return text
    }

    /// A copy of the stream with all entries inline instead of in pieces.
    func whole() throws(OperationError) -> StreamValue {
        var stream = self
        stream.lines = try allLines()
        (stream.older, stream.cut) = (PieceRow(), 0)
        return stream
    }

    /// Several entries will be asked for, so that their pieces are read together.
    func prepare(_ ids: some Sequence<EntryID>) throws(OperationError) {
        guard !older.pieces.isEmpty else { return }
        var texts = PieceTexts(texts.known)
        for part in Set(ids.map { part(of: $0) }).sorted() { _ = text(of: part, &texts) }
        try texts.areThere()
    }

    // MARK: Reading

    var earliest: Entry? {
        get throws(OperationError) {
            let text = try text(of: 0)
            return text.isEmpty ? nil : Entry(text[..<CollectionText.end(ofFirst: 1, in: text)])
        }
    }

    var latest: Entry? {
        get throws(OperationError) {
            let text = try text(of: lines.isEmpty ? max(0, lastPart - 1) : lastPart)
            return text.isEmpty ? nil : Entry(text[CollectionText.start(ofLast: 1, in: text)...])
        }
    }

    private static func id(ofLine line: ArraySlice<UInt8>) -> EntryID {
        EntryID(line.prefix { $0 != CollectionText.tab && $0 != CollectionText.lineFeed })
            ?? .lowest
    }

    /// Where the line of the first entry begins that is not below a name.
    private static func place(notBelow id: EntryID, in lines: [UInt8]) -> Int {
        CollectionText.firstLine(in: lines) { Self.id(ofLine: $0) < id }
    }

    private static func line(of id: EntryID, in lines: [UInt8]) -> Range<Int>? {
        let start = place(notBelow: id, in: lines)
        guard start < lines.count, Self.id(ofLine: lines[start...]) == id else { return nil }
        return start..<CollectionText.end(ofFirst: 1, in: lines, from: start)
    }

    func entry(_ id: EntryID) throws(OperationError) -> Entry? {
        let text = try text(of: part(of: id))
        return Self.line(of: id, in: text).map { Entry(text[$0]) }
    }

    /// Entries from one name to another, the first ones or the last ones of them.
    func entries(
        from first: EntryID = .lowest, through last: EntryID = .highest, limit: Int = .max,
        reversed: Bool = false
    ) throws(OperationError) -> [Entry] {
        guard first <= last, limit > 0 else { return [] }
        let parts = part(of: first)...part(of: last)
        var texts = PieceTexts(texts.known)
        // Pieces that must be read first are taken to have what they say, but for the one at the
        // end of the range, which may have nothing of it.
        var (found, awaited, bytes) = ([Entry](), 0, 0)
        for part in reversed ? Array(parts.reversed()) : Array(parts)
        where found.count + awaited < limit {
            bytes += part < lastPart ? older.pieces[part].bytes : lines.count
            let text = text(of: part, &texts)
            guard texts.missing.isEmpty else {
                if part != (reversed ? parts.upperBound : parts.lowerBound) {
                    awaited += size(of: part)
                }
                continue
            }
            let end = last.next.map { Self.place(notBelow: $0, in: text) } ?? text.count
            let range = Array(text[min(Self.place(notBelow: first, in: text), end)..<end])
            let left = limit - found.count
            let lines =
                reversed
                ? range[CollectionText.start(ofLast: left, in: range)...]
                : range[..<CollectionText.end(ofFirst: left, in: range)]
            let entries = lines.split(separator: CollectionText.lineFeed).map { Entry($0) }
            found += reversed ? entries.reversed() : entries
        }
        guard bytes <= LongList.mostAtOnce else {
            throw OperationError(
                text: "ERR these entries have \(bytes) bytes, the limit is \(LongList.mostAtOnce):"
                    + " ask for fewer with COUNT")
        }
        try texts.areThere()
        return found
    }

    func entries(after id: EntryID, limit: Int = .max) throws(OperationError) -> [Entry] {
        guard let next = id.next else { return [] }
        return try entries(from: next, limit: limit)
    }

    private func count(below id: EntryID) throws(OperationError) -> Int {
        let part = part(of: id)
        let text = try text(of: part)
        let here = Array(text[..<Self.place(notBelow: id, in: text)])
        return (0..<part).reduce(CollectionText.count(here)) { $0 + size(of: $1) }
    }

    /// How many entries come after one.
    func count(after id: EntryID) throws(OperationError) -> Int {
        guard id < last, let next = id.next else { return 0 }
        return count - (try count(below: next))
    }

    // MARK: Writing

    mutating func add(_ entry: Entry) {
        lines += entry.line
        last = entry.id
    }

    /// Only so many of the latest entries stay. No piece is read for that. Returns how many went.
    mutating func trim(to most: Int) -> Int {
        let surplus = max(0, count - most)
        var left = surplus
        var pieces = 0
        while left > 0, pieces < lastPart, left >= size(of: pieces) {
            left -= size(of: pieces)
            pieces += 1
        }
        if pieces > 0 {
            older.removeFirst(pieces)
            cut = 0
        }
        if older.pieces.isEmpty {
            lines.removeSubrange(..<CollectionText.end(ofFirst: left, in: lines))
        } else {
            cut += left
        }
        gone += Int64(surplus)
        return surplus
    }

    /// Entries below a name go. Returns how many.
    mutating func trim(below id: EntryID) throws(OperationError) -> Int {
        trim(to: count - (try count(below: id)))
    }

    /// False when there is no such entry.
    mutating func delete(_ id: EntryID) throws(OperationError) -> Bool {
        let part = part(of: id)
        var text = try text(of: part)
        guard let line = Self.line(of: id, in: text) else { return false }
        text.removeSubrange(line)
        if part < lastPart {
            older.set(part, to: text)
            if part == 0 { cut = 0 }
        } else {
            lines = text
        }
        gone += 1
        deleted = max(deleted, id)
        return true
    }

    /// What XSETID says of entries that are no more. Nil changes nothing.
    mutating func set(added: Int64?, deleted: EntryID?) {
        if let added { gone = Self.bounded(added - Int64(count)) }
        if let deleted { self.deleted = deleted }
    }

    // MARK: Folding

    /// What trimming has dropped of the first piece goes, if that is to be written anyway.
    private mutating func dropCut() {
        guard cut > 0, older.isNew(0) else { return }
        var texts = PieceTexts([:])
        let text = text(of: 0, &texts)
        older.set(0, to: text)
        cut = 0
    }

    /// What a stream is to be stored as when its record is long; nil when it can stay as it is.
    ///
    /// - Parameter size: of a piece of a list, in bytes.
    static func folded(
        _ value: StoredValue, of key: Key, under version: Version, size: Int
    ) -> LongList.Folded? {
        guard var stream = try? StreamValue(value) else { return nil }
        stream.dropCut()
        let isShort = stream.older.pieces.isEmpty
        let bytes = stream.older.bytes + stream.lines.count
        // Adding an entry writes the lines that name pieces, and the entries in the record.
        let most = max(size / 4, LongTable.usualPiece(of: bytes))
        if stream.lines.count > (isShort ? size * 5 / 2 : most * 5 / 4) {
            let start = CollectionText.start(ofLeast: most / 4, in: stream.lines)
            if start > 0 {
                stream.older.append(Array(stream.lines[..<start]))
                stream.lines.removeSubrange(..<start)
                stream.older.cut(to: most)
            }
        }
        guard stream.older.hasNewPieces else { return nil }
        var new = LongList.NewPieces(of: key, version)
        stream.older.name { new.add($0, .piece) }
        guard !new.hasFailed else { return nil }
        return LongList.Folded(
            value: StoredValue(stream.text, .longStream, expiry: value.expiry), pieces: new.all)
    }
}

extension PieceTexts {
    /// Ends an operation that needs pieces which are not there.
    fileprivate func areThere() throws(OperationError) {
        guard missing.isEmpty else { throw OperationError(wanted: missing) }
    }
}

extension EntryID: PiecePlace {
    init(_ element: Element) { self = EntryID(element.name) ?? .lowest }

    init(written: ArraySlice<UInt8>) { self = EntryID(written) ?? .lowest }

    var written: [UInt8] { text }
}
