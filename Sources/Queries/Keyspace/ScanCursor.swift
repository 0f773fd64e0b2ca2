package import GrepvineDistCore
package import GrepvineNodeCore

/// A SCAN cursor. Its value is below 2⁵³ because some clients store numbers as doubles.
///
/// Each owner orders keys by its own hash, which changes with every boot. The cursor therefore
/// holds a partition, an ID of that order and a position in it. If the order is no longer
/// available, the partition is scanned from its start: keys may be returned twice, but none is
/// skipped.
struct ScanCursor: Hashable {
    let partition: Partition
    /// Identifies the key order: a hash of the owner's node ID and boot epoch.
    let orderID: UInt64
    /// Where to resume within the partition, as the upper bits of a key hash; 0 means the start of
    /// the partition on any owner.
    let position: UInt64

    private static let positionBits: UInt64 = 31
    private static let orderIDBits: UInt64 = 12
    /// Number of bits in a key hash below the partition number.
    private static let hashBits: UInt64 = 54

    /// Decodes a client's cursor; nil if the partition is out of range.
    init?(_ number: UInt64) {
        guard number >> (Self.positionBits + Self.orderIDBits) < Partition.count else { return nil }
        partition = Partition(number: UInt16(number >> (Self.positionBits + Self.orderIDBits)))
        orderID = number >> Self.positionBits & (1 << Self.orderIDBits - 1)
        position = number & (1 << Self.positionBits - 1)
    }

    /// Creates a cursor at or just before `hash`, the first hash not yet scanned in the owner's
    /// order.
    init(_ hash: UInt64, of owner: NodeID, since bootEpoch: UInt64) {
        partition = KeyHash(bits: hash).partition
        orderID = Self.orderID(of: owner, since: bootEpoch)
        position = (hash & (1 << Self.hashBits - 1)) >> (Self.hashBits - Self.positionBits)
    }

    static func orderID(of owner: NodeID, since bootEpoch: UInt64) -> UInt64 {
        NodeContext.origin(owner, bootEpoch) >> (64 - orderIDBits)
    }

    /// The cursor as returned to clients.
    var number: UInt64 {
        UInt64(partition.number) << (Self.positionBits + Self.orderIDBits)
            | orderID << Self.positionBits | position
    }

    /// The key hash at which the store resumes the scan.
    var hash: UInt64 {
        Self.start(of: partition) | position << (Self.hashBits - Self.positionBits)
    }

    static func start(of partition: Partition) -> UInt64 {
        UInt64(partition.number) << hashBits
    }
}

extension KeyspaceQueryResult {
    /// Whether the cursor of a reply to a client points into the middle of a partition.
    package var endsWithinPartition: Bool { ScanCursor(cursor)?.position ?? 0 != 0 }

    /// The partition with which the next page begins; nil after the last page.
    package var nextPartition: Partition? { cursor == 0 ? nil : ScanCursor(cursor)?.partition }
}
