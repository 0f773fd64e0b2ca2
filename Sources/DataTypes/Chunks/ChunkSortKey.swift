import GrepvineDistCore

/// The sort key that determines which chunk holds an element of a chunked collection.
protocol ChunkSortKey: Comparable, Sendable {
    /// Decodes only the position of the element on a line, whose range includes the line feed.
    init(line: Range<Int>, in text: [UInt8])
    /// The position as a chunk's lower bound in the root record. It contains no line feed.
    var encoded: [UInt8] { get }
    /// The encoded lower bound of a collection's first chunk.
    static var lowestBound: [UInt8] { get }
    /// Returns whether this position is below an encoded one, which may be malformed.
    func isBelow(encoded: ArraySlice<UInt8>) -> Bool
    /// Returns a position with a short encoding that is above `previous` and not above this one.
    func shortened(above previous: Self) -> Self
    /// Updates the encoded lower bound of a chunk from which elements were removed.
    static func adjust(_ bound: inout [UInt8], toChunk text: [UInt8])
    /// Whether the lines of a chunk are in the order of their positions.
    static var hasOrderedLines: Bool { get }
    /// Whether the root record can hold a `ChunkPatch` for each chunk.
    static var allowsPatches: Bool { get }
}

extension ChunkSortKey {
    static var hasOrderedLines: Bool { true }
    static var allowsPatches: Bool { false }

    func shortened(above previous: Self) -> Self { self }

    static func adjust(_ bound: inout [UInt8], toChunk text: [UInt8]) {}
}

/// The sort key of a list, whose elements are found only by their indexes.
struct NoSortKey: ChunkSortKey {
    static var lowestBound: [UInt8] { [] }

    init(line: Range<Int>, in text: [UInt8]) {}

    var encoded: [UInt8] { [] }

    func isBelow(encoded: ArraySlice<UInt8>) -> Bool { false }

    static func < (left: Self, right: Self) -> Bool { false }
}

/// A position given by the hash of an element's name. It is below 2^48, so every client can
/// represent it as a SCAN cursor. The hash is part of the storage format and must not change.
struct NameHashSortKey: ChunkSortKey {
    let number: UInt64

    static let lowestBound = [UInt8(ascii: "0")]
    static var hasOrderedLines: Bool { false }
    static var allowsPatches: Bool { true }

    init(number: UInt64) { self.number = number }

    init(_ name: [UInt8]) { number = unsafe FastHash.hash(name.span.bytes, secret: 0) >> 16 }

    init(line: Range<Int>, in text: [UInt8]) {
        if let name = CollectionTextCodec.plainName(on: line, in: text) {
            let hash = unsafe FastHash.hash(text.span.bytes.extracting(name), secret: 0)
            number = hash >> 16
        } else {
            number = NameHashSortKey(CollectionTextCodec.element(text[line]).name).number
        }
    }

    init(encoded: ArraySlice<UInt8>) {
        number = encoded.reduce(0) { $0 &* 10 &+ UInt64($1 &- 48) }
    }

    var encoded: [UInt8] { Array(String(number).utf8) }

    func isBelow(encoded: ArraySlice<UInt8>) -> Bool { self < Self(encoded: encoded) }

    static func < (left: Self, right: Self) -> Bool { left.number < right.number }

    /// Returns which of `count` equal ranges of hashes has this one.
    func bucket(of count: Int) -> Int {
        Int((number << 16).multipliedFullWidth(by: UInt64(count)).high)
    }
}

extension ScoredMember: ChunkSortKey {
    static let lowestBound = ScoredMember(member: [], score: -.infinity).encoded
    static var allowsPatches: Bool { true }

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

    var encoded: [UInt8] { Array(CollectionTextCodec.line(element).dropLast()) }

    func isBelow(encoded: ArraySlice<UInt8>) -> Bool {
        let other = Self.score(ofLine: encoded)
        return score == other ? self < Self(encoded: encoded) : score < other
    }

    /// Keeps the bound a prefix of the chunk's first member, so that the root record retains
    /// nothing of a removed one.
    static func adjust(_ encoded: inout [UInt8], toChunk text: [UInt8]) {
        guard encoded.first != CollectionTextCodec.tab else { return }
        let bound = ScoredMember(encoded: encoded[...])
        let first = ScoredMember(line: CollectionTextCodec.line(at: 0, in: text), in: text)
        guard !first.member.starts(with: bound.member) else { return }
        let new =
            bound < first
            ? first.shortened(above: bound) : ScoredMember(member: [], score: first.score)
        encoded = new.encoded
    }

    /// Keeps only as much of the member as tells it from `previous`, so that large members do not
    /// fill the root record.
    func shortened(above previous: ScoredMember) -> ScoredMember {
        guard score == previous.score else { return ScoredMember(member: [], score: score) }
        let shared = zip(member, previous.member).prefix { $0 == $1 }.count
        return ScoredMember(member: Array(member.prefix(shared + 1)), score: score)
    }
}
