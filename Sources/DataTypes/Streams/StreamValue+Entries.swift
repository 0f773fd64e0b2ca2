import GrepvineDistCore

/// Access to the entries of a stream. The older entries are in chunks, if there are any, and the
/// newest are in the root record. A method that needs a chunk that is not loaded throws a
/// `CommandFailure` with `missingChunks`, and the command is retried after loading it.
extension StreamValue {
    /// The loaded chunks by name. Chunks are immutable, so the cache is ignored when streams are
    /// compared or hashed.
    struct ReadPieces: Hashable, Sendable {
        var known: [[UInt8]: [UInt8]] = [:]

        static func == (left: Self, right: Self) -> Bool { true }

        func hash(into hasher: inout Hasher) {}
    }

    var isEmpty: Bool { lines.isEmpty && older.pieces.isEmpty }

    var count: Int { CollectionText.count(lines) + older.elements - cut }

    /// The part index of the root record's entries. The parts of a stream are its chunks followed
    /// by the root record.
    private var lastPart: Int { older.pieces.count }

    /// Returns the number of entries in a part.
    private func size(of part: Int) -> Int {
        guard part < lastPart else { return CollectionText.count(lines) }
        return older.pieces[part].elements - (part == 0 ? cut : 0)
    }

    /// Returns the part whose range covers the ID.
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

    /// Returns the lines of all entries.
    private func allLines() throws(OperationError) -> [UInt8] {
        var texts = PieceTexts(texts.known)
        let text = (0...lastPart).flatMap { self.text(of: $0, &texts) }
        try texts.areThere()
        return text
    }

    /// Returns a copy of the stream with all entries inline instead of in chunks.
    func whole() throws(OperationError) -> StreamValue {
        var stream = self
        stream.lines = try allLines()
        (stream.older, stream.cut) = (PieceRow(), 0)
        return stream
    }

    /// Checks that the chunks for all the IDs are loaded, so that missing ones are requested
    /// together.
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

    /// Returns the offset of the first line whose ID is at least `id`.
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

    /// Returns up to `limit` entries in an inclusive range of IDs, starting from the newest if
    /// `reversed`.
    func entries(
        from first: EntryID = .lowest, through last: EntryID = .highest, limit: Int = .max,
        reversed: Bool = false
    ) throws(OperationError) -> [Entry] {
        guard first <= last, limit > 0 else { return [] }
        let parts = part(of: first)...part(of: last)
        var texts = PieceTexts(texts.known)
        // To decide how many chunks to request, count a missing chunk with its size in the index.
        // The first chunk visited does not count, because it may have no entry in the range.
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
                text: "ERR the entries take \(bytes) bytes, the limit is"
                    + " \(LongList.mostAtOnce); request fewer with COUNT")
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

    /// Returns the number of entries with an ID greater than `id`.
    func count(after id: EntryID) throws(OperationError) -> Int {
        guard id < last, let next = id.next else { return 0 }
        return count - (try count(below: next))
    }

    // MARK: Writing

    mutating func add(_ entry: Entry) {
        lines += entry.line
        last = entry.id
    }

    /// Keeps only the newest `maxLength` entries, without loading any chunk. Returns the number of
    /// entries removed.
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

    /// Removes the entries with an ID less than `id` and returns their number.
    mutating func trim(below id: EntryID) throws(OperationError) -> Int {
        trim(to: count - (try count(below: id)))
    }

    /// Deletes an entry. Returns false if it does not exist.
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

    /// Applies the ENTRIESADDED and MAXDELETEDID options of XSETID. A nil argument changes nothing.
    mutating func set(added: Int64?, deleted: EntryID?) {
        if let added { gone = Self.bounded(added - Int64(count)) }
        if let deleted { self.deleted = deleted }
    }

    // MARK: Chunking

    /// Removes the trimmed entries from the first chunk if that chunk is being rewritten anyway.
    private mutating func dropCut() {
        guard cut > 0, older.isNew(0) else { return }
        var texts = PieceTexts([:])
        let text = text(of: 0, &texts)
        older.set(0, to: text)
        cut = 0
    }

    /// Returns the root record and new chunks to store for a large stream, or nil if it can be
    /// stored unchanged.
    ///
    /// - Parameter size: The chunk size for lists, in bytes.
    static func folded(
        _ value: StoredValue, of key: Key, under version: Version, size: Int
    ) -> LongList.Folded? {
        guard var stream = try? StreamValue(value) else { return nil }
        stream.dropCut()
        let isShort = stream.older.pieces.isEmpty
        let bytes = stream.older.bytes + stream.lines.count
        // Each XADD rewrites the chunk index and the inline entries, so the chunk size balances the
        // two.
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
    /// Throws if the command requested chunks that are not loaded.
    fileprivate func areThere() throws(OperationError) {
        guard missing.isEmpty else { throw OperationError(wanted: missing) }
    }
}

extension EntryID: PiecePlace {
    init(_ element: Element) { self = EntryID(element.name) ?? .lowest }

    init(written: ArraySlice<UInt8>) { self = EntryID(written) ?? .lowest }

    var written: [UInt8] { text }
}
