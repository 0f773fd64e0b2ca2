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
/// `@deleted` the highest ID deleted by XDEL, and `@group` a consumer group.
///
/// The root record of a large stream holds only the newest entries; older ones are in chunks
/// (design decision 0050). Such a record starts with a line with the number of chunks and
/// `trimmedInFirstChunk`, then one line per chunk. These lines begin with a tab.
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

    /// An item of the pending entries list: an entry that was delivered to a consumer and is not
    /// yet acknowledged.
    struct PendingEntry: Hashable, Sendable {
        let id: StreamID
        var consumer: [UInt8]
        /// The time of the last delivery, as a Unix time in milliseconds.
        var deliveryTime: Int64
        /// The number of times that the entry was delivered.
        var deliveryCount: Int64
    }

    /// A consumer in a consumer group.
    struct Consumer: Hashable, Sendable {
        let name: [UInt8]
        /// The time of the consumer's last recorded read or claim, as a Unix time in milliseconds.
        var seenTime: Int64
    }

    /// A consumer group with its consumers and its pending entries list.
    struct ConsumerGroup: Hashable, Sendable {
        let name: [UInt8]
        /// The ID of the newest entry delivered to any consumer of the group.
        var lastDeliveredID: StreamID
        var consumers: [Consumer] = []
        /// The pending entries list, sorted by ID.
        var pending: [PendingEntry] = []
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
            loadedChunks.known = value.loadedChunks
            return
        }
        var text = value.bytes
        if !text.isEmpty, text.last != CollectionTextCodec.lineFeed {
            text.append(CollectionTextCodec.lineFeed)
        }
        var start = 0
        if value.contentType == .chunkedStream {
            guard parseChunkIndex(text, &start) else {
                throw CommandFailure(text: "ERR the stream is corrupt: its chunk index is invalid")
            }
            loadedChunks.known = value.loadedChunks
        }
        while start < text.count, text[start] == UInt8(ascii: "@") {
            let end = CollectionTextCodec.end(ofFirst: 1, in: text, from: start)
            parseMetadata(CollectionTextCodec.element(text[start..<end]))
            start = end
        }
        lines = Array(text[start...])
        lastID = max(lastID, lastInlineID ?? lastID)
    }

    /// Parses the header line and the chunk index at the start of a chunked stream's record.
    /// Returns false if they are malformed.
    private mutating func parseChunkIndex(_ text: [UInt8], _ start: inout Int) -> Bool {
        let end = CollectionTextCodec.end(ofFirst: 1, in: text)
        let columns = text[..<end].dropLast().split(separator: CollectionTextCodec.tab)
        let numbers = columns.compactMap { Int64(decimal: Array($0)) }
        guard text.first == CollectionTextCodec.tab, numbers.count == 2,
            numbers.allSatisfy({ $0 >= 0 })
        else { return false }
        start = end
        guard
            let chunks = ChunkIndex<StreamID>(text, from: &start, count: Int(clamping: numbers[0])),
            let first = chunks.chunks.first
        else { return false }
        chunkIndex = chunks
        trimmedInFirstChunk = min(Int(clamping: numbers[1]), first.elements)
        return true
    }

    private mutating func parseMetadata(_ element: CollectionElement) {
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
        let type = chunkIndex.chunks.isEmpty ? ContentType.stream : .chunkedStream
        let loadedChunks = value?.loadedChunks ?? [:]
        value = isNew ? nil : StoredValue(.stream(self), type, expiry: value?.expiry)
        value?.loadedChunks = loadedChunks
    }

    /// The ID of the newest entry that is not in a chunk, or nil if there is no such entry.
    private var lastInlineID: StreamID? {
        lines.isEmpty ? nil : Entry(lines[CollectionTextCodec.start(ofLast: 1, in: lines)...]).id
    }

    var text: [UInt8] {
        var elements: [CollectionElement] = []
        if lastID != lastInlineID { elements.append(CollectionElement(Self.lastLine, lastID.text)) }
        if removedCount > 0 {
            elements.append(CollectionElement(Self.goneLine, Array(String(removedCount).utf8)))
        }
        if maxDeletedID > .lowest {
            elements.append(CollectionElement(Self.deletedLine, maxDeletedID.text))
        }
        elements += groups.map { CollectionElement(Self.groupLine, $0.text) }
        guard !chunkIndex.chunks.isEmpty else {
            return CollectionTextCodec.encode(elements) + lines
        }
        var text = Array("\t\(chunkIndex.chunks.count)\t\(trimmedInFirstChunk)\n".utf8)
        chunkIndex.write(to: &text)
        return text + CollectionTextCodec.encode(elements) + lines
    }

    /// Upper bound on the encoded size in bytes, assuming that every byte is escaped.
    var maxEncodedSize: Int {
        groups.reduce(lines.count + 192 + chunkIndex.chunks.count * 160) { sum, group in
            sum + 2 * group.name.count + 128
                + group.consumers.reduce(0) { $0 + 4 * $1.name.count + 64 }
                + group.pending.reduce(0) { $0 + 4 * $1.consumer.count + 128 }
        }
    }
}

extension StreamValue.ConsumerGroup {
    /// The encoded group. The first line has its name and last delivered ID. Each consumer has a
    /// line with `@`, its name and its seen time. Each pending entry has a line with its ID,
    /// delivery time, delivery count and consumer.
    fileprivate var text: [UInt8] {
        var elements = [CollectionElement(name, lastDeliveredID.text)]
        elements += consumers.map {
            CollectionElement([UInt8(ascii: "@")] + $0.name, Array("\($0.seenTime)".utf8))
        }
        elements += pending.map {
            CollectionElement(
                $0.id.text, Array("\($0.deliveryTime) \($0.deliveryCount) ".utf8) + $0.consumer)
        }
        return CollectionTextCodec.encode(elements)
    }

    fileprivate init?(_ text: [UInt8]) {
        let elements = CollectionTextCodec.decode(text)
        guard let first = elements.first, let lastDeliveredID = StreamID(first.value ?? []) else {
            return nil
        }
        self.init(name: first.name, lastDeliveredID: lastDeliveredID)
        for element in elements.dropFirst() {
            let value = element.value ?? []
            if element.name.first == UInt8(ascii: "@") {
                consumers.append(
                    StreamValue.Consumer(
                        name: Array(element.name.dropFirst()),
                        seenTime: StreamValue.clamped(Int64(decimal: value))))
                continue
            }
            let columns = value.split(
                separator: UInt8(ascii: " "), maxSplits: 2, omittingEmptySubsequences: false)
            guard let id = StreamID(element.name), columns.count == 3 else { continue }
            pending.append(
                StreamValue.PendingEntry(
                    id: id, consumer: Array(columns[2]),
                    deliveryTime: StreamValue.clamped(Int64(decimal: Array(columns[0]))),
                    deliveryCount: StreamValue.clamped(Int64(decimal: Array(columns[1])))))
        }
    }

    /// Updates a consumer's seen time, creating the consumer if needed.
    mutating func markSeen(_ consumer: [UInt8], at time: Int64) {
        if let index = consumers.firstIndex(where: { $0.name == consumer }) {
            consumers[index].seenTime = time
        } else {
            consumers.append(StreamValue.Consumer(name: consumer, seenTime: time))
        }
    }

    /// Updates a consumer's seen time at most once per `interval` milliseconds. Returns false if
    /// nothing changed.
    mutating func markSeen(_ consumer: [UInt8], at time: Int64, every interval: Int64) -> Bool {
        let seenTime = consumers.first { $0.name == consumer }?.seenTime
        guard seenTime.map({ time - $0 >= interval }) ?? true else { return false }
        markSeen(consumer, at: time)
        return true
    }

    /// Records a delivery to a consumer by adding or replacing the entry in the pending entries
    /// list.
    mutating func deliver(_ id: StreamID, to consumer: [UInt8], at time: Int64, count: Int64 = 1) {
        let new = StreamValue.PendingEntry(
            id: id, consumer: consumer, deliveryTime: StreamValue.clamped(time),
            deliveryCount: StreamValue.clamped(count))
        guard let last = pending.last, last.id >= id else { return pending.append(new) }
        var (index, end) = (0, pending.count - 1)
        while index < end {
            let middle = (index + end) / 2
            if pending[middle].id < id { index = middle + 1 } else { end = middle }
        }
        if pending[index].id == id { pending[index] = new } else { pending.insert(new, at: index) }
    }
}
