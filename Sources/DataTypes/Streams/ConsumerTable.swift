import GrepvineDistCore

/// The consumers of a group. They stay encoded, so a command decodes only those that it names.
///
/// Each consumer has a line with `@` and its name, its seen time, and the number and range of its
/// pending entries. Recent changes are kept beside the lines, because the commands of a transaction
/// each work on a copy of the table.
struct ConsumerTable: Equatable, Sendable {
    struct Consumer: Equatable, Sendable {
        let name: [UInt8]
        /// The time of the consumer's last recorded read or claim, as a Unix time in milliseconds.
        var seenTime: Int64 = 0
        var pendingCount: Int = 0
        /// A range that contains the IDs of the consumer's pending entries, or nil if it has none.
        /// Acknowledging some of the entries does not narrow the range.
        var pendingRange: ClosedRange<StreamID>?
    }

    private typealias Codec = CollectionTextCodec

    /// The lines, in the order of their escaped names.
    private var lines: [UInt8] = []
    /// The consumers that differ from `lines`; nil for a deleted one.
    private var changes: [GrepvineKey: Consumer?] = [:]

    /// The number of changes at which copying them costs about as much as merging them.
    private static let maxChanges: Int = 64

    init() {}

    /// Returns nil unless each line is a consumer's, and the names ascend.
    init?(sortedLines lines: [UInt8]) {
        var previous: Range<Int> = 0..<0
        for line in Codec.lineRanges(in: lines) {
            let name: Range<Int> = Codec.nameRange(on: line, in: lines)
            guard lines[line.lowerBound] == Consumer.mark,
                previous.lexicographicallyPrecedes(name, by: { lines[$0] < lines[$1] })
            else { return nil }
            previous = name
        }
        self.lines = Codec.terminated(lines)
    }

    subscript(name: [UInt8]) -> Consumer? {
        get {
            if let changed = changes[GrepvineKey(name)] { return changed }
            var cursor: LineCursor = LineCursor(lines, count: 1)
            let line: Range<Int> = line(of: Self.column(of: name), &cursor)
            return line.isEmpty ? nil : Consumer(Codec.element(lines[line]))
        }
        set { changes[GrepvineKey(name)] = .some(newValue) }
    }

    /// Changes a consumer, which is created if it does not exist.
    mutating func update(_ name: [UInt8], _ change: (inout Consumer) -> Void) {
        var consumer: Consumer = self[name] ?? Consumer(name: name)
        change(&consumer)
        self[name] = consumer
    }

    /// Moves the changes into the lines if they are many. Call this once after a command's changes.
    mutating func mergeIfLarge() {
        guard changes.count > Self.maxChanges else { return }
        lines = text
        changes = [:]
    }

    /// All consumers, in the order of their names.
    var all: [Consumer] {
        Codec.decode(text).map(Consumer.init).sorted { $0.name.lexicographicallyPrecedes($1.name) }
    }

    var count: Int { Codec.count(text) }

    /// The lines of all consumers.
    var text: [UInt8] {
        guard !changes.isEmpty else { return lines }
        let sorted: [(column: [UInt8], consumer: Consumer?)] =
            changes
            .map { (Self.column(of: $0.key.bytes), $0.value) }
            .sorted { $0.0.lexicographicallyPrecedes($1.0) }
        var cursor: LineCursor = LineCursor(lines, count: sorted.count)
        var source: [UInt8] = []
        let splices: [LineSplice] = sorted.map { column, consumer in
            let start: Int = source.count
            if let consumer { Codec.append(consumer.element, to: &source) }
            return LineSplice(range: line(of: column, &cursor), lines: start..<source.count)
        }
        return LineSplice.apply(splices, to: lines, from: source)
    }

    /// Upper bound on the size of `text` once it is escaped, in bytes.
    var maxEncodedSize: Int {
        changes.keys.reduce(2 * lines.count) { $0 + 4 * $1.bytes.count + 160 }
    }

    static func == (left: ConsumerTable, right: ConsumerTable) -> Bool {
        left.text.hasSameBytes(as: right.text)
    }

    /// Returns the first column of a consumer's line.
    private static func column(of name: [UInt8]) -> [UInt8] {
        [Consumer.mark] + Codec.escaped(name)
    }

    /// Returns the line that begins with a column, or else the empty range where it belongs.
    private func line(of column: [UInt8], _ cursor: inout LineCursor) -> Range<Int> {
        let start: Int = cursor.advance {
            $0.prefix(Codec.columnLength(of: $0)).lexicographicallyPrecedes(column)
        }
        let line: Range<Int> = Codec.line(at: start, in: lines)
        return Codec.name(on: line, in: lines) == column[...] ? line : start..<start
    }
}

extension ConsumerTable.Consumer {
    /// The first byte of a consumer's line.
    static var mark: UInt8 { UInt8(ascii: "@") }
    private static var space: UInt8 { UInt8(ascii: " ") }

    init(_ element: CollectionElement) {
        let columns: [ArraySlice<UInt8>] = (element.value ?? []).split(separator: Self.space)
        self.init(
            name: Array(element.name.dropFirst()),
            seenTime: StreamValue.clamped(Int64(decimal: columns.first ?? [])))
        if columns.count == 4, let first = StreamID(columns[2]), let last = StreamID(columns[3]) {
            pendingCount = Int(StreamValue.clamped(Int64(decimal: columns[1])))
            pendingRange = first...max(first, last)
        }
    }

    fileprivate var element: CollectionElement {
        var value: [UInt8] = seenTime.decimal
        if let pendingRange {
            value.append(Self.space)
            value.append(decimal: UInt64(pendingCount))
            for id in [pendingRange.lowerBound, pendingRange.upperBound] {
                value.append(Self.space)
                id.write(to: &value)
            }
        }
        return CollectionElement([Self.mark] + name, value)
    }
}
