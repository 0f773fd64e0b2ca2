import GrepvineDistCore
import GrepvineGossip

/// The choice of the owner that runs a partition's rounds, from what this node knows of its peers.
struct ProposerChoice {
    private let context: NodeContext
    private let replica: LocalReplica

    init(_ context: NodeContext, _ replica: LocalReplica) {
        self.context = context
        self.replica = replica
    }

    /// Chooses the proposer for a partition: the first reachable owner that has no flaw, as far as
    /// this node knows. Falls back to a distant owner, then to a recovering and to a slow one.
    func proposer(of partition: Partition) -> NodeID? {
        var best: (id: NodeID, penalty: Int)?
        for owner in context.topology?.establishedOwners(of: partition) ?? []
        where context.isReachable(owner) {
            let flaws = flaws(ofProposer: owner, partition)
            if flaws == 0 { return owner }
            if flaws < best?.penalty ?? .max { best = (owner, flaws) }
        }
        return best?.id
    }

    /// Returns the result of `proposer(of:)` without allocating, if that is the first reachable
    /// owner and a quorum is reachable.
    func healthyFirstOwner(of partition: Partition) -> NodeID? {
        let owners = context.routes.ownerCount(of: partition)
        let local = context.isOwner(of: partition) ? owners - 1 : -1
        var reachable = 0
        var first = (preference: Int.max, peer: -1)
        for position in 0..<owners {
            let owner = context.routes.owner(position, of: partition)
            guard position == local || owner.peer >= 0 && context.peers.isReachable(at: owner.peer)
            else { continue }
            reachable += 1
            if owner.preference < first.preference { first = (owner.preference, owner.peer) }
        }
        guard owners > 0, reachable >= GrepvineConsistency.quorum.required(of: owners) else {
            return nil
        }
        let node = first.peer < 0 ? context.id : context.peers.all[first.peer].id
        return flaws(ofProposer: node, partition) == 0 ? node : nil
    }

    /// Whether this node and any one other owner are a quorum of the partition, as a one-phase
    /// round requires (rule C14). No owner may be connected but unresponsive, because it would
    /// leave every refused round undecided.
    func allowsOnePhase(in partition: Partition) -> Bool {
        let owners = context.routes.ownerCount(of: partition)
        guard context.limits.allowsOnePhaseRounds, (2...3).contains(owners),
            context.isOwner(of: partition),
            replica.partitions.countsForQuorum(partition)
        else { return false }
        return (0..<owners - 1).allSatisfy { position in
            let peer = context.routes.owner(position, of: partition).peer
            return peer < 0 || !context.peers.all[peer].health.isAvoided(at: context.now.instant)
                || !context.peers.isReachable(at: peer)
        }
    }

    /// The owner that is best placed to evaluate a read: this node, or one in its zone. Nil if
    /// neither can.
    func nearestOwner(of partition: Partition) -> NodeID? {
        if context.isEstablishedOwner(of: partition), replica.partitions.countsForQuorum(partition)
        {
            return context.id
        }
        guard !context.zone.isEmpty else { return nil }
        let local = context.topology?.establishedOwners(of: partition).filter {
            !context.isInOtherZone($0)
        }
        guard local?.count != context.topology?.establishedCount(of: partition) else { return nil }
        return local?.first { context.isReachable($0) && flaws(ofProposer: $0, partition) < 2 }
    }

    /// Rates a reachable owner as a proposer: 1 if it is far from every majority, plus 2 if it is
    /// recovering, plus 4 if its requests time out.
    private func flaws(
        ofProposer owner: NodeID, _ partition: Partition
    ) -> Int {
        guard owner != context.id else {
            return (context.peers.distance.isDistant ? 1 : 0)
                + (replica.partitions.countsForQuorum(partition) ? 0 : 2)
        }
        guard let peer = context.peers.position(of: owner) else { return 4 }
        let isDistant = context.peers.all[peer].isDistant
        let isAvoided = context.peers.all[peer].health.isAvoided(at: context.now.instant)
        return (isDistant ? 1 : 0) + (context.gossip.isRecovering(owner) ? 2 : 0)
            + (isAvoided ? 4 : 0)
    }
}
