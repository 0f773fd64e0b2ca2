import GrepvineDistCore
import GrepvineStorage

/// Asks the other owners to evict for a node that is short of memory and defers to them (rule E2).
package struct RoomRequestMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.roomRequest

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

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 16)
        body.write(UInt64(clamping: missingBytes))
        body.write(UInt64(clamping: bytesPerPartition))
        return body.bytes
    }
}

extension RoomRequestMessage {
    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let missing = reader.readUInt64().flatMap(Int.init(exactly:)),
            let share = reader.readUInt64().flatMap(Int.init(exactly:))
        else { return nil }
        self.init(missingBytes: missing, bytesPerPartition: share)
    }
}

extension LocalReplica {
    /// Asks for room if this node would evict, were it not deferring. Must be called periodically.
    package func requestRoom(_ context: NodeContext) {
        guard evictionRole.isDeferring, store.evictionMode == .evicting, store.missingBytes > 0,
            let topology = context.topology,
            case let count = topology.partitions(ownedBy: context.id).count, count > 0
        else { return }
        let request = RoomRequestMessage(
            missingBytes: store.missingBytes,
            bytesPerPartition: (store.usedBytes - store.missingBytes) / count)
        for member in topology.members where context.knowsReads(member.id) {
            _ = context.send(request, 0, to: member.id)
        }
    }
}
