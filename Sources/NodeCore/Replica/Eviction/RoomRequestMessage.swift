package import GrepvineDistCore

/// Asks the other owners to evict for a node that is short of memory and defers to them (rule E2).
package struct RoomRequestMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.roomRequest
    package static let layout = WireLayout(Self.init, \.missingBytes, \.bytesPerPartition)

    /// The bytes by which the sender exceeds its eviction threshold.
    var missingBytes: Int
    /// That threshold, divided by the number of the sender's partitions.
    var bytesPerPartition: Int

    /// Returns how much the receiver evicts. It stops at what the sender could hold, because
    /// any further shortage is due to stale records, which no eviction here would remove.
    func bytesToEvict(usedBytes: Int, partitions: Int) -> Int {
        let fitting = min(bytesPerPartition, Int.max / Partition.count) * partitions
        return max(0, min(missingBytes, usedBytes - fitting))
    }
}
