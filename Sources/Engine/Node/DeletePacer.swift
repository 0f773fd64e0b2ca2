import GrepvineDistCore
import GrepvineNodeCore
import GrepvineStorage

/// Delays the deletes of absent keys on a full node (docs/design/storage.md).
///
/// Such a delete frees nothing, and its tombstone stays until a purge, which takes about three
/// seconds. Each tick admits a fixed share of the room that is left, so a burst slows down to the
/// pace of the purges before it is refused.
struct DeletePacer {
    /// A delete that has neither read its key nor got a version, and so delays no purge.
    struct Delete {
        let client: ClientWrite
        /// The newest version that the same connection has written to the key.
        let written: GrepvineVersion
        /// When it starts even without room, early enough to end before its deadline.
        let latestStart: Instant
    }

    private var waiting: ArraySlice<Delete> = []
    /// The bytes of the tombstones that were admitted since the last tick.
    private var admittedBytes = 0

    /// One tick admits the room divided by this. The ticks until a purge then leave a seventh.
    private static let roomDivisor = 16
    /// The bytes of a tombstone and its index slot, without the key.
    private static let tombstoneOverhead = 48

    var isEmpty: Bool { waiting.isEmpty }

    /// Returns whether a delete that writes a tombstone must wait for `takeReady`.
    mutating func delays(
        _ client: ClientWrite, after written: GrepvineVersion, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        guard waiting.count < context.limits.maxPendingOperations,
            !admit(client.key, context, replica)
        else { return false }
        let latestStart = client.deadline + (context.now.instant - client.deadline) / 4
        waiting.append(Delete(client: client, written: written, latestStart: latestStart))
        return true
    }

    /// Returns the next delete that may start.
    mutating func takeReady(_ context: NodeContext, _ replica: LocalReplica) -> Delete? {
        guard let next = waiting.first,
            admit(next.client.key, context, replica) || next.latestStart <= context.now.instant
        else { return nil }
        waiting.removeFirst()
        return next
    }

    mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        admittedBytes = 0
        // A slice keeps the elements that were removed from its front.
        if waiting.startIndex > 0 { waiting = Array(waiting)[...] }
    }

    private mutating func admit(_ key: GrepvineKey, _ context: NodeContext, _ replica: LocalReplica)
        -> Bool
    {
        guard let room = replica.store.scarceRoomForTombstones,
            context.isOwner(of: Partition(of: key)), replica.store.find(key) == nil
        else { return true }
        let bytes = admittedBytes + Self.tombstoneOverhead + key.bytes.count
        guard bytes <= room / Self.roomDivisor else { return false }
        admittedBytes = bytes
        return true
    }
}
