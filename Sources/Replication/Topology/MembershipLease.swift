import GrepvineDistCore
import GrepvineGossip

/// The time for which a disposable member knows that its partitions have not been reset (rule M7).
///
/// Two owners in the minority of a network partition still form a quorum. They must stop counting
/// towards it before the majority removes them and gives the partition to other members.
package struct MembershipLease {
    package private(set) var isExpired = false
    private var firstUpdate: Instant?
    private var newestEpoch: UInt64 = 0

    /// Records the epoch of a peer. An expired lease is not renewed in an older one.
    package mutating func observe(epoch: UInt64) { newestEpoch = max(newestEpoch, epoch) }

    /// Must be called periodically, and after a pause of the process.
    package mutating func update(_ context: inout NodeContext) {
        firstUpdate = firstUpdate ?? context.now.instant
        let expires = mayHaveBeenRemoved(context) || isExpired && newestEpoch > context.epoch
        guard expires != isExpired else { return }
        isExpired = expires
        context.log(
            expires ? .warning : .info, expires ? "membership-expired" : "membership-renewed")
        context.events.append(.metadataChanged)
    }

    private func mayHaveBeenRemoved(_ context: borrowing NodeContext) -> Bool {
        let settings = context.configuration.rebalance
        guard context.limits.eviction == .s3fifo, settings.autoRemoveQuorum == .majority,
            let length = settings.autoRemoveAfter.duration(isDisposable: true),
            let firstUpdate, firstUpdate + length <= context.now.instant,
            let topology = context.topology
        else { return false }
        let start = context.now.instant - length
        let silent = topology.members.map(\.id).filter {
            $0 != context.id && !context.hasAnswered($0, after: start)
        }
        guard !silent.isEmpty, context.areMembersDisposable else { return false }
        let council = topology.council
        let majority = Consistency.quorum.required(of: council.count)
        // In a small cluster, every quorum of owners has a member on the side of the majority.
        return council.count(where: silent.contains) >= majority
            && topology.members.count - majority
                >= Consistency.quorum.required(of: topology.ownersPerPartition)
    }
}

extension NodeContext {
    /// Whether the cluster is a cache that may lose any key (docs/design/topology.md).
    package var areMembersDisposable: Bool {
        limits.eviction == .s3fifo
            && topology?.members.allSatisfy { gossip.member($0.id)?.metadata.isDiskless == true }
                == true
    }
}
