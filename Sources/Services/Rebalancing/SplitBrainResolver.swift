import GrepvineDistCore
import GrepvineGossip
package import GrepvineReplication

/// The component that decides which of two clusters with one name continues when they meet through
/// their seeds (rule P5).
package struct SplitBrainResolver {
    /// Since when gossip has shown a larger cluster.
    private var outrankedSince: Instant?
    /// The reason why this node is not ready; nil unless its cluster is the smaller one.
    package private(set) var problem: String?

    package init() {}

    /// Must be called periodically.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        guard let rival = Self.largerCluster(context) else {
            (outrankedSince, problem) = (nil, nil)
            return
        }
        let since = outrankedSince ?? context.now.instant
        outrankedSince = since
        // Both sides must first have learned of all members, or each could defer to the other.
        guard since + context.configuration.gossip.probeInterval * 2 <= context.now.instant else {
            return
        }
        let reason =
            "there is a second cluster named \(context.configuration.cluster) on"
            + " \(rival.map(\.name).sorted().shortList), which is at least as large"
        problem = reason + "; restart this node with --seeds, without --expect and without its data"
        guard context.areMembersDisposable,
            rival.allSatisfy({ $0.metadata.isDiskless && $0.metadata.evictsAnyKey })
        else {
            return
        }
        context.log(.warning, "rejoining", ["reason": .text(reason)])
        context.perform(.rejoin(through: rival.map(\.address)))
    }

    /// The live members of the largest cluster to which the seeds lead, or which is a fork of this
    /// one; nil if none is larger. Of two with one size, that with more epochs is likely the older.
    private static func largerCluster(_ context: NodeContext) -> [MemberSnapshot]? {
        guard let own = context.topology?.clusterID else { return nil }
        let live = context.gossip.members.filter(\.liveness.isLive)
        guard live.contains(where: { $0.metadata.clusterID != own }) else { return nil }
        let members = Dictionary(grouping: live, by: \.metadata.clusterID)
        func rank(_ cluster: NodeID) -> (Int, UInt64, NodeID) {
            let epochs = members[cluster, default: []].map(\.metadata.topologyEpoch)
            return (epochs.count, epochs.max() ?? 0, cluster)
        }
        let forks = members.keys.filter { $0.high == own.high }
        let larger = ClusterFormation.seedClusters(context).union(forks).filter {
            rank($0) > rank(own)
        }
        return larger.max { rank($0) < rank($1) }.flatMap { members[$0] }
    }
}
