import GrepvineDistCore

/// What a SCAN goes on with, below 2⁵³ because some clients keep numbers as floating point.
///
/// Each owner has its keys in an order of its own, another one after each start. So a cursor names
/// a partition, whose order it means, and a place there. When that order is gone, the partition
/// begins anew: keys may come twice, and none is left out.
struct ScanCursor: Hashable {
    let partition: Partition
    /// Hashed from who has the order, and since which start.
    let order: UInt64
    /// The upper bits of the place; 0 is the start in every order.
    let place: UInt64

    private static let placeBits: UInt64 = 31
    private static let orderBits: UInt64 = 12
    /// Bits of a key's hash below the partition.
    private static let hashBits: UInt64 = 54

    /// Nil for what no node ever gave.
    init?(_ number: UInt64) {
        guard number >> (Self.placeBits + Self.orderBits) < Partition.count else { return nil }
        partition = Partition(number: UInt16(number >> (Self.placeBits + Self.orderBits)))
        order = number >> Self.placeBits & (1 << Self.orderBits - 1)
        place = number & (1 << Self.placeBits - 1)
    }

    /// Before the first hash that was not seen in the order of an owner.
    init(_ hash: UInt64, of owner: NodeID, since bootEpoch: UInt64) {
        partition = KeyHash(bits: hash).partition
        order = Self.order(of: owner, since: bootEpoch)
        place = (hash & (1 << Self.hashBits - 1)) >> (Self.hashBits - Self.placeBits)
    }

    static func order(of owner: NodeID, since bootEpoch: UInt64) -> UInt64 {
        NodeContext.origin(owner, bootEpoch) >> (64 - orderBits)
    }

    /// What clients are given.
    var number: UInt64 {
        UInt64(partition.number) << (Self.placeBits + Self.orderBits)
            | order << Self.placeBits | place
    }

    /// Where a store goes on.
    var hash: UInt64 {
        Self.start(of: partition) | place << (Self.hashBits - Self.placeBits)
    }

    static func start(of partition: Partition) -> UInt64 {
        UInt64(partition.number) << hashBits
    }
}
