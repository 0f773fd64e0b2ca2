import GrepvineDistCore
import GrepvineStorage

/// Selects the participants of a tombstone GC round. Normally all owners take part. Under memory
/// pressure, owners that have been unreachable for a while are excluded, and must copy the
/// partition again when they return (rule T5).
extension TombstoneGC {
    /// Returns the owners that must agree in a round. Returns nil if this node is not the first
    /// reachable owner, or if an owner is unreachable and cannot be excluded.
    func participants(of partition: Partition, _ context: borrowing NodeContext) -> [NodeID]? {
        guard let topology = context.topology, !topology.isJoint(partition) else { return nil }
        let owners = Array(topology.owners(of: partition))
        let reachable = owners.filter { context.isReachable($0) }
        guard reachable.first == context.id else { return nil }
        guard reachable.count < owners.count else { return owners }
        let areOthersExcluded = owners.allSatisfy {
            reachable.contains($0) || excluded.contains($0)
        }
        return areOthersExcluded && allowsPartialRound(reachable.count, of: partition, context)
            ? reachable : nil
    }

    /// Whether a round may run with only `count` owners. This requires memory pressure and RF − W +
    /// 1 in-sync owners, which together hold every write acknowledged at QUORUM. Recovery uses the
    /// same number (rule R5).
    func allowsPartialRound(_ count: Int, of partition: Partition, _ context: borrowing NodeContext)
        -> Bool
    {
        pressure == .critical && count > context.topology?.maxStaleOwners(of: partition) ?? count
    }

    /// Tracks unreachable members. Under memory pressure, excludes any member that has been
    /// unreachable for a full operation timeout.
    mutating func updateExcludedMembers(_ context: inout NodeContext) {
        for member in context.topology?.members ?? [] {
            guard !context.isReachable(member.id) else {
                unreachableSince[member.id] = nil
                excluded.remove(member.id)
                continue
            }
            let since = unreachableSince[member.id] ?? context.now.instant
            unreachableSince[member.id] = since
            guard pressure == .critical,
                context.now.instant - since >= context.timeouts.operation,
                excluded.insert(member.id).inserted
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
    func measurePressure(_ context: borrowing NodeContext, _ replica: borrowing LocalReplica)
        -> TombstonePressure
    {
        guard let maxBytes = context.configuration.repair.maxTombstoneBytes else {
            return replica.store.tombstonePressure
        }
        return replica.store.tombstoneBytes > maxBytes ? .critical : .none
    }
}
