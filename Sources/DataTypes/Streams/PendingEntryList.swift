import GrepvineDistCore

/// An item of the pending entries list: an entry that was delivered to a consumer and is not yet
/// acknowledged.
struct PendingEntry: Equatable, Sendable {
    let id: StreamID
    let consumer: [UInt8]
    /// The time of the last delivery, as a Unix time in milliseconds.
    let deliveryTime: Int64
    let deliveryCount: Int64

    init(_ id: StreamID, to consumer: [UInt8], at time: Int64, count: Int64 = 1) {
        self.id = id
        self.consumer = consumer
        deliveryTime = StreamValue.clamped(time)
        deliveryCount = StreamValue.clamped(count)
    }

    /// Decodes a pending entry. Returns nil if the element is malformed.
    init?(_ element: CollectionElement) {
        let value: [UInt8] = element.value ?? []
        guard let first = value.firstIndex(of: Self.space),
            let second = value[(first + 1)...].firstIndex(of: Self.space)
        else { return nil }
        self.init(
            StreamID(startOf: element.name[...]), to: Array(value[(second + 1)...]),
            at: Int64(decimal: value[..<first]) ?? 0,
            count: Int64(decimal: value[(first + 1)..<second]) ?? 0)
    }

    private static var space: UInt8 { UInt8(ascii: " ") }

    /// Appends the stored line: `@` and the ID, then the delivery time, delivery count and consumer.
    func write(to text: inout [UInt8]) {
        text.append(UInt8(ascii: "@"))
        id.write(to: &text)
        CollectionTextCodec.appendColumn(Int(deliveryTime), to: &text)
        text.append(Self.space)
        text.append(decimal: UInt64(deliveryCount))
        text.append(Self.space)
        text += CollectionTextCodec.escaped(consumer)
        text.append(CollectionTextCodec.lineFeed)
    }
}

/// The pending entries list of a consumer group, one line per entry in ID order
/// (docs/design/data-types.md). The newest lines are stored under the stream's own key, and older
/// ones in chunks.
///
/// A method that needs a chunk that is not loaded throws `CommandFailure.missingInput`.
struct PendingEntryList: Equatable, Sendable {
    /// The entry to store under an ID, or nil to remove the ID.
    typealias Change = (id: StreamID, entry: PendingEntry?)

    /// The size in bytes above which a command moves `lines` into the last chunk.
    private static let maxInlineSize = 8 << 10
    /// The size in bytes below which a chunk that has changed is merged into its predecessor.
    private static let minChunkSize = 1 << 10

    /// The entries above `lastChunkedID`, or all entries if there are no chunks.
    var lines: [UInt8] = []
    var chunkIndex = ChunkIndex<StreamID>()
    /// The highest ID that belongs in a chunk. Delivering a newer entry loads no chunk.
    var lastChunkedID = StreamID.lowest

    var count: Int { chunkIndex.elements + CollectionTextCodec.count(lines) }

    /// The index of the list's last part. The parts are the chunks, followed by `lines`.
    private var lastPart: Int { chunkIndex.chunks.count }

    private func part(of id: StreamID) -> Int {
        id > lastChunkedID || lastPart == 0 ? lastPart : chunkIndex.index(of: id)
    }

    private func text(of part: Int, _ loaded: inout LoadedChunks) -> [UInt8] {
        part < lastPart ? chunkIndex.text(part, &loaded) : lines
    }

    // MARK: Reading

    /// Returns the lowest and the highest pending ID, or nil if the list is empty.
    func bounds(
        _ loaded: inout LoadedChunks
    ) throws(CommandFailure) -> (first: StreamID, last: StreamID)? {
        let first = text(of: 0, &loaded)
        let last = text(of: lines.isEmpty ? max(0, lastPart - 1) : lastPart, &loaded)
        try loaded.requireLoaded()
        guard !first.isEmpty, !last.isEmpty else { return nil }
        let start = CollectionTextCodec.start(ofLast: 1, in: last)
        return (StreamID(startOf: first[...]), StreamID(startOf: last[start...]))
    }

    /// Divides ascending IDs by part. Throws unless all of these parts are loaded.
    private func loadedRuns(of ids: [StreamID], _ loaded: inout LoadedChunks)
        throws(CommandFailure) -> [ChunkRun]
    {
        let runs: [ChunkRun] = ChunkRun.runs(of: ids.indices) { part(of: ids[$0]) }
        for run in runs { chunkIndex.prepare(run.chunk, &loaded) }
        try loaded.requireLoaded()
        return runs
    }

    /// Returns the pending entry of each of some ascending IDs.
    func entries(
        withIDs ids: [StreamID], _ loaded: inout LoadedChunks
    ) throws(CommandFailure) -> [PendingEntry?] {
        try loadedRuns(of: ids, &loaded).flatMap { run in
            let text: [UInt8] = text(of: run.chunk, &loaded)
            return StreamValue.lines(of: ids[run.items], in: text).map {
                $0.isEmpty ? nil : PendingEntry(CollectionTextCodec.element(text[$0]))
            }
        }
    }

    /// Returns the first `limit` entries in a range of IDs that satisfy `isIncluded`.
    func entries(
        in range: ClosedRange<StreamID>, limit: Int, _ loaded: inout LoadedChunks,
        where isIncluded: (PendingEntry) -> Bool
    ) throws(CommandFailure) -> [PendingEntry] {
        let first = part(of: range.lowerBound)
        let last = part(of: range.upperBound)
        var found: [PendingEntry] = []
        for part in stride(from: first, through: last, by: 1) where found.count < limit {
            let text = text(of: part, &loaded)
            if !loaded.isComplete {
                let following = stride(from: part + 1, to: min(last + 1, lastPart), by: 1)
                let needed = limit - found.count - chunkIndex.chunks[part].elements
                request(following, atLeast: part - first, entries: needed, &loaded)
                try loaded.requireLoaded()
            }
            var start = StreamValue.offset(notBelow: range.lowerBound, in: text)
            while start < text.count, found.count < limit {
                let line = text[start..<CollectionTextCodec.end(ofFirst: 1, in: text, from: start)]
                start = line.endIndex
                guard let entry = PendingEntry(CollectionTextCodec.element(line)) else { continue }
                guard entry.id <= range.upperBound else { return found }
                if isIncluded(entry) { found.append(entry) }
            }
        }
        return found
    }

    /// Requests leading chunks of `parts` until they have `entries` entries and there are `atLeast`
    /// of them. A scan that doubles its chunks in this way is retried only a few times.
    private func request(
        _ parts: StrideTo<Int>, atLeast: Int, entries: Int, _ loaded: inout LoadedChunks
    ) {
        var remaining = entries
        for (offset, part) in parts.enumerated() {
            guard offset < atLeast || remaining > 0 else { return }
            _ = text(of: part, &loaded)
            remaining = max(0, remaining - chunkIndex.chunks[part].elements)
        }
    }

    // MARK: Writing

    /// Applies changes that are sorted by ID and have distinct IDs. Returns the entries that they
    /// replaced or removed.
    mutating func apply(
        _ changes: [Change], _ loaded: inout LoadedChunks
    ) throws(CommandFailure) -> [PendingEntry] {
        let ids: [StreamID] = changes.map(\.id)
        var replaced: [PendingEntry] = []
        // Later parts come first, because removing a chunk renumbers the parts after it.
        for run in try loadedRuns(of: ids, &loaded).reversed() {
            let old = text(of: run.chunk, &loaded)
            var source: [UInt8] = []
            var splices: [LineSplice] = []
            for (change, line) in zip(
                changes[run.items], StreamValue.lines(of: ids[run.items], in: old))
            {
                if !line.isEmpty, let entry = PendingEntry(CollectionTextCodec.element(old[line])) {
                    replaced.append(entry)
                }
                let start: Int = source.count
                change.entry?.write(to: &source)
                splices.append(LineSplice(range: line, lines: start..<source.count))
            }
            let new: [UInt8] = LineSplice.apply(splices, to: old, from: source)
            if run.chunk == lastPart {
                lines = new
            } else if !new.hasSameBytes(as: old) {
                setChunk(run.chunk, to: new, &loaded)
            }
        }
        try loaded.requireLoaded()
        return replaced
    }

    /// Replaces a chunk. A small remainder joins the previous chunk, so that scattered entries that
    /// are never acknowledged do not each keep a line in the chunk index.
    private mutating func setChunk(_ part: Int, to text: [UInt8], _ loaded: inout LoadedChunks) {
        guard part > 0, (1..<Self.minChunkSize).contains(text.count) else {
            return chunkIndex.set(part, to: text)
        }
        let previous = chunkIndex.text(part - 1, &loaded)
        guard !previous.isEmpty else { return chunkIndex.set(part, to: text) }
        chunkIndex.set(part, to: [])
        chunkIndex.set(part - 1, to: previous + text)
    }

    // MARK: Chunking

    /// Moves `lines` into the last chunk if they have grown too large for the root record.
    mutating func flushIfNeeded(_ loaded: inout LoadedChunks) throws(CommandFailure) {
        guard lines.count > Self.maxInlineSize else { return }
        let last = max(0, lastPart - 1)
        let text = chunkIndex.text(last, &loaded)
        try loaded.requireLoaded()
        let newest = takeLines()
        chunkIndex.set(last, to: text + newest)
    }

    /// Moves large `lines` into a new chunk, and splits the chunks that have grown too large.
    ///
    /// - Parameter size: The chunk size for lists, in bytes.
    mutating func splitIntoChunks(size: Int) {
        if lines.count > size / 4 {
            let newest = takeLines()
            chunkIndex.insertChunk(newest, at: lastPart)
        }
        // Every write to the stream includes the chunk index but few include a chunk, so the chunks
        // are twice as large as those of a hash.
        chunkIndex.split(to: max(size / 4, 2 * ChunkedWrite.bestChunkSize(for: chunkIndex.bytes)))
    }

    private mutating func takeLines() -> [UInt8] {
        let text = lines
        lastChunkedID = StreamID(startOf: text[CollectionTextCodec.start(ofLast: 1, in: text)...])
        lines = []
        return text
    }

    /// Moves all entries from the chunks into `lines`.
    mutating func reassemble(_ loaded: inout LoadedChunks) {
        let all = (0...lastPart).flatMap { text(of: $0, &loaded) }
        self = PendingEntryList(lines: all)
    }
}
