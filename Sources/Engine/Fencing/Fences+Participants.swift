import GrepvineDistCore
import GrepvineStorage

/// Who takes part in the rounds of a partition: all of its owners. When tombstones take the room of
/// live data, those that have been away for long are left out, and take the others' word for what
/// is old when they return (T5).
extension Fences {
    /// The owners that must agree, when this node leads them now; nil when it does not, or when
    /// some are away and must not be left out.
    func participants(of partition: Partition, _ context: borrowing NodeContext) -> [NodeID]? {
        guard let topology = context.topology else { return nil }
        let owners = Array(topology.owners(of: partition))
        let present = owners.filter { context.isReachable($0) }
        guard present.first == context.id else { return nil }
        guard present.count < owners.count else { return owners }
        let isAwayForLong = owners.allSatisfy {
            present.contains($0) || leftOut.contains($0)
        }
        return isAwayForLong && mayAgree(present.count, context) ? present : nil
    }

    /// So many owners in sync hold all that was acknowledged at QUORUM: with so many a node that
    /// lost its memory reconciles, too (R5).
    func mayAgree(_ count: Int, _ context: borrowing NodeContext) -> Bool {
        let owners = context.topology?.ownersPerPartition ?? 0
        return crowding == .tooMuch
            && count > owners - Consistency.quorum.needed(of: owners)
    }

    /// Notes who cannot be reached, and leaves out whoever has been away for as long as an
    /// operation may take while tombstones take too much.
    mutating func noteAbsences(_ context: inout NodeContext) {
        for member in context.topology?.members ?? [] {
            guard !context.isReachable(member.id) else {
                away[member.id] = nil
                leftOut.remove(member.id)
                continue
            }
            let since = away[member.id] ?? context.now.instant
            away[member.id] = since
            guard crowding == .tooMuch,
                context.now.instant - since >= context.timeouts.operation,
                leftOut.insert(member.id).inserted
            else { continue }
            context.log(
                .warning, "owner-left-out",
                [
                    "peer": .text(member.name),
                    "hint": .text(
                        "deleted and expired keys take too much memory to wait for it; it copies"
                            + " its data anew when it returns"),
                ])
        }
    }

    /// What tombstones take of this node's memory.
    func tombstoneCrowding(_ context: borrowing NodeContext, _ replica: borrowing LocalReplica)
        -> TombstoneCrowding
    {
        guard let most = context.configuration.repair.mostTombstoneBytes else {
            return replica.store.tombstoneCrowding
        }
        return replica.store.tombstoneBytes > most ? .tooMuch : .none
    }
}
