import GrepvineDistCore

/// The ID of a stream entry: a Unix time in milliseconds and a sequence number within that
/// millisecond.
struct StreamID: Hashable, Comparable, Sendable {
    var time: UInt64
    var sequence: UInt64

    static let lowest = StreamID(time: 0, sequence: 0)
    static let highest = StreamID(time: .max, sequence: .max)

    /// Parses `TIME-SEQUENCE`. The `sequence` argument is the default if the text has only a time.
    init?(_ text: some Collection<UInt8>, sequence: UInt64 = 0) {
        var numbers: (UInt64?, UInt64?) = (nil, nil)
        var isSecond = false
        for byte in text {
            if byte == UInt8(ascii: "-"), !isSecond {
                isSecond = true
                continue
            }
            guard (48...57).contains(byte) else { return nil }
            let (product, tooLarge) = ((isSecond ? numbers.1 : numbers.0) ?? 0)
                .multipliedReportingOverflow(by: 10)
            let (sum, sumOverflows) = product.addingReportingOverflow(UInt64(byte) - 48)
            guard !tooLarge, !sumOverflows else { return nil }
            if isSecond { numbers.1 = sum } else { numbers.0 = sum }
        }
        guard let time = numbers.0, !isSecond || numbers.1 != nil else { return nil }
        self.time = time
        self.sequence = numbers.1 ?? sequence
    }

    /// Parses the ID at the start of the line of an entry or a pending entry. A malformed line has
    /// the lowest ID.
    init(startOf line: ArraySlice<UInt8>) {
        let text = line.dropFirst(line.first == UInt8(ascii: "@") ? 1 : 0)
            .prefix { $0 != CollectionTextCodec.tab && $0 != CollectionTextCodec.lineFeed }
        self = StreamID(text) ?? .lowest
    }

    init(time: UInt64, sequence: UInt64) {
        self.time = time
        self.sequence = sequence
    }

    var text: [UInt8] {
        var text: [UInt8] = []
        text.reserveCapacity(24)
        write(to: &text)
        return text
    }

    func write(to text: inout [UInt8]) {
        text.append(decimal: time)
        text.append(UInt8(ascii: "-"))
        text.append(decimal: sequence)
    }

    /// The preceding ID, or nil for the lowest possible ID.
    var previous: StreamID? {
        if sequence > 0 { return StreamID(time: time, sequence: sequence - 1) }
        return time > 0 ? StreamID(time: time - 1, sequence: .max) : nil
    }

    /// The following ID, or nil for the highest possible ID.
    var next: StreamID? {
        if sequence < .max { return StreamID(time: time, sequence: sequence + 1) }
        return time < .max ? StreamID(time: time + 1, sequence: 0) : nil
    }

    static func < (left: Self, right: Self) -> Bool {
        (left.time, left.sequence) < (right.time, right.sequence)
    }
}

/// A stream with its entries and consumer groups. The stored text has one line per entry: the ID,
/// then the fields and values. Metadata lines come first and begin with `@`: `@last` is the last
/// generated ID unless the final entry line has it, `@gone` the number of removed entries,
/// `@deleted` the highest ID deleted by XDEL, and `@group` a consumer group. A group's pending
/// entries follow it, each on a line that begins with `@` and the ID.
///
/// The root record of a large stream holds only the newest entries and pending entries; older ones
/// are in chunks (docs/design/data-types.md). Such a record starts with a line with the number of
/// entry chunks, `trimmedInFirstChunk` and the number of chunks of each group. One line per chunk
/// follows, in that order. These lines begin with a tab.
///
/// Entries are decoded on demand, so appending to a large stream does not parse the existing ones.
struct StreamValue: Equatable, Sendable {
    struct Entry: Equatable, Sendable {
        let id: StreamID
        /// The alternating fields and values, encoded like a list.
        private let text: [UInt8]

        init(id: StreamID, fields: some Sequence<[UInt8]>) {
            self.id = id
            text = CollectionTextCodec.encode(fields.map { CollectionElement($0) })
        }

        init(_ line: ArraySlice<UInt8>) {
            let element = CollectionTextCodec.element(line)
            id = StreamID(element.name) ?? .lowest
            text = element.value ?? []
        }

        var line: [UInt8] { CollectionTextCodec.line(CollectionElement(id.text, text)) }

        var reply: CommandReply {
            let fields = CollectionTextCodec.decode(text)
            return .array([.bytes(id.text), .array(fields.map { .bytes($0.name) })])
        }
    }

    /// The entries stored under the stream's own key rather than in chunks, one per line in ID
    /// order.
    var lines: [UInt8] = []
    /// The chunks that hold the entries older than those in `lines`.
    var chunkIndex = ChunkIndex<StreamID>()
    /// The number of leading entries of the first chunk that were trimmed but are still stored in
    /// it.
    private(set) var trimmedInFirstChunk = 0
    var loadedChunks = ChunkSource()
    /// The highest ID that the stream has ever had.
    var lastID = StreamID.lowest
    /// The number of entries that were trimmed or deleted.
    var removedCount: Int64 = 0
    var maxDeletedID = StreamID.lowest
    var groups: [ConsumerGroup] = []

    private static let lastLine = Array("@last".utf8)
    private static let goneLine = Array("@gone".utf8)
    private static let deletedLine = Array("@deleted".utf8)
    static let groupLine = Array("@group".utf8)

    /// - Parameter readsGroups: If false, the groups have only their pending entries.
    init(_ value: StoredValue?, readsGroups: Bool = true) throws(CommandFailure) {
        guard let value else { return }
        guard value.contentType.unchunked == .stream else { throw .wrongType }
        if case .stream(let stream)? = value.parsed {
            self = stream
            loadedChunks.known = value.chunks
            return
        }
        let text = CollectionTextCodec.terminated(value.bytes)
        var start = 0
        var pendingChunks: [ChunkIndex<StreamID>] = []
        if value.contentType == .chunkedStream {
            pendingChunks = try parseChunkIndexes(text, &start)
            loadedChunks.known = value.chunks
        }
        while start < text.count, text[start] == UInt8(ascii: "@") {
            let end = CollectionTextCodec.end(ofFirst: 1, in: text, from: start)
            if readsGroups
                || Self.groupLine[...] != CollectionTextCodec.name(on: start..<end, in: text)
            {
                parseMetadata(text[start..<end])
            } else {
                groups.append(ConsumerGroup(name: [], lastDeliveredID: .lowest))
            }
            start = end
        }
        guard pendingChunks.count <= groups.count else { throw .corruptChunks }
        for (group, chunks) in pendingChunks.enumerated() {
            groups[group].pending.chunkIndex = chunks
        }
        lines = Array(text[start...])
        lastID = max(lastID, lastInlineID ?? lastID)
    }

    /// Parses the header line and the chunk indexes at the start of a chunked stream's record.
    /// Returns the indexes of the consumer groups.
    private mutating func parseChunkIndexes(
        _ text: [UInt8], _ start: inout Int
    ) throws(CommandFailure) -> [ChunkIndex<StreamID>] {
        start = CollectionTextCodec.end(ofFirst: 1, in: text)
        let numbers = text[..<start].dropLast().split(separator: CollectionTextCodec.tab)
            .map { Int(Int64(decimal: Array($0)) ?? -1) }
        guard text.first == CollectionTextCodec.tab, numbers.count >= 2,
            numbers.allSatisfy({ (0..<Int.max).contains($0) })
        else { throw .corruptChunks }
        var indexes: [ChunkIndex<StreamID>] = []
        for count in [numbers[0]] + numbers[2...] {
            guard let index = ChunkIndex<StreamID>(text, from: &start, count: count) else {
                throw .corruptChunks
            }
            indexes.append(index)
        }
        chunkIndex = indexes.removeFirst()
        trimmedInFirstChunk = min(numbers[1], chunkIndex.chunks.first?.elements ?? 0)
        return indexes
    }

    private mutating func parseMetadata(_ line: ArraySlice<UInt8>) {
        if (48...57).contains(line[line.startIndex + 1]), !groups.isEmpty {
            groups[groups.count - 1].pending.lines += line
            return
        }
        let element = CollectionTextCodec.element(line)
        let value = element.value ?? []
        switch element.name {
        case Self.lastLine: lastID = StreamID(value) ?? lastID
        case Self.goneLine: removedCount = Self.clamped(Int64(decimal: value))
        case Self.deletedLine: maxDeletedID = StreamID(value) ?? maxDeletedID
        case Self.groupLine: if let group = ConsumerGroup(value) { groups.append(group) }
        default: break
        }
    }

    /// Clamps a time or count from a client or a record to `0...2^62`, to keep arithmetic on it
    /// from overflowing.
    static func clamped(_ number: Int64?) -> Int64 { min(max(0, number ?? 0), 1 << 62) }

    /// Stores the stream in `value`. Unlike other collections, a stream survives the deletion of
    /// its last entry, so that IDs are never reused.
    func store(in value: inout StoredValue?) {
        value.replace(with: .stream(self), hasChunks ? .chunkedStream : .stream)
    }

    /// The ID of the newest entry that is not in a chunk, or nil if there is no such entry.
    private var lastInlineID: StreamID? {
        lines.isEmpty
            ? nil : StreamID(startOf: lines[CollectionTextCodec.start(ofLast: 1, in: lines)...])
    }

    /// The chunk indexes of the entries and of each group's pending entries.
    var chunkIndexes: [ChunkIndex<StreamID>] { [chunkIndex] + groups.map(\.pending.chunkIndex) }

    var hasChunks: Bool {
        !chunkIndex.chunks.isEmpty || groups.contains { !$0.pending.chunkIndex.chunks.isEmpty }
    }

    /// The metadata lines that precede the consumer groups.
    var header: [UInt8] {
        var elements: [CollectionElement] = []
        if lastID != lastInlineID { elements.append(CollectionElement(Self.lastLine, lastID.text)) }
        if removedCount > 0 {
            elements.append(CollectionElement(Self.goneLine, Array(String(removedCount).utf8)))
        }
        if maxDeletedID > .lowest {
            elements.append(CollectionElement(Self.deletedLine, maxDeletedID.text))
        }
        return CollectionTextCodec.encode(elements)
    }

    /// Returns the metadata line of a consumer group, which its pending entries follow.
    static func line(of group: ConsumerGroup) -> [UInt8] {
        CollectionTextCodec.encode([CollectionElement(groupLine, group.text)])
    }

    var text: [UInt8] {
        var text: [UInt8] = []
        if hasChunks {
            text += "\t\(chunkIndex.chunks.count)\t\(trimmedInFirstChunk)".utf8
            for group in groups { text += "\t\(group.pending.chunkIndex.chunks.count)".utf8 }
            text.append(CollectionTextCodec.lineFeed)
            for index in chunkIndexes { index.write(to: &text) }
        }
        text += header
        for group in groups { text += Self.line(of: group) + group.pending.lines }
        return text + lines
    }

    /// Upper bound on the encoded size in bytes, assuming that every byte is escaped.
    var maxEncodedSize: Int {
        groups.reduce(lines.count + 192 + chunkIndex.chunks.count * 160) { sum, group in
            let pending = group.pending.lines.count + group.pending.chunkIndex.chunks.count * 160
            return sum + 4 * group.name.count + 160 + group.consumers.maxEncodedSize + pending
        }
    }
}

/// Access to the entries of a stream. The older entries are in chunks, if there are any, and the
/// newest are stored under the stream's own key. A method that needs a chunk that is not loaded
/// throws `CommandFailure.missingInput`, and the command is retried after loading it.
extension StreamValue {
    /// The loaded chunks by name. Chunks are immutable, so the cache is ignored when streams are
    /// compared.
    struct ChunkSource: Equatable, Sendable {
        var known: ChunkCache?

        static func == (remaining: Self, right: Self) -> Bool { true }
    }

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
        stream.chunkIndex = ChunkIndex()
        stream.trimmedInFirstChunk = 0
        return stream
    }

    /// Divides ascending IDs by part, with the text of each. Missing chunks are requested together.
    func loadedRuns(of ids: [StreamID]) throws(CommandFailure) -> [(run: ChunkRun, text: [UInt8])] {
        var loadedChunks = LoadedChunks(loadedChunks.known)
        let runs: [(run: ChunkRun, text: [UInt8])] =
            ChunkRun.runs(of: ids.indices) { part(of: ids[$0]) }
            .map { ($0, text(of: $0.chunk, &loadedChunks)) }
        try loadedChunks.requireLoaded()
        return runs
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

    static func offset(notBelow id: StreamID, in lines: [UInt8]) -> Int {
        CollectionTextCodec.firstLine(in: lines) { StreamID(startOf: $0) < id }
    }

    /// Returns the byte range of the line of each of some ascending IDs. If there is no such line,
    /// the range is empty, and lies where the line belongs.
    static func lines(of ids: ArraySlice<StreamID>, in text: [UInt8]) -> [Range<Int>] {
        var cursor: LineCursor = LineCursor(text, count: ids.count)
        return ids.map { id in
            let start: Int = cursor.advance { StreamID(startOf: $0) < id }
            let exists: Bool = start < text.count && StreamID(startOf: text[start...]) == id
            return exists ? CollectionTextCodec.line(at: start, in: text) : start..<start
        }
    }

    /// Returns the entry of each of some ascending IDs.
    func entries(withIDs ids: [StreamID]) throws(CommandFailure) -> [Entry?] {
        try loadedRuns(of: ids).flatMap { run, text in
            Self.lines(of: ids[run.items], in: text).map { $0.isEmpty ? nil : Entry(text[$0]) }
        }
    }

    /// The most bytes of entries that one command reads, so that its reply fits into a frame.
    static let maxRangeSize = 15 << 20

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
        var found = [Entry]()
        var expected = 0
        var bytes = 0
        for part in reversed ? Array(parts.reversed()) : Array(parts)
        where found.count + expected < limit {
            bytes += part < lastPart ? chunkIndex.chunks[part].bytes : lines.count
            let text = text(of: part, &loadedChunks)
            guard loadedChunks.isComplete else {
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
        guard bytes <= Self.maxRangeSize else {
            throw .error(
                "ERR the entries take \(bytes) bytes, the limit is"
                    + " \(Self.maxRangeSize); request fewer with COUNT")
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
            chunkIndex.removeChunks(0..<chunks)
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

    /// Deletes entries, and returns how many of them existed.
    mutating func delete(_ ids: [StreamID]) throws(CommandFailure) -> Int {
        let ids: [StreamID] = ids.sorted()
        var count: Int = 0
        for (run, old) in try loadedRuns(of: ids).reversed() {
            var splices: [LineSplice] = []
            for (id, line) in zip(ids[run.items], Self.lines(of: ids[run.items], in: old))
            where !line.isEmpty && line != splices.last?.range {
                splices.append(LineSplice(range: line))
                maxDeletedID = max(maxDeletedID, id)
            }
            guard !splices.isEmpty else { continue }
            count += splices.count
            let text: [UInt8] = LineSplice.apply(splices, to: old)
            if run.chunk < lastPart {
                chunkIndex.set(run.chunk, to: text)
                if run.chunk == 0 { trimmedInFirstChunk = 0 }
            } else {
                lines = text
            }
        }
        removedCount += Int64(count)
        return count
    }

    /// Sets the number of entries ever added, as the ENTRIESADDED option of XSETID does.
    mutating func setAddedCount(_ added: Int64) {
        removedCount = Self.clamped(added - Int64(count))
    }

    // MARK: Chunking

    /// Removes the trimmed entries from the first chunk, if that is loaded or unstored.
    mutating func dropTrimmedEntries() {
        var loadedChunks = LoadedChunks(loadedChunks.known)
        let text = text(of: 0, &loadedChunks)
        guard loadedChunks.isComplete else { return }
        chunkIndex.set(0, to: text)
        trimmedInFirstChunk = 0
    }

    /// Moves the older of `lines` into unstored chunks if they are too large for the root record.
    ///
    /// - Parameter size: The chunk size for lists, in bytes.
    mutating func splitIfLarge(size: Int) {
        // Each XADD rewrites the chunk index and the entries not yet moved to a chunk. Larger
        // chunks shrink the former but grow the latter, so the chunk size balances the two.
        let target = max(size / 4, ChunkedWrite.bestChunkSize(for: chunkIndex.bytes + lines.count))
        let limit = chunkIndex.chunks.isEmpty ? ChunkedWrite.maxUnchunkedSize(size) : target * 5 / 4
        guard lines.count > limit else { return }
        let start = CollectionTextCodec.start(ofAtLeast: target / 4, in: lines)
        guard start > 0 else { return }
        chunkIndex.insertChunk(Array(lines[..<start]), at: chunkIndex.chunks.count)
        lines.removeSubrange(..<start)
        chunkIndex.split(chunkIndex.chunks.count - 1, to: target)
    }

    /// Names the unstored chunks and returns the root record; nil if there are no new chunks.
    func root(size: Int, adding write: inout ChunkedWrite) -> [UInt8]? {
        var stream = self
        if trimmedInFirstChunk > 0, chunkIndex.isNew(0) { stream.dropTrimmedEntries() }
        stream.splitIfLarge(size: size)
        for group in groups.indices { stream.groups[group].pending.splitIntoChunks(size: size) }
        guard stream.chunkIndexes.contains(where: \.hasNewChunks) else { return nil }
        stream.chunkIndex.name { write.add($0, .chunk, origin: $1) }
        // Grep does not search chunks of this type.
        for group in groups.indices {
            stream.groups[group].pending.chunkIndex.name { write.add($0, .chunkByName, origin: $1) }
        }
        return stream.text
    }
}

extension StreamID: ChunkSortKey {
    static let lowestBound = lowest.text

    init(line: Range<Int>, in text: [UInt8]) { self.init(startOf: text[line]) }

    func isBelow(encoded: ArraySlice<UInt8>) -> Bool { self < StreamID(encoded) ?? .lowest }

    var encoded: [UInt8] { text }
}
