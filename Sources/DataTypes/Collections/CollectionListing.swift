import CLines
package import GrepvineDistCore

/// The columns of a collection's lines that a command returns. The reply refers to the lines, and
/// only a column with escapes is decoded.
package enum CollectionListing: Sendable {
    case names, members, values, fieldsAndValues, membersAndScores

    private typealias Codec = CollectionTextCodec

    private var shape: PackedReply.Shape {
        switch self {
        case .names, .values: .array
        case .members: .set
        case .fieldsAndValues: .map
        case .membersAndScores: .pairs
        }
    }

    /// - Parameters:
    ///   - count: The expected number of lines.
    ///   - now: The time at which expired fields are left out, if there can be any.
    func reply(
        from lines: consuming [UInt8], count: Int, isReversed: Bool = false,
        liveAt now: GrepvineTime? = nil
    ) -> CommandReply {
        var text: [UInt8] = consume lines
        let end: Int = text.count
        let isPaired: Bool = self == .fieldsAndValues || self == .membersAndScores
        var strings: [Range<Int>] = []
        strings.reserveCapacity(isPaired ? 2 * count : count)
        var index: Int = 0
        while index < end {
            let name: Range<Int> = Self.column(in: &text, at: &index, before: end)
            let value: Range<Int>? = Self.nextColumn(in: &text, at: &index, before: end)
            var isLive: Bool = true
            if let expiry = Self.nextColumn(in: &text, at: &index, before: end) {
                if let now, let time = Int64(decimal: text[expiry]) {
                    isLive = time > now.milliseconds
                }
                while Self.nextColumn(in: &text, at: &index, before: end) != nil {}
            }
            index += 1
            guard isLive else { continue }
            if self != .values { strings.append(name) }
            if self == .membersAndScores {
                strings.append(Self.score(value, in: &text))
            } else if self == .values || isPaired {
                strings.append(value ?? 0..<0)
            }
        }
        if isReversed {
            strings.reverse()
            for first in stride(from: 0, to: isPaired ? strings.count : 0, by: 2) {
                strings.swapAt(first, first + 1)
            }
        }
        return .packed(PackedReply(shape, text: text, strings: strings))
    }

    /// Decodes the column at `index` in place, and moves to the tab or line feed that ends it.
    @inline(__always)
    private static func column(in text: inout [UInt8], at index: inout Int, before end: Int)
        -> Range<Int>
    {
        let start: Int = index
        // The search stays between the offsets, which lie within the text.
        index = unsafe grepvine_plain_end(text, start, end)
        guard index < end, text[index] == Codec.backslash else { return start..<index }
        index = start
        let decoded: [UInt8] = Codec.column(in: text[..<end], at: &index)
        text.replaceSubrange(start..<start + decoded.count, with: decoded)
        return start..<start + decoded.count
    }

    /// Returns nil at the end of a line.
    @inline(__always)
    private static func nextColumn(in text: inout [UInt8], at index: inout Int, before end: Int)
        -> Range<Int>?
    {
        guard index < end, text[index] == Codec.tab else { return nil }
        index += 1
        return column(in: &text, at: &index, before: end)
    }

    /// Returns the range of a score's `shortestText`. A client can upload any other spelling.
    private static func score(_ column: Range<Int>?, in text: inout [UInt8]) -> Range<Int> {
        if let column, text.withRawSpan({ Double.isShortestText($0.extracting(column)) }) {
            return column
        }
        let score: Double = ScoredMember(CollectionElement([], column.map { Array(text[$0]) }))
            .score
        let start: Int = text.count
        text += score.shortestText.utf8
        return start..<text.count
    }
}

extension AtomicCommand {
    /// Returns the reply of HGETALL, HKEYS, HVALS or SMEMBERS from the bytes of an unchunked record,
    /// because opening a small collection costs more than listing it. Returns nil for any other
    /// command or type.
    package func listing(
        of type: GrepvineContentType, at now: GrepvineTime, _ lines: () -> [UInt8]
    ) -> CommandReply? {
        guard let definition, case .listing(let columns)? = definition.elements,
            type == definition.collection
        else { return nil }
        let text: [UInt8] = lines()
        let count: Int = CollectionTextCodec.count(text)
        return columns.reply(from: text, count: count, liveAt: type == .hash ? now : nil)
    }
}
