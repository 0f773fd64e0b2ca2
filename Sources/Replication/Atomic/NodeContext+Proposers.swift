import GrepvineDistCore
import GrepvineGossip

/// The choice of proposers and their ballots.
extension NodeContext {
    /// Advances the clock for a proposer that keeps losing. A prepare waits only for lower ballots,
    /// so a node that is nearer or has a faster clock could otherwise starve it. The lead stays
    /// within the tolerated clock skew.
    mutating func takeLead(afterConflicts conflicts: Int) {
        guard conflicts >= 2 else { return }
        let limit = Duration.milliseconds(50 * min(max(1, conflicts - 3), 4)) + nearestRoundTrip
        let lead = Backoff(from: nearestRoundTrip, to: limit).delay(doublings: 2 * conflicts - 2)
        clock.advance(HybridTimestamp(now.wall + lead))
    }

    /// Chooses the proposer for a partition: the first reachable owner that is neither recovering
    /// nor slow, as far as this node knows. Falls back to a recovering owner, then to a slow one.
    func proposer(
        of partition: Partition, _ replica: borrowing LocalReplica
    ) -> NodeID? {
        var best: (id: NodeID, penalty: Int)?
        for owner in topology?.establishedOwners(of: partition) ?? []
        where isReachable(owner) {
            let flaws = flaws(ofProposer: owner, partition, replica)
            if flaws == 0 { return owner }
            if flaws < best?.penalty ?? .max { best = (owner, flaws) }
        }
        return best?.id
    }

    /// Returns the result of `proposer(of:)` without allocating, if that is the first reachable
    /// owner and a quorum is reachable.
    func healthyFirstOwner(
        of partition: Partition, _ replica: borrowing LocalReplica
    ) -> NodeID? {
        let owners = routes.ownerCount(of: partition)
        let local = isOwner(of: partition) ? owners - 1 : -1
        var (reachable, first) = (0, (preference: Int.max, peer: -1))
        for position in 0..<owners {
            let owner = routes.owner(position, of: partition)
            guard position == local || owner.peer >= 0 && peers.isReachable(at: owner.peer)
            else { continue }
            reachable += 1
            if owner.preference < first.preference { first = (owner.preference, owner.peer) }
        }
        guard owners > 0, reachable >= Consistency.quorum.required(of: owners) else { return nil }
        let node = first.peer < 0 ? id : peers.all[first.peer].id
        return flaws(ofProposer: node, partition, replica) == 0 ? node : nil
    }

    /// Rates a reachable owner as a proposer: 1 if it is recovering, plus 2 if it is slow.
    private func flaws(
        ofProposer owner: NodeID, _ partition: Partition,
        _ replica: borrowing LocalReplica
    ) -> Int {
        guard owner != id else {
            return replica.partitions.countsForQuorum(partition) ? 0 : 1
        }
        let isSlow = peers.position(of: owner).map {
            peers.all[$0].health.isAvoided(at: now.instant)
        }
        return (gossip.isRecovering(owner) ? 1 : 0) + (isSlow ?? true ? 2 : 0)
    }
}
