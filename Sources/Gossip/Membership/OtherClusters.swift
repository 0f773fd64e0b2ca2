import GrepvineDistCore

/// What this node knows about nodes outside its cluster, and what it tells them (rule P5).
///
/// A seed or the address of a dead member can lead to such a node. The two nodes then exchange
/// summaries, and the caller of `Membership` decides what follows from them.
struct OtherClusters {
    private var table = StrangerTable()
    /// When the latest ping that a first node has acknowledged was sent.
    private var firstNodeRunningAt: Instant?

    var isEmpty: Bool { table.entries.isEmpty }

    /// When the stranger was heard that has been silent for the longest.
    var oldestHeardAt: Instant? { table.entries.first?.heardAt }

    mutating func recordFirstNode(runningAt time: Instant) { firstNodeRunningAt = time }

    mutating func record(_ stranger: Stranger, _ seeds: inout SeedList) {
        table.record(stranger)
        seeds.forgetStrangers(except: table.entries)
    }

    mutating func expire(heardBefore time: Instant, _ seeds: inout SeedList) {
        guard !isEmpty else { return }
        table.remove(heardBefore: time)
        seeds.forgetStrangers(except: table.entries)
    }

    /// Forgets the sender of a datagram of this cluster as a stranger.
    mutating func forget(_ origin: PacketOrigin, _ seeds: inout SeedList) {
        guard !isEmpty else { return }
        table.remove(origin.id, at: origin.address)
        seeds.forgetStrangers(except: table.entries)
    }

    mutating func forgetAll() { table = StrangerTable() }

    /// The strangers that have a cluster, each with the summary that this node would send to it.
    func strangers(of home: Home) -> [Stranger] {
        let known = table.entries.filter { $0.theirs.size > 0 && $0.clusterID != home.clusterID }
        guard !known.isEmpty else { return [] }
        let own = home.summary
        return known.map { entry in
            var stranger = entry
            stranger.ours = addressed(own, of: home, to: entry.id, in: entry.clusterID)
            stranger.seed = home.seed(leadingTo: entry.id, in: entry.clusterID)
            return stranger
        }
    }

    /// Returns the summary of this node's cluster for a node of another one.
    func summary(of home: Home, for receiver: NodeID, in cluster: NodeID) -> ClusterSummary {
        addressed(home.summary, of: home, to: receiver, in: cluster)
    }

    private func addressed(
        _ own: ClusterSummary, of home: Home, to receiver: NodeID, in cluster: NodeID
    ) -> ClusterSummary {
        var summary = own
        let seedsInCluster = home.seedNodes(in: cluster)
        summary.seedsInReceiversCluster = UInt16(clamping: seedsInCluster.count)
        func namesakes(of node: NodeID) -> [MemberRecord] {
            let name = table.stranger(node, in: cluster)?.theirs.name
            return home.members.peers.filter {
                $0.id != home.node.id && ($0.id == node || $0.name == name)
            }
        }
        let formerSeeds = seedsInCluster.filter { !namesakes(of: $0).isEmpty }
        let successors = table.entries.filter {
            $0.clusterID == cluster && $0.succeedsMember
        }
        summary.formerMembers = UInt16(clamping: formerSeeds.union(successors.map(\.id)).count)
        summary.isReceiverFormerSeed = formerSeeds.contains(receiver)
        summary.isReceiverMember = namesakes(of: receiver).contains(where: \.isPinned)
        if seedsInCluster.contains(receiver),
            let stranger = table.stranger(receiver, in: cluster)
        {
            summary.isReceiverInPlaceOfFirstNode = mayBeLostFirstNode(stranger, own, home)
        }
        return summary
    }

    /// Whether a stranger to which a seed leads may be a first node that this cluster has lost.
    private func mayBeLostFirstNode(_ stranger: Stranger, _ own: ClusterSummary, _ home: Home)
        -> Bool
    {
        // A node that has run beside the first node is not its next start.
        if let firstNodeRunningAt, stranger.runningSince < firstNodeRunningAt { return false }
        let addresses = [
            stranger.address, home.seed(leadingTo: stranger.id, in: stranger.clusterID),
        ]
        let known = home.members.peers.filter {
            $0.id != home.node.id && $0.versionedMetadata.version > 0
        }
        let hasLost = known.contains {
            $0.isFirstNode && ($0.liveness != .alive || addresses.contains($0.address))
        }
        guard !hasLost else { return true }
        guard !known.contains(where: { addresses.contains($0.address) }) else { return false }
        // Nobody remembers the lost member after a day, or after all members have restarted. What
        // remains of a first node is that the cluster's seeds lead to none of its members.
        return own.seedDigest != 0 && own.ownSeeds == 0
    }
}

extension OtherClusters {
    /// This node's own cluster, as `Membership` knows it at one moment.
    struct Home {
        let node: MemberRecord
        let clusterID: NodeID
        let members: MemberTable
        let seeds: SeedList
        /// See the properties of `Membership` with these names.
        let addedSeeds: [GrepvineAddress]
        let hasMoved: Bool
    }

    /// What a stranger has to do with the dead member at whose address it has answered.
    enum Relation {
        /// The topology has the member, the stranger's cluster is a fork of this one, or the
        /// stranger is that member in a cluster to which a seed leads.
        case related
        /// The stranger may yet turn out to be the member.
        case undecided
        /// The stranger has taken the address for good.
        case unrelated
    }
}

extension OtherClusters.Home {
    private var configuredSeeds: [SeedList.Seed] {
        seeds.seeds.filter { !addedSeeds.contains($0.name ?? $0.address) }
    }

    /// Whether a configured seed leads to another cluster.
    var hasForeignSeed: Bool {
        configuredSeeds.contains { seed in
            guard case .stranger(_, let cluster)? = seed.responder else { return false }
            return cluster != NodeID.none && cluster != clusterID
        }
    }

    func relation(of stranger: Stranger, toDead member: MemberRecord) -> OtherClusters.Relation {
        let isNamesake = member.name == stranger.theirs.name
        if member.isPinned || stranger.clusterID.high == clusterID.high
            || isNamesake && !seedNodes(in: stranger.clusterID).isEmpty
        {
            return .related
        }
        // A node without a cluster may be the member, and so may a namesake while a seed may be
        // restarting.
        let mayBeMember =
            stranger.clusterID == NodeID.none
            || isNamesake && !seeds.unreachable(in: members).isEmpty
        return mayBeMember ? .undecided : .unrelated
    }

    /// The part of a summary that does not depend on its receiver.
    var summary: ClusterSummary {
        let formed = members.peers.filter(\.hasTopology).map(\.versionedMetadata.metadata)
        var summary = ClusterSummary(name: node.name)
        summary.size = UInt16(clamping: formed.count)
        summary.epoch = formed.map(\.topologyEpoch).max() ?? 0
        summary.isDisposable = formed.allSatisfy { $0.isDiskless && $0.evictsAnyKey }
        // A node that another deployment has lost to this cluster must not speak for it. Its seeds
        // differ from those of the members, or lead elsewhere although their text is equal.
        let known = members.peers.filter { $0.isPinned || $0.hasTopology }
        let digest = node.versionedMetadata.metadata.seedDigest
        let leadsElsewhere = hasForeignSeed
        let agreeing = known.count { member in
            let other = member.versionedMetadata.metadata
            return member.id == node.id
                || other.seedDigest == digest && other.hasForeignSeed == leadsElsewhere
        }
        if known.isEmpty || agreeing * 2 > known.count { summary.seedDigest = digest }
        var ownSeeds = Set(configuredSeeds.compactMap { $0.liveMember(in: members) })
        if seeds.entries(for: node.address).contains(where: { !addedSeeds.contains($0) }) {
            ownSeeds.insert(node.id)
        }
        summary.ownSeeds = UInt16(clamping: ownSeeds.count)
        if node.isFirstNode {
            let firstNodes = members.peers.count { $0.hasTopology && $0.isFirstNode }
            summary.firstNodes = UInt16(clamping: firstNodes)
        }
        summary.isSelfSeeded =
            !hasMoved && !leadsElsewhere
            && seeds.unreachable(in: members).allSatisfy(addedSeeds.contains)
        return summary
    }

    /// The nodes of another cluster to which the configured seeds lead.
    fileprivate func seedNodes(in cluster: NodeID) -> Set<NodeID> {
        var nodes: Set<NodeID> = []
        for case .stranger(let node, clusterID: cluster)? in configuredSeeds.map(\.responder) {
            nodes.insert(node)
        }
        return nodes
    }

    fileprivate func seed(leadingTo node: NodeID, in cluster: NodeID) -> GrepvineAddress? {
        let seed = seeds.seeds.first { $0.responder == .stranger(node, clusterID: cluster) }
        return seed.map { $0.name ?? $0.address }
    }
}
