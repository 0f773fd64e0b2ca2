/// The places of grams in the rows of an index, which form a bit-sliced Bloom filter.
///
/// A row has one bit for each block. Short grams are hashed to terms. A common term has a row of
/// its own, or none if nearly all blocks have it. Any other term has `hashCount` rows that start at
/// hashed offsets in one shared array, where they overlap those of other terms. A long gram sets
/// only the first bit of such rows.
struct SignatureLayout: Sendable {
    /// The offset of a row, and the number of bits by which each byte is rotated to the left.
    typealias Row = (start: Int, rotation: Int)

    let blockCount: Int
    /// The binary logarithm of the number of terms.
    let termBits: Int
    var hashCount = 1
    /// The number of offsets at which a shared row may start.
    var sharedBytes = 1

    static let termBitRange = 14...17
    static let hashCountRange = 1...4
    /// An entry of the list of common terms has the term, and below it this many bits for its row.
    static let rowNumberBits = 15
    /// The row number of a term that nearly all blocks have.
    static let everyBlock = 1 << rowNumberBits - 1

    var termCount: Int { 1 << termBits }
    var rowBytes: Int { (blockCount + 7) / 8 }

    @inline(__always)
    func term(of gram: UInt32) -> Int {
        Int(truncatingIfNeeded: (UInt64(gram) &* 0xd6e8_feb8_6659_fd93) &>> (64 &- termBits))
    }

    /// Returns one of the `hashCount` rows of a term, or of the bits of a long gram.
    @inline(__always)
    func sharedRow(_ number: Int, of key: UInt64) -> Row {
        var hash = (key &+ UInt64(truncatingIfNeeded: number) << 20) &* 0x9e37_79b9_7f4a_7c15
        hash = (hash ^ hash >> 32) &* 0xd6e8_feb8_6659_fd93
        let start = ((hash >> 32) &* UInt64(truncatingIfNeeded: sharedBytes)) >> 32
        return (Int(truncatingIfNeeded: start), Int(truncatingIfNeeded: hash >> 29 & 7))
    }

    /// Returns the row of a common term. They are numbered from 1, and follow the shared array.
    @inline(__always)
    func ownRow(_ number: Int) -> Row { (sharedBytes &+ number &* rowBytes, 0) }
}
