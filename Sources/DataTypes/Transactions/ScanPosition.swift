import GrepvineDistCore

/// The cursor of SCAN in a transaction: a partition, and the hash of a key's name within it. It is
/// valid on every node. It has at most 14 digits, which Lua converts to text without rounding.
struct ScanPosition: Hashable, Comparable {
    private static let hashBits: UInt64 = 36

    let number: UInt64

    init(of key: GrepvineKey) {
        let hash = unsafe FastHash.hash(key.bytes.span.bytes, secret: 0) >> (64 - Self.hashBits)
        number = UInt64(Partition(of: key).number) << Self.hashBits | hash
    }

    /// Parses a client's cursor; nil if it is not valid.
    init?(cursor: [UInt8]) {
        guard let number = UInt64(String(decoding: cursor, as: UTF8.self)),
            number >> Self.hashBits < Partition.count
        else { return nil }
        self.number = number
    }

    var partition: Partition { Partition(number: UInt16(number >> Self.hashBits)) }

    static func < (left: Self, right: Self) -> Bool { left.number < right.number }
}
