import GrepvineDistCore
package import GrepvineGossip
package import GrepvineNodeCore

/// The component that deals with a second cluster of the same name (rule P5). It reports any such
/// cluster. If the two are halves of one deployment, the smaller defers to the larger.
package struct SplitBrainResolver {
    /// The larger half that this node has met, and since when it has been larger.
    private var outranked: (clusterID: NodeID, since: Instant)?
    /// The larger half to which this node defers.
    package private(set) var rival: RivalCluster?
    /// The clusters that the log has named, and whether it has named a seed too. Never iterated.
    private var logged: [NodeID: Bool] = [:]

    package init() {}

    /// Must be called periodically.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        guard context.topology != nil else { return }
        let strangers = context.gossip.strangers
        log(strangers, context)
        let met = confirmedLargerHalf(among: strangers, context)
        announce(met.first.map(RivalCluster.init), context)
        if let first = met.first {
            let place = "on \(met.map(\.theirs.name).sorted().shortList)"
            submit(to: RivalCluster(first), place, through: met.map(\.address), context)
        } else if let (member, reported) = Self.reportedLargerHalf(context) {
            submit(to: reported, "that \(member.name) has met", through: [member.address], context)
        } else {
            rival = nil
            context.splitBrainProblem = nil
        }
    }

    /// Makes this node unready and read-only, or has it join the larger half if both are caches.
    private mutating func submit(
        to larger: RivalCluster, _ place: String, through addresses: [GrepvineAddress],
        _ context: NodeContext
    ) {
        let reason =
            "there is a second cluster named \(context.configuration.cluster) \(place), which is at"
            + " least as large"
        rival = larger
        context.splitBrainProblem =
            reason + "; restart this node with --seeds, without --expect and without its data"
        guard context.areMembersDisposable, larger.isDisposable else { return }
        context.log(.warning, "rejoining", ["reason": .text(reason)])
        context.perform(.rejoin(through: addresses))
    }

    /// The nodes of the largest other half, once it has outranked this one for two probe intervals.
    /// Each side must first have learned of all its members, or each could defer to the other. A
    /// first node that is still alone has none to learn of.
    private mutating func confirmedLargerHalf(among strangers: [Stranger], _ context: NodeContext)
        -> [Stranger]
    {
        let own = context.gossip.clusterID
        let larger = strangers.filter { $0.isOtherHalf(of: own) && $0.outranks(own) }
        guard let largest = larger.max(by: { $0.rank < $1.rank })?.clusterID else {
            outranked = nil
            return []
        }
        let since = outranked?.clusterID == largest ? outranked?.since : nil
        outranked = (largest, since ?? context.now.instant)
        let confirmedAt = since.map { $0 + context.configuration.gossip.probeInterval * 2 }
        return larger.filter {
            $0.clusterID == largest
                && ($0.hasLostThisNode || confirmedAt ?? .distantFuture <= $0.heardAt)
        }
    }

    /// Tells the other members where this node's seeds lead, and of the larger half, to which
    /// theirs may not lead.
    private func announce(_ rival: RivalCluster?, _ context: NodeContext) {
        var metadata = context.gossip.metadata
        metadata.rival = rival
        metadata.hasForeignSeed = context.gossip.hasForeignSeed
        guard metadata != context.gossip.metadata else { return }
        context.updateGossip { $0.update(metadata: metadata, now: $1) }
    }

    /// A larger half that another member has met. In a cache, that member has left already.
    private static func reportedLargerHalf(_ context: NodeContext)
        -> (MemberSnapshot, RivalCluster)?
    {
        for member in context.gossip.membersWithRival where !member.isSelf {
            guard let rival = member.metadata.rival, context.topology?.member(member.id) != nil,
                member.liveness.isLive || member.liveness == .left && context.areMembersDisposable,
                rival.id != context.gossip.clusterID, rival.size >= context.gossip.clusterSize
            else { continue }
            return (member, rival)
        }
        return nil
    }

    /// Logs each cluster when it appears, and again once a seed is known to lead to it.
    private mutating func log(_ strangers: [Stranger], _ context: NodeContext) {
        if strangers.isEmpty, logged.isEmpty { return }
        var current: [NodeID: Bool] = [:]
        for stranger in strangers.filter({ $0.seed != nil }) + strangers
        where current[stranger.clusterID] == nil {
            let hasSeed = stranger.seed != nil
            let hadSeed = logged[stranger.clusterID]
            current[stranger.clusterID] = hasSeed || hadSeed == true
            guard hadSeed != current[stranger.clusterID] else { continue }
            context.log(
                .warning, "second-cluster",
                [
                    "id": .text("\(stranger.clusterID)"), "node": .text(stranger.theirs.name),
                    "address": .of(stranger.address),
                    "seed": stranger.seed.map { .of($0) } ?? "none",
                ])
        }
        logged = current
    }

    /// Describes a second cluster and what the operator can do about it; nil if there is none.
    package func warning(_ context: NodeContext) -> String? {
        let strangers = context.gossip.strangers
        guard context.topology != nil,
            let first = strangers.first(where: { $0.seed != nil }) ?? strangers.first
        else { return nil }
        let nodes = strangers.filter { $0.clusterID == first.clusterID }
        let places = nodes.map { "\($0.theirs.name) at \($0.address)" }.sorted().shortList
        let fact =
            "a second cluster named \(context.configuration.cluster) runs on \(places), with"
            + " separate data" + (first.seed.map { "; the seed \($0) leads to it" } ?? "")
        let restart =
            "restart the nodes of the unwanted one with --seeds, without --expect and with an empty"
            + " data directory"
        guard !nodes.contains(where: { $0.isOtherHalf(of: context.gossip.clusterID) }) else {
            return "\(fact); \(restart)"
        }
        return "\(fact); if it is another deployment, correct the seeds or move the member that had"
            + " the address, and give each its own --cluster; otherwise \(restart)"
    }
}

extension Stranger {
    /// Whether this node's cluster and the stranger's belong to one deployment. Forks share the
    /// high half of their ID.
    fileprivate func isOtherHalf(of own: NodeID) -> Bool {
        clusterID.high == own.high || hasSameSeeds || isRestartedSeed
    }

    /// Of two clusters with one size, that with more epochs is likely the older.
    fileprivate var rank: (UInt16, UInt64, NodeID) { (theirs.size, theirs.epoch, clusterID) }

    fileprivate func outranks(_ own: NodeID) -> Bool { rank > (ours.size, ours.epoch, own) }
}

extension RivalCluster {
    fileprivate init(_ stranger: Stranger) {
        self.init(
            id: stranger.clusterID, size: stranger.theirs.size,
            isDisposable: stranger.theirs.isDisposable)
    }
}
