package import GrepvineDistCore

/// The elements in some lines of a collection, decoded to the bytes that the client stored. Grep
/// matches and indexes this form (docs/design/grep.md).
///
/// A hash field is its name, a tab and its value, and a sorted set's member is followed by a tab
/// and its score. A stream entry is its ID, fields and values, separated by tabs. Expiry times and
/// a stream's metadata lines are left out. On request, a consumer group is an element too: its name
/// and those of its consumers, separated by tabs.
package struct DecodedElements {
    /// The position of one element.
    package struct Element {
        /// The zero-based number of the element's line in the encoded text.
        package let line: Int
        /// The byte offset of that line in the encoded text.
        package let offset: Int
        /// The element's bytes in `text`.
        package let range: Range<Int>
        fileprivate let columns: Range<Int>
        /// Whether this is a consumer group and not an entry of its stream.
        package let isGroup: Bool
    }

    /// The elements in order. A line feed follows each one that does not end with a line feed.
    package private(set) var text: [UInt8] = []
    package private(set) var elements: [Element] = []
    /// The ranges in `text` of the members, fields and values of all elements.
    private var columns: [Range<Int>] = []

    private static let tab = CollectionTextCodec.tab
    private static let lineFeed = CollectionTextCodec.lineFeed

    /// Decodes complete lines of a collection of the unchunked type `type`.
    ///
    /// - Parameter time: If given, hash fields that have expired by then are left out.
    package init(
        _ lines: [UInt8], of type: GrepvineContentType, at time: GrepvineTime? = nil,
        includesGroups: Bool = false
    ) {
        text.reserveCapacity(lines.count)
        var offset = 0
        var line = 0
        while offset < lines.count {
            let start = text.count
            let firstColumn = columns.count
            var end = offset
            let isMetadata = type == .stream && lines[offset] == UInt8(ascii: "@")
            let isGroup = isMetadata && includesGroups && appendGroup(of: lines, at: &end)
            let expiry = isGroup ? nil : appendElement(of: lines, at: &end, type)
            var isKept = !isMetadata || isGroup
            if let expiry, let time, expiry <= time { isKept = false }
            if isKept {
                elements.append(
                    Element(
                        line: line, offset: offset, range: start..<text.count,
                        columns: firstColumn..<columns.count, isGroup: isGroup))
                if text.count == start || text.last != Self.lineFeed { text.append(Self.lineFeed) }
            } else {
                text.removeLast(text.count - start)
            }
            offset = end + 1
            line += 1
        }
    }

    /// Returns the places of an element's member, fields and values within its bytes.
    package func columns(of element: Element) -> [Range<Int>] {
        let start = element.range.lowerBound
        return columns[element.columns].map { $0.lowerBound - start..<$0.upperBound - start }
    }

    /// Returns the possible readings of one record, which may be a chunk or a root.
    package static func readings(of value: [UInt8], _ type: GrepvineContentType)
        -> [DecodedElements]
    {
        guard type == .chunk else {
            let lines = type.isChunkedTable ? RootRecord.patches(in: value) : value
            return [Self(lines, of: type.unchunked, includesGroups: true)]
        }
        // A chunk does not record the type of its collection. Only streams decode differently, and
        // the name of a hash field can look like an entry's ID, so such a chunk is decoded twice.
        let mayBeStream = StreamID(value.prefix { $0 != tab }) != nil
        return [Self(value, of: .hash)] + (mayBeStream ? [Self(value, of: .stream)] : [])
    }

    /// Decodes the line at `index` and advances `index` to its line feed. Returns the element's
    /// expiry time, if it has one.
    private mutating func appendElement(
        of lines: [UInt8], at index: inout Int, _ type: GrepvineContentType
    ) -> GrepvineTime? {
        columns.append(Self.appendColumn(of: lines, at: &index, to: &text))
        guard Self.skipTab(in: lines, at: &index) else { return nil }
        if type == .stream {
            appendFields(Self.column(of: lines, at: &index))
        } else {
            text.append(Self.tab)
            columns.append(Self.appendColumn(of: lines, at: &index, to: &text))
        }
        guard Self.skipTab(in: lines, at: &index) else { return nil }
        let expiry = Int64(decimal: Self.column(of: lines, at: &index))
        while index < lines.count, lines[index] != Self.lineFeed { index += 1 }
        return expiry.map { GrepvineTime(milliseconds: $0) }
    }

    /// Decodes the line at `index` like `appendElement` if it is a consumer group's. Otherwise it
    /// returns false and changes nothing.
    private mutating func appendGroup(of lines: [UInt8], at index: inout Int) -> Bool {
        var end = index
        guard Self.column(of: lines, at: &end) == StreamValue.groupLine,
            Self.skipTab(in: lines, at: &end),
            let group = ConsumerGroup(Self.column(of: lines, at: &end))
        else { return false }
        for (position, name) in ([group.name] + group.consumers.all.map(\.name)).enumerated() {
            if position > 0 { text.append(Self.tab) }
            columns.append(text.count..<text.count + name.count)
            text += name
        }
        index = lines[end...].firstIndex(of: Self.lineFeed) ?? lines.count
        return true
    }

    /// Decodes the alternating fields and values of a stream entry, which are encoded like a list.
    private mutating func appendFields(_ fields: [UInt8]) {
        var index = 0
        while index < fields.count {
            text.append(Self.tab)
            columns.append(Self.appendColumn(of: fields, at: &index, to: &text))
            index += 1
        }
    }

    private static func skipTab(in lines: [UInt8], at index: inout Int) -> Bool {
        guard index < lines.count, lines[index] == tab else { return false }
        index += 1
        return true
    }

    private static func column(of lines: [UInt8], at index: inout Int) -> [UInt8] {
        var column: [UInt8] = []
        _ = appendColumn(of: lines, at: &index, to: &column)
        return column
    }

    /// Appends the unescaped column at `index` to `text` and returns its range there. Advances
    /// `index` to the tab or line feed that ends the column.
    private static func appendColumn(
        of lines: [UInt8], at index: inout Int, to text: inout [UInt8]
    ) -> Range<Int> {
        let first = text.count
        let count = lines.count
        var start = index
        var end = index
        while end < count {
            let byte = lines[end]
            if byte == tab || byte == lineFeed { break }
            end += 1
            guard byte == CollectionTextCodec.backslash, end < count else { continue }
            text += lines[start..<end - 1]
            text.append(CollectionTextCodec.unescaped(lines[end]))
            end += 1
            start = end
        }
        text += lines[start..<end]
        index = end
        return first..<text.count
    }
}
