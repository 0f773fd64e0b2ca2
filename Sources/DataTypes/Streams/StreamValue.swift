import GrepvineDistCore

/// The ID of a stream entry: a Unix time in milliseconds and a sequence number within that
/// millisecond.
struct EntryID: Hashable, Comparable, Sendable {
    var time: UInt64
    var place: UInt64

    static let lowest = EntryID(time: 0, place: 0)
    static let highest = EntryID(time: .max, place: .max)

    /// Parses `TIME-SEQUENCE`. The `sequence` argument is the default if the text has only a time.
    init?(_ text: some Collection<UInt8>, place: UInt64 = 0) {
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
            let (sum, isOver) = product.addingReportingOverflow(UInt64(byte) - 48)
            guard !tooLarge, !isOver else { return nil }
            if isSecond { numbers.1 = sum } else { numbers.0 = sum }
        }
        guard let time = numbers.0, !isSecond || numbers.1 != nil else { return nil }
        self.time = time
        self.place = numbers.1 ?? place
    }

    init(time: UInt64, place: UInt64) { (self.time, self.place) = (time, place) }

    var text: [UInt8] { Array("\(time)-\(place)".utf8) }

    /// The preceding ID, or nil for the lowest possible ID.
    var previous: EntryID? {
        if place > 0 { return EntryID(time: time, place: place - 1) }
        return time > 0 ? EntryID(time: time - 1, place: .max) : nil
    }

    /// The following ID, or nil for the highest possible ID.
    var next: EntryID? {
        if place < .max { return EntryID(time: time, place: place + 1) }
        return time < .max ? EntryID(time: time + 1, place: 0) : nil
    }

    static func < (left: Self, right: Self) -> Bool {
        (left.time, left.place) < (right.time, right.place)
    }
}

/// A stream with its entries and consumer groups. The stored text has one line per entry: the ID,
/// then the fields and values. Metadata lines come first and begin with `@`: `@last` is the last
/// generated ID unless the final entry line has it, `@gone` the number of removed entries,
/// `@deleted` the highest ID deleted by XDEL, and `@group` a consumer group.
///
/// The root record of a large stream holds only the newest entries; older ones are in chunks
/// (decision 0050). Such a record starts with a line with the number of chunks and
/// `trimmedInFirstChunk`, then one line per chunk. These lines begin with a tab.
///
/// Entries are decoded on demand, so appending to a large stream does not parse the existing ones.
struct StreamValue: Hashable, Sendable {
    struct Entry: Hashable, Sendable {
        let id: EntryID
        /// The alternating fields and values, encoded like a list.
        private let text: [UInt8]

        init(id: EntryID, fields: some Sequence<[UInt8]>) {
            self.id = id
            text = CollectionText.encode(fields.map { Element($0) })
        }

        init(_ line: ArraySlice<UInt8>) {
            let element = CollectionText.element(line)
            id = EntryID(element.name) ?? .lowest
            text = element.value ?? []
        }

        var line: [UInt8] { CollectionText.encode([Element(id.text, text)]) }

        private var fields: [[UInt8]] { CollectionText.decode(text).map(\.name) }

        var reply: OperationReply {
            .array([.bytes(id.text), .array(fields.map { .bytes($0) })])
        }
    }

    /// An item of the pending entries list: an entry that was delivered to a consumer and is not
    /// yet acknowledged.
    struct Pending: Hashable, Sendable {
        let id: EntryID
        var reader: [UInt8]
        /// The time of the last delivery, as a Unix time in milliseconds.
        var time: Int64
        /// The number of times that the entry was delivered.
        var count: Int64
    }

    /// A consumer in a consumer group.
    struct Reader: Hashable, Sendable {
        let name: [UInt8]
        /// The time of the consumer's last recorded read or claim, as a Unix time in milliseconds.
        var seen: Int64
    }

    /// A consumer group with its consumers and its pending entries list.
    struct Group: Hashable, Sendable {
        let name: [UInt8]
        /// The ID of the newest entry delivered to any consumer of the group.
        var last: EntryID
        var readers: [Reader] = []
        /// The pending entries list, sorted by ID.
        var pending: [Pending] = []
    }

    /// The lines of the entries stored in the root record, in ID order.
    var lines: [UInt8] = []
    /// The chunks that hold the entries older than those in `lines`.
    var older = PieceRow<EntryID>()
    /// The number of leading entries of the first chunk that were trimmed but are still stored in
    /// it.
    var cut = 0
    var texts = ReadPieces()
    /// The highest ID that the stream has ever had.
    var last = EntryID.lowest
    /// The number of entries that were trimmed or deleted.
    var gone: Int64 = 0
    /// The highest ID deleted by XDEL.
    var deleted = EntryID.lowest
    var groups: [Group] = []

    private static let lastLine = Array("@last".utf8)
    private static let goneLine = Array("@gone".utf8)
    private static let deletedLine = Array("@deleted".utf8)
    private static let groupLine = Array("@group".utf8)

    init(_ value: StoredValue?) throws(OperationError) {
        guard let value else { return }
        guard value.contentType.whenShort == .stream else { throw .wrongType }
        if case .stream(let stream)? = value.parts {
            self = stream
            texts.known = value.texts
            return
        }
        var text = value.bytes
        if !text.isEmpty, text.last != CollectionText.lineFeed {
            text.append(CollectionText.lineFeed)
        }
        var start = 0
        if value.contentType == .longStream {
            guard readPieces(text, &start) else {
                throw OperationError(text: "ERR the stream is corrupt: its chunk index is invalid")
            }
            texts.known = value.texts
        }
        while start < text.count, text[start] == UInt8(ascii: "@") {
            let end = CollectionText.end(ofFirst: 1, in: text, from: start)
            note(CollectionText.element(text[start..<end]))
            start = end
        }
        lines = Array(text[start...])
        last = max(last, latestHere ?? last)
    }

    /// Parses the header and the chunk index of a chunked stream's root record. Returns false if
    /// they are malformed.
    private mutating func readPieces(_ text: [UInt8], _ start: inout Int) -> Bool {
        let end = CollectionText.end(ofFirst: 1, in: text)
        let words = text[..<end].dropLast().split(separator: CollectionText.tab)
        let numbers = words.compactMap { Int64(decimal: Array($0)) }
        guard text.first == CollectionText.tab, numbers.count == 2, numbers.allSatisfy({ $0 >= 0 })
        else { return false }
        start = end
        guard
            let pieces = PieceRow<EntryID>(text, from: &start, count: Int(clamping: numbers[0])),
            let first = pieces.pieces.first
        else { return false }
        older = pieces
        cut = min(Int(clamping: numbers[1]), first.elements)
        return true
    }

    private mutating func note(_ element: Element) {
        let value = element.value ?? []
        switch element.name {
        case Self.lastLine: last = EntryID(value) ?? last
        case Self.goneLine: gone = Self.bounded(Int64(decimal: value))
        case Self.deletedLine: deleted = EntryID(value) ?? deleted
        case Self.groupLine: if let group = Group(value) { groups.append(group) }
        default: break
        }
    }

    /// Clamps a time or count from a client or a record to `0...2^62`, to keep arithmetic on it
    /// from overflowing.
    static func bounded(_ number: Int64?) -> Int64 { min(max(0, number ?? 0), 1 << 62) }

    /// Stores the stream in `value`. Unlike other collections, a stream survives the deletion of
    /// its last entry, so that IDs are never reused.
    func store(in value: inout StoredValue?) {
        let isNew = value == nil && isEmpty && groups.isEmpty && last == .lowest
        let type = older.pieces.isEmpty ? ContentType.stream : .longStream
        let texts = value?.texts ?? [:]
        value = isNew ? nil : StoredValue(.stream(self), type, expiry: value?.expiry)
        value?.texts = texts
    }

    /// The ID of the newest entry in the root record, or nil if it holds no entries.
    private var latestHere: EntryID? {
        lines.isEmpty ? nil : Entry(lines[CollectionText.start(ofLast: 1, in: lines)...]).id
    }

    var text: [UInt8] {
        var elements: [Element] = []
        if last != latestHere { elements.append(Element(Self.lastLine, last.text)) }
        if gone > 0 { elements.append(Element(Self.goneLine, Array(String(gone).utf8))) }
        if deleted > .lowest { elements.append(Element(Self.deletedLine, deleted.text)) }
        elements += groups.map { Element(Self.groupLine, $0.text) }
        guard !older.pieces.isEmpty else { return CollectionText.encode(elements) + lines }
        var text = Array("\t\(older.pieces.count)\t\(cut)\n".utf8)
        older.write(to: &text)
        return text + CollectionText.encode(elements) + lines
    }

    /// Upper bound on the encoded size in bytes, assuming that every byte is escaped.
    var mostBytes: Int {
        groups.reduce(lines.count + 192 + older.pieces.count * 160) { sum, group in
            sum + 2 * group.name.count + 128
                + group.readers.reduce(0) { $0 + 4 * $1.name.count + 64 }
                + group.pending.reduce(0) { $0 + 4 * $1.reader.count + 128 }
        }
    }
}

extension StreamValue.Group {
    /// The encoded group. The first line has its name and last delivered ID. Each consumer has a
    /// line with `@`, its name and its seen time. Each pending entry has a line with its ID,
    /// delivery time, delivery count and consumer.
    fileprivate var text: [UInt8] {
        var elements = [Element(name, last.text)]
        elements += readers.map { Element([UInt8(ascii: "@")] + $0.name, Array("\($0.seen)".utf8)) }
        elements += pending.map {
            Element($0.id.text, Array("\($0.time) \($0.count) ".utf8) + $0.reader)
        }
        return CollectionText.encode(elements)
    }

    fileprivate init?(_ text: [UInt8]) {
        let elements = CollectionText.decode(text)
        guard let first = elements.first, let last = EntryID(first.value ?? []) else { return nil }
        self.init(name: first.name, last: last)
        for element in elements.dropFirst() {
            let value = element.value ?? []
            if element.name.first == UInt8(ascii: "@") {
                readers.append(
                    StreamValue.Reader(
                        name: Array(element.name.dropFirst()),
                        seen: StreamValue.bounded(Int64(decimal: value))))
                continue
            }
            let words = value.split(
                separator: UInt8(ascii: " "), maxSplits: 2, omittingEmptySubsequences: false)
            guard let id = EntryID(element.name), words.count == 3 else { continue }
            pending.append(
                StreamValue.Pending(
                    id: id, reader: Array(words[2]),
                    time: StreamValue.bounded(Int64(decimal: Array(words[0]))),
                    count: StreamValue.bounded(Int64(decimal: Array(words[1])))))
        }
    }

    /// Updates a consumer's seen time, creating the consumer if needed.
    mutating func note(_ reader: [UInt8], at time: Int64) {
        if let place = readers.firstIndex(where: { $0.name == reader }) {
            readers[place].seen = time
        } else {
            readers.append(StreamValue.Reader(name: reader, seen: time))
        }
    }

    /// Updates a consumer's seen time at most once per `interval` milliseconds. Returns false if
    /// nothing changed.
    mutating func note(_ reader: [UInt8], at time: Int64, every span: Int64) -> Bool {
        let seen = readers.first { $0.name == reader }?.seen
        guard seen.map({ time - $0 >= span }) ?? true else { return false }
        note(reader, at: time)
        return true
    }

    /// Records a delivery to a consumer by adding or replacing the entry in the pending entries
    /// list.
    mutating func give(_ id: EntryID, to reader: [UInt8], at time: Int64, count: Int64 = 1) {
        let new = StreamValue.Pending(
            id: id, reader: reader, time: StreamValue.bounded(time),
            count: StreamValue.bounded(count))
        guard let last = pending.last, last.id >= id else { return pending.append(new) }
        var (place, end) = (0, pending.count - 1)
        while place < end {
            let middle = (place + end) / 2
            if pending[middle].id < id { place = middle + 1 } else { end = middle }
        }
        if pending[place].id == id { pending[place] = new } else { pending.insert(new, at: place) }
    }
}
