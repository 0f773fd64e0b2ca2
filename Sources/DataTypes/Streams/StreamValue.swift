import GrepvineDistCore

/// The name of an entry: when it was added, in milliseconds, and its place among those of the same
/// moment.
struct EntryID: Hashable, Comparable, Sendable {
    var time: UInt64
    var place: UInt64

    static let lowest = EntryID(time: 0, place: 0)
    static let highest = EntryID(time: .max, place: .max)

    /// `TIME-PLACE`; `place` stands for a missing second half.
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

    /// Nil before the first one that there is.
    var previous: EntryID? {
        if place > 0 { return EntryID(time: time, place: place - 1) }
        return time > 0 ? EntryID(time: time - 1, place: .max) : nil
    }

    /// Nil after the last one that there is.
    var next: EntryID? {
        if place < .max { return EntryID(time: time, place: place + 1) }
        return time < .max ? EntryID(time: time + 1, place: 0) : nil
    }

    static func < (left: Self, right: Self) -> Bool {
        (left.time, left.place) < (right.time, right.place)
    }
}

/// What a stream holds. Its text has a line for each entry: the name, then fields and values.
/// Lines that begin with `@` stand before them: `@last` with the name of the latest entry when that
/// was deleted, `@gone` with the number of entries that are no more, `@deleted` with the highest
/// name that XDEL took, and `@group` for each group of readers.
///
/// The record of a long stream has the latest entries alone, and those before them lie in pieces
/// (docs/decisions/0050). Before everything else it has a line with the number of pieces and `cut`,
/// then a line for each piece. Those lines begin with a tab.
///
/// Entries stay text until somebody asks for them: adding one to a long stream reads none.
struct StreamValue: Hashable, Sendable {
    struct Entry: Hashable, Sendable {
        let id: EntryID
        /// Fields and values, one after the other, as a list is kept.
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

    /// An entry that was given to a reader, who has not said that it is done.
    struct Pending: Hashable, Sendable {
        let id: EntryID
        var reader: [UInt8]
        /// When it was given last, in milliseconds of the wall clock.
        var time: Int64
        /// How often it was given.
        var count: Int64
    }

    struct Reader: Hashable, Sendable {
        let name: [UInt8]
        /// When it asked last, in milliseconds of the wall clock.
        var seen: Int64
    }

    struct Group: Hashable, Sendable {
        let name: [UInt8]
        /// The latest entry that some reader was given.
        var last: EntryID
        var readers: [Reader] = []
        /// In the order of entries.
        var pending: [Pending] = []
    }

    /// The lines of the entries kept in the record itself, in order.
    var lines: [UInt8] = []
    /// Entries before those.
    var older = PieceRow<EntryID>()
    /// So many entries of the first piece are no more.
    var cut = 0
    var texts = ReadPieces()
    /// The highest entry id that the stream has ever had.
    var last = EntryID.lowest
    /// How many entries are no more.
    var gone: Int64 = 0
    /// The highest one that was deleted by its name.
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
                throw OperationError(text: "ERR the stream is damaged: its record names no pieces")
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

    /// The first lines of the record of a long stream.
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

    /// A time or count that a client has given or a record says, within a range in which no sum or
    /// difference overflows.
    static func bounded(_ number: Int64?) -> Int64 { min(max(0, number ?? 0), 1 << 62) }

    /// A stream stays when its last entry is deleted, so that no name comes twice.
    func store(in value: inout StoredValue?) {
        let isNew = value == nil && isEmpty && groups.isEmpty && last == .lowest
        let type = older.pieces.isEmpty ? ContentType.stream : .longStream
        let texts = value?.texts ?? [:]
        value = isNew ? nil : StoredValue(.stream(self), type, expiry: value?.expiry)
        value?.texts = texts
    }

    /// The latest entry in the record; nil when none is left there.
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

    /// Upper bound on the bytes of the stream's text, even if everything in it is escaped.
    var mostBytes: Int {
        groups.reduce(lines.count + 192 + older.pieces.count * 160) { sum, group in
            sum + 2 * group.name.count + 128
                + group.readers.reduce(0) { $0 + 4 * $1.name.count + 64 }
                + group.pending.reduce(0) { $0 + 4 * $1.reader.count + 128 }
        }
    }
}

extension StreamValue.Group {
    /// A line for the group and its latest entry; for each reader `@` with its name, and when it
    /// asked; for each pending entry its name with the time, how often it was given, and to whom.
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

    /// The reader has asked; it is known from then on.
    mutating func note(_ reader: [UInt8], at time: Int64) {
        if let place = readers.firstIndex(where: { $0.name == reader }) {
            readers[place].seen = time
        } else {
            readers.append(StreamValue.Reader(name: reader, seen: time))
        }
    }

    /// Notes that a reader was seen, at most once in `span` milliseconds. False if nothing changes.
    mutating func note(_ reader: [UInt8], at time: Int64, every span: Int64) -> Bool {
        let seen = readers.first { $0.name == reader }?.seen
        guard seen.map({ time - $0 >= span }) ?? true else { return false }
        note(reader, at: time)
        return true
    }

    /// An entry is given to a reader.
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
