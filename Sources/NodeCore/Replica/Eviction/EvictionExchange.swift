package import GrepvineDistCore
import GrepvineStorage

/// The messages with which the owners of a key evict it together.
///
/// An owner that evicts notifies the others (rule E1). Following a notice is always safe, because a
/// replica remembers the versions that it has evicted. An owner that leaves evictions to the others
/// asks them for room (rule E2).
package enum EvictionExchange {
    /// Sends the store's pending eviction notices to the other owners of each key, in one frame per
    /// owner.
    package static func sendNotices(_ context: NodeContext, _ replica: LocalReplica) {
        guard replica.store.hasEvictionNotices else { return }
        let notices = replica.takeEvictionNotices()
        guard let topology = context.topology else { return }
        var batches = [[UInt8]](repeating: [], count: topology.members.count)
        let own = topology.position(of: context.id)
        notices.withUnsafeBytes { bytes in
            var remaining = bytes
            while let (key, _, _, size) = PeerEvictionNotice.first(of: remaining) {
                let notice = UnsafeRawBufferPointer(rebasing: remaining[..<size])
                for owner in topology.ownerIndexes(of: Slot(of: key.bytes).partition)
                where Int(owner) != own {
                    batches[Int(owner)] += notice
                }
                remaining = UnsafeRawBufferPointer(rebasing: remaining[size...])
            }
        }
        for (member, batch) in zip(topology.members, batches) {
            send(batch, to: member.id, context)
        }
    }

    /// Sends encoded notices, best effort. An unreachable owner learns of the evictions through
    /// anti-entropy.
    static func send(_ notices: [UInt8], to owner: NodeID, _ context: NodeContext) {
        guard !notices.isEmpty else { return }
        _ = context.send(.evict, context.nextID(), notices, to: owner)
    }

    /// Applies the `PeerEvictionNotice`s that another owner sent. Returns false at the first
    /// malformed notice; the notices before it remain applied.
    package static func handleNotices(
        _ body: UnsafeRawBufferPointer, from peer: NodeID, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        var remaining = body
        while !remaining.isEmpty {
            guard let (key, version, expiry, size) = PeerEvictionNotice.first(of: remaining) else {
                return false
            }
            let partition = Slot(of: key.bytes).partition
            if context.isOwner(of: partition),
                context.topology?.isOwner(peer, of: partition) == true,
                context.clock.observe(version.clock, at: context.now.wall)
            {
                let hash = replica.store.hash(of: key, partition: partition)
                if let expiry {
                    // Owners often evict the same value at once, and keep the latest tombstone.
                    let stored = replica.store.find(key, hash)
                    if stored?.version != version || stored?.expiry.map({ $0 < expiry }) != false {
                        replica.mergeEviction(of: key, version, at: expiry, context)
                    }
                } else {
                    replica.evict(key, hash, upTo: version)
                }
            }
            remaining = UnsafeRawBufferPointer(rebasing: remaining[size...])
        }
        return true
    }

    /// Asks for room if this node would evict, were it not deferring. Must be called periodically.
    static func requestRoom(_ context: NodeContext, _ replica: LocalReplica) {
        guard replica.evictionRole.isDeferring, replica.store.evictionMode == .evicting,
            replica.store.missingBytes > 0,
            let topology = context.topology,
            case let count = topology.partitions(ownedBy: context.id).count, count > 0
        else { return }
        let request = RoomRequestMessage(
            missingBytes: replica.store.missingBytes,
            bytesPerPartition: (replica.store.usedBytes - replica.store.missingBytes) / count)
        for member in topology.members where context.knowsReads(member.id) {
            _ = context.send(request, 0, to: member.id)
        }
    }

    /// Evicts for another owner, which may not decide evictions itself.
    package static func handleRoomRequest(
        _ request: RoomRequestMessage, from peer: NodeID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard let topology = context.topology, !replica.evictionRole.isDeferring,
            !topology.partitions(sharedBy: context.id, and: peer).isEmpty
        else { return }
        let count = topology.partitions(ownedBy: context.id).count
        replica.makeRoom(
            request.bytesToEvict(usedBytes: replica.store.usedBytes, partitions: count))
    }
}
