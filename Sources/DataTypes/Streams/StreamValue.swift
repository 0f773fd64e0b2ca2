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

    init(time: UInt64, sequence: UInt64) { (self.time, self.sequence) = (time, sequence) }

    var text: [UInt8] { Array("\(time)-\(sequence)".utf8) }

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
struct StreamValue: Hashable, Sendable {
    struct Entry: Hashable, Sendable {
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

        var line: [UInt8] { CollectionTextCodec.encode([CollectionElement(id.text, text)]) }

        private var fields: [[UInt8]] { CollectionTextCodec.decode(text).map(\.name) }

        var reply: CommandReply {
            .array([.bytes(id.text), .array(fields.map { .bytes($0) })])
        }
    }

    /// The entries stored under the stream's own key rather than in chunks, one per line in ID
    /// order.
    var lines: [UInt8] = []
    /// The chunks that hold the entries older than those in `lines`.
    var chunkIndex = ChunkIndex<StreamID>()
    /// The number of leading entries of the first chunk that were trimmed but are still stored in
    /// it.
    var trimmedInFirstChunk = 0
    var loadedChunks = ChunkCache()
    /// The highest ID that the stream has ever had.
    var lastID = StreamID.lowest
    /// The number of entries that were trimmed or deleted.
    var removedCount: Int64 = 0
    /// The highest ID deleted by XDEL.
    var maxDeletedID = StreamID.lowest
    var groups: [ConsumerGroup] = []

    private static let lastLine = Array("@last".utf8)
    private static let goneLine = Array("@gone".utf8)
    private static let deletedLine = Array("@deleted".utf8)
    private static let groupLine = Array("@group".utf8)

    init(_ value: StoredValue?) throws(CommandFailure) {
        guard let value else { return }
        guard value.contentType.unchunked == .stream else { throw .wrongType }
        if case .stream(let stream)? = value.parsed {
            self = stream
            loadedChunks.known = value.availableChunks
            return
        }
        var text = value.bytes
        if !text.isEmpty, text.last != CollectionTextCodec.lineFeed {
            text.append(CollectionTextCodec.lineFeed)
        }
        var start = 0
        var pendingChunks: [ChunkIndex<StreamID>] = []
        if value.contentType == .chunkedStream {
            pendingChunks = try parseChunkIndexes(text, &start)
            loadedChunks.known = value.availableChunks
        }
        while start < text.count, text[start] == UInt8(ascii: "@") {
            let end = CollectionTextCodec.end(ofFirst: 1, in: text, from: start)
            parseMetadata(text[start..<end])
            start = end
        }
        guard pendingChunks.count <= groups.count else { throw Self.corrupt }
        for (group, chunks) in pendingChunks.enumerated() {
            groups[group].pending.chunkIndex = chunks
        }
        lines = Array(text[start...])
        lastID = max(lastID, lastInlineID ?? lastID)
    }

    private static let corrupt = CommandFailure(
        text: "ERR the stream is corrupt: its chunk index is invalid")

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
        else { throw Self.corrupt }
        var indexes: [ChunkIndex<StreamID>] = []
        for count in [numbers[0]] + numbers[2...] {
            guard let index = ChunkIndex<StreamID>(text, from: &start, count: count) else {
                throw Self.corrupt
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
        let isNew = value == nil && isEmpty && groups.isEmpty && lastID == .lowest
        let type = hasChunks ? ContentType.chunkedStream : .stream
        let chunks = value?.availableChunks ?? AvailableChunks()
        value = isNew ? nil : StoredValue(.stream(self), type, expiry: value?.expiry)
        value?.availableChunks = chunks
    }

    /// The ID of the newest entry that is not in a chunk, or nil if there is no such entry.
    private var lastInlineID: StreamID? {
        lines.isEmpty ? nil : Entry(lines[CollectionTextCodec.start(ofLast: 1, in: lines)...]).id
    }

    /// The chunk indexes of the entries and of each group's pending entries.
    var chunkIndexes: [ChunkIndex<StreamID>] { [chunkIndex] + groups.map(\.pending.chunkIndex) }

    var hasChunks: Bool { chunkIndexes.contains { !$0.chunks.isEmpty } }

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
            let consumers = group.consumers.reduce(0) { $0 + 4 * $1.name.count + 160 }
            return sum + 4 * group.name.count + 160 + consumers + pending
        }
    }
}
