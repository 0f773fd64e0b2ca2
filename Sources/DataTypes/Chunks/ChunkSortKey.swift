import GrepvineDistCore

/// The sort key that determines which chunk holds an element of a chunked collection.
protocol ChunkSortKey: Comparable, Hashable, Sendable {
    init(_ element: CollectionElement)
    /// Decodes only the position of the element on a line, whose range includes the line feed.
    init(line: Range<Int>, in text: [UInt8])
    /// Decodes a position from its `encoded` form. Invalid input yields an arbitrary position.
    init(encoded: ArraySlice<UInt8>)
    /// The position as stored in the root record (the record under the collection's own key, which
    /// lists its chunks). It contains no line feed.
    var encoded: [UInt8] { get }
    /// Returns a position with a short encoding that is above `previous` and not above this one.
    func shortened(above previous: Self) -> Self
    /// Returns the lower bound that replaces this one when its chunk gets the given lines.
    func adjusted(toChunk text: [UInt8]) -> Self
    /// Returns whether this position is below an encoded one.
    func isBelow(encoded: ArraySlice<UInt8>) -> Bool
    /// Whether the lines of a chunk always have distinct positions in ascending order.
    static var hasOrderedLines: Bool { get }
}

extension ChunkSortKey {
    static var hasOrderedLines: Bool { false }

    init(line: Range<Int>, in text: [UInt8]) { self.init(CollectionTextCodec.element(text[line])) }

    func shortened(above previous: Self) -> Self { self }

    func adjusted(toChunk text: [UInt8]) -> Self { self }

    func isBelow(encoded: ArraySlice<UInt8>) -> Bool { self < Self(encoded: encoded) }
}

/// A position given by the hash of an element's name. It is below 2^48, so every client can
/// represent it as a SCAN cursor. The hash is part of the storage format and must not change.
struct NameHashSortKey: ChunkSortKey {
    let number: UInt64

    init(_ name: [UInt8]) { number = unsafe FastHash.hash(name.span.bytes, seed: 0) >> 16 }

    init(_ element: CollectionElement) { self.init(element.name) }

    init(line: Range<Int>, in text: [UInt8]) {
        if let name = CollectionTextCodec.plainName(on: line, in: text) {
            let hash = unsafe FastHash.hash(text.span.bytes.extracting(name), seed: 0)
            number = hash >> 16
        } else {
            number = NameHashSortKey(CollectionTextCodec.element(text[line])).number
        }
    }

    init(encoded: ArraySlice<UInt8>) {
        number = encoded.reduce(0) { $0 &* 10 &+ UInt64($1 &- 48) }
    }

    /// Parses a SCAN cursor. Returns nil if the argument is not a valid cursor.
    init?(cursor argument: [UInt8]) {
        guard (1...15).contains(argument.count), argument.allSatisfy({ (48...57).contains($0) })
        else { return nil }
        self.init(encoded: argument[...])
    }

    var encoded: [UInt8] { Array(String(number).utf8) }

    static func < (left: Self, right: Self) -> Bool { left.number < right.number }
}

extension ScoredMember: ChunkSortKey {
    init(line: Range<Int>, in text: [UInt8]) {
        let end = line.upperBound - 1
        if let name = CollectionTextCodec.plainName(on: line, in: text), name.upperBound < end,
            text[end] == CollectionTextCodec.lineFeed,
            let score = Double(digits: text[(name.upperBound + 1)..<end])
                ?? AtomicCommand.parseDouble(Array(text[(name.upperBound + 1)..<end]))
        {
            self.init(member: Array(text[name]), score: score)
        } else {
            self.init(CollectionTextCodec.element(text[line]))
        }
    }

    init(encoded: ArraySlice<UInt8>) { self.init(CollectionTextCodec.element(encoded)) }

    var encoded: [UInt8] { Array(CollectionTextCodec.encode([element]).dropLast()) }

    func isBelow(encoded: ArraySlice<UInt8>) -> Bool {
        let other = Self.score(ofLine: encoded)
        return score == other ? self < Self(encoded: encoded) : score < other
    }

    /// Keeps the bound a prefix of the chunk's first member, so that the root record retains
    /// nothing of a removed one.
    func adjusted(toChunk text: [UInt8]) -> ScoredMember {
        guard !member.isEmpty else { return self }
        let first = ScoredMember(line: 0..<CollectionTextCodec.end(ofFirst: 1, in: text), in: text)
        if first.member.starts(with: member) { return self }
        return self < first
            ? first.shortened(above: self) : ScoredMember(member: [], score: first.score)
    }

    /// Keeps only as much of the member as tells it from `previous`, so that large members do not
    /// fill the root record.
    func shortened(above previous: ScoredMember) -> ScoredMember {
        guard score == previous.score else { return ScoredMember(member: [], score: score) }
        let shared = zip(member, previous.member).prefix { $0 == $1 }.count
        return ScoredMember(member: Array(member.prefix(shared + 1)), score: score)
    }
}
