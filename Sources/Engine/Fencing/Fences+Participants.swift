import GrepvineDistCore
import GrepvineStorage

/// Selects the participants of a tombstone GC round. Normally all owners take part. Under memory
/// pressure, owners that have been unreachable for a while are excluded, and must copy the
/// partition again when they return (T5).
extension Fences {
    /// Returns the owners that must agree in a round. Returns nil if this node is not the first
    /// reachable owner, or if an owner is unreachable and cannot be excluded.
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

    /// Whether a round may run with only `count` owners. This requires memory pressure and RF − W +
    /// 1 in-sync owners, which together hold every write acknowledged at QUORUM. Recovery uses the
    /// same number (R5).
    func mayAgree(_ count: Int, _ context: borrowing NodeContext) -> Bool {
        let owners = context.topology?.ownersPerPartition ?? 0
        return crowding == .tooMuch
            && count > owners - Consistency.quorum.needed(of: owners)
    }

    /// Tracks unreachable members. Under memory pressure, excludes any member that has been
    /// unreachable for a full operation timeout.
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
                .warning, "replica-excluded",
                [
                    "peer": .text(member.name),
                    "hint": .text(
                        "tombstones use too much memory to wait for this peer; it will"
                            + " copy its partitions again when it returns"),
                ])
        }
    }

    /// Rates the memory pressure that tombstones cause on this node.
    func tombstoneCrowding(_ context: borrowing NodeContext, _ replica: borrowing LocalReplica)
        -> TombstoneCrowding
    {
        guard let most = context.configuration.repair.mostTombstoneBytes else {
            return replica.store.tombstoneCrowding
        }
        return replica.store.tombstoneBytes > most ? .tooMuch : .none
    }
}
