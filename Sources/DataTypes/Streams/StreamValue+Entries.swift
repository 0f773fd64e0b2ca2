import GrepvineDistCore

/// Access to the entries of a stream. The older entries are in chunks, if there are any, and the
/// newest are stored under the stream's own key. A method that needs a chunk that is not loaded
/// throws a `CommandFailure` with `missingChunks`, and the command is retried after loading it.
extension StreamValue {
    /// The loaded chunks by name. Chunks are immutable, so the cache is ignored when streams are
    /// compared or hashed.
    struct ChunkCache: Hashable, Sendable {
        var known = AvailableChunks()

        static func == (remaining: Self, right: Self) -> Bool { true }

        func hash(into hasher: inout Hasher) {}
    }

    var isEmpty: Bool { lines.isEmpty && chunkIndex.chunks.isEmpty }

    var count: Int { CollectionTextCodec.count(lines) + chunkIndex.elements - trimmedInFirstChunk }

    /// The index of the stream's last part. A stream's parts are its chunks, followed by the newest
    /// entries, which are stored under the stream's own key.
    private var lastPart: Int { chunkIndex.chunks.count }

    /// Returns the number of entries in one part of the stream: a chunk or, for `lastPart`, the
    /// newest entries that are in no chunk.
    private func size(of part: Int) -> Int {
        guard part < lastPart else { return CollectionTextCodec.count(lines) }
        return chunkIndex.chunks[part].elements - (part == 0 ? trimmedInFirstChunk : 0)
    }

    /// Returns the index of the chunk whose range covers the ID, or `lastPart` if the ID belongs
    /// with the newest entries, which are in no chunk.
    private func part(of id: StreamID) -> Int {
        let isInline = !lines.isEmpty && StreamID(startOf: lines[...]) <= id
        return isInline || chunkIndex.chunks.isEmpty ? lastPart : chunkIndex.index(of: id)
    }

    private func text(of part: Int, _ loadedChunks: inout LoadedChunks) -> [UInt8] {
        guard part < lastPart else { return lines }
        let text = chunkIndex.text(part, &loadedChunks)
        guard part == 0, trimmedInFirstChunk > 0 else { return text }
        return Array(text[CollectionTextCodec.end(ofFirst: trimmedInFirstChunk, in: text)...])
    }

    private func text(of part: Int) throws(CommandFailure) -> [UInt8] {
        var loadedChunks = LoadedChunks(loadedChunks.known)
        let text = text(of: part, &loadedChunks)
        try loadedChunks.requireLoaded()
        return text
    }

    /// Returns a copy of the stream with its entries and pending entries inline, not in chunks.
    func reassembled() throws(CommandFailure) -> StreamValue {
        var stream = self
        var loadedChunks = LoadedChunks(loadedChunks.known)
        stream.lines = (0...lastPart).flatMap { self.text(of: $0, &loadedChunks) }
        for group in groups.indices { stream.groups[group].pending.reassemble(&loadedChunks) }
        try loadedChunks.requireLoaded()
        (stream.chunkIndex, stream.trimmedInFirstChunk) = (ChunkIndex(), 0)
        return stream
    }

    /// Checks that the chunks for all the IDs are loaded, so that missing ones are requested
    /// together.
    func prepare(_ ids: some Sequence<StreamID>) throws(CommandFailure) {
        guard !chunkIndex.chunks.isEmpty else { return }
        var loadedChunks = LoadedChunks(loadedChunks.known)
        for part in Set(ids.map { part(of: $0) }).sorted() { _ = text(of: part, &loadedChunks) }
        try loadedChunks.requireLoaded()
    }

    // MARK: Reading

    var earliest: Entry? {
        get throws(CommandFailure) {
            let text = try text(of: 0)
            return text.isEmpty
                ? nil : Entry(text[..<CollectionTextCodec.end(ofFirst: 1, in: text)])
        }
    }

    var latest: Entry? {
        get throws(CommandFailure) {
            let text = try text(of: lines.isEmpty ? max(0, lastPart - 1) : lastPart)
            return text.isEmpty
                ? nil : Entry(text[CollectionTextCodec.start(ofLast: 1, in: text)...])
        }
    }

    /// Returns the offset of the first line whose ID is at least `id`.
    static func offset(notBelow id: StreamID, in lines: [UInt8]) -> Int {
        CollectionTextCodec.firstLine(in: lines) { StreamID(startOf: $0) < id }
    }

    /// Returns the byte range of the line with the ID, or nil if there is no such line.
    static func line(of id: StreamID, in lines: [UInt8]) -> Range<Int>? {
        let start = offset(notBelow: id, in: lines)
        guard start < lines.count, StreamID(startOf: lines[start...]) == id else { return nil }
        return start..<CollectionTextCodec.end(ofFirst: 1, in: lines, from: start)
    }

    func entry(_ id: StreamID) throws(CommandFailure) -> Entry? {
        let text = try text(of: part(of: id))
        return Self.line(of: id, in: text).map { Entry(text[$0]) }
    }

    /// Returns up to `limit` entries in an inclusive range of IDs, starting from the newest if
    /// `reversed`.
    func entries(
        from first: StreamID = .lowest, through last: StreamID = .highest, limit: Int = .max,
        reversed: Bool = false
    ) throws(CommandFailure) -> [Entry] {
        guard first <= last, limit > 0 else { return [] }
        let parts = part(of: first)...part(of: last)
        var loadedChunks = LoadedChunks(loadedChunks.known)
        // `expected` estimates the entries in chunks that are not loaded, so that only enough
        // chunks for `limit` are requested. The first chunk visited does not count, because it may
        // have no entry in the range.
        var (found, expected, bytes) = ([Entry](), 0, 0)
        for part in reversed ? Array(parts.reversed()) : Array(parts)
        where found.count + expected < limit {
            bytes += part < lastPart ? chunkIndex.chunks[part].bytes : lines.count
            let text = text(of: part, &loadedChunks)
            guard loadedChunks.missing.isEmpty else {
                if part != (reversed ? parts.upperBound : parts.lowerBound) {
                    expected += size(of: part)
                }
                continue
            }
            let end = last.next.map { Self.offset(notBelow: $0, in: text) } ?? text.count
            let range = Array(text[min(Self.offset(notBelow: first, in: text), end)..<end])
            let remaining = limit - found.count
            let lines =
                reversed
                ? range[CollectionTextCodec.start(ofLast: remaining, in: range)...]
                : range[..<CollectionTextCodec.end(ofFirst: remaining, in: range)]
            let entries = lines.split(separator: CollectionTextCodec.lineFeed).map { Entry($0) }
            found += reversed ? entries.reversed() : entries
        }
        guard bytes <= ChunkedList.maxLoadSize else {
            throw CommandFailure(
                text: "ERR the entries take \(bytes) bytes, the limit is"
                    + " \(ChunkedList.maxLoadSize); request fewer with COUNT")
        }
        try loadedChunks.requireLoaded()
        return found
    }

    func entries(after id: StreamID, limit: Int = .max) throws(CommandFailure) -> [Entry] {
        guard let next = id.next else { return [] }
        return try entries(from: next, limit: limit)
    }

    /// Returns the number of entries with an ID less than `id`.
    func count(below id: StreamID) throws(CommandFailure) -> Int {
        let part = part(of: id)
        let text = try text(of: part)
        let preceding = Array(text[..<Self.offset(notBelow: id, in: text)])
        return (0..<part).reduce(CollectionTextCodec.count(preceding)) { $0 + size(of: $1) }
    }

    /// Returns the number of entries with an ID greater than `id`.
    func count(after id: StreamID) throws(CommandFailure) -> Int {
        guard id < lastID, let next = id.next else { return 0 }
        return count - (try count(below: next))
    }

    // MARK: Writing

    mutating func add(_ entry: Entry) {
        lines += entry.line
        lastID = entry.id
    }

    /// Keeps only the newest `maxLength` entries, without loading any chunk. Returns the number of
    /// entries removed.
    mutating func trim(to maxLength: Int) -> Int {
        let surplus = max(0, count - maxLength)
        var remaining = surplus
        var chunks = 0
        while remaining > 0, chunks < lastPart, remaining >= size(of: chunks) {
            remaining -= size(of: chunks)
            chunks += 1
        }
        if chunks > 0 {
            chunkIndex.removeFirst(chunks)
            trimmedInFirstChunk = 0
        }
        if chunkIndex.chunks.isEmpty {
            lines.removeSubrange(..<CollectionTextCodec.end(ofFirst: remaining, in: lines))
        } else {
            trimmedInFirstChunk += remaining
        }
        removedCount += Int64(surplus)
        return surplus
    }

    /// Deletes an entry. Returns false if it does not exist.
    mutating func delete(_ id: StreamID) throws(CommandFailure) -> Bool {
        let part = part(of: id)
        var text = try text(of: part)
        guard let line = Self.line(of: id, in: text) else { return false }
        text.removeSubrange(line)
        if part < lastPart {
            chunkIndex.set(part, to: text)
            if part == 0 { trimmedInFirstChunk = 0 }
        } else {
            lines = text
        }
        removedCount += 1
        maxDeletedID = max(maxDeletedID, id)
        return true
    }

    /// Applies the ENTRIESADDED and MAXDELETEDID options of XSETID. A nil argument changes nothing.
    mutating func set(added: Int64?, deleted: StreamID?) {
        if let added { removedCount = Self.clamped(added - Int64(count)) }
        if let deleted { self.maxDeletedID = deleted }
    }

    // MARK: Chunking

    /// Removes the trimmed entries from the first chunk, if that is loaded or unstored.
    mutating func dropTrimmedEntries() {
        var loadedChunks = LoadedChunks(loadedChunks.known)
        let text = text(of: 0, &loadedChunks)
        guard loadedChunks.missing.isEmpty else { return }
        chunkIndex.set(0, to: text)
        trimmedInFirstChunk = 0
    }

    /// Moves the entries of a large stream into chunks. Returns the new chunks and the record that
    /// lists them, or nil if the value can be stored unchanged.
    ///
    /// - Parameter size: The chunk size for lists, in bytes.
    static func splitIntoChunks(
        _ value: StoredValue, of key: Key, under version: Version, size: Int
    ) -> ChunkedList.ChunkedWrite? {
        guard var stream = try? StreamValue(value) else { return nil }
        if stream.trimmedInFirstChunk > 0, stream.chunkIndex.isNew(0) {
            stream.dropTrimmedEntries()
        }
        let isUnchunked = stream.chunkIndex.chunks.isEmpty
        let bytes = stream.chunkIndex.bytes + stream.lines.count
        // Each XADD rewrites the chunk index and the entries not yet moved to a chunk. Larger
        // chunks shrink the former but grow the latter, so the chunk size balances the two.
        let targetSize = max(size / 4, ChunkedTable.targetChunkSize(of: bytes))
        if stream.lines.count > (isUnchunked ? size * 5 / 2 : targetSize * 5 / 4) {
            let start = CollectionTextCodec.start(ofAtLeast: targetSize / 4, in: stream.lines)
            if start > 0 {
                stream.chunkIndex.append(Array(stream.lines[..<start]))
                stream.lines.removeSubrange(..<start)
                stream.chunkIndex.split(to: targetSize)
            }
        }
        for group in stream.groups.indices {
            stream.groups[group].pending.splitIntoChunks(size: size)
        }
        guard stream.chunkIndexes.contains(where: \.hasNewChunks) else { return nil }
        var new = ChunkedList.ChunkBuilder(of: key, version)
        stream.chunkIndex.name { new.add($0, .chunk, origin: $1) }
        // Grep does not search chunks of this type.
        for group in stream.groups.indices {
            stream.groups[group].pending.chunkIndex.name { new.add($0, .chunkByName, origin: $1) }
        }
        guard !new.hasFailed else { return nil }
        return ChunkedList.ChunkedWrite(
            value: StoredValue(stream.text, .chunkedStream, expiry: value.expiry), chunks: new.all)
    }
}

extension LoadedChunks {
    /// Throws if the command requested chunks that are not loaded.
    func requireLoaded() throws(CommandFailure) {
        guard missing.isEmpty else { throw CommandFailure(missingChunks: missing) }
    }
}

extension StreamID: ChunkSortKey {
    static var hasOrderedLines: Bool { true }

    init(_ element: CollectionElement) { self.init(startOf: element.name[...]) }

    init(encoded: ArraySlice<UInt8>) { self = StreamID(encoded) ?? .lowest }

    var encoded: [UInt8] { text }
}
