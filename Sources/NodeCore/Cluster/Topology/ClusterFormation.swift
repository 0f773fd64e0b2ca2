package import GrepvineDistCore
package import GrepvineGossip
import GrepvineStorage
import GrepvineTransport

/// Forms a new cluster, or finds and joins an existing one (rule P5).
///
/// Methods that produce a topology return it; `Node.adopt` applies it to the affected components.
///
/// Among the clusters that it finds, a node prefers an equal seed list, then the most seeds, and
/// then the cluster whose own seeds lead to the fewest further nodes. A member whose connection it
/// refuses sends it a summary only if the refusal has the expected name. An empty node at the
/// address of a dead member would otherwise join, although none of its seeds leads there.
package struct ClusterFormation {
    /// Random generator for new cluster IDs, and for the random seed with which the node restarts
    /// when it replaces a dead member.
    package var generator: SeededGenerator
    /// See `MemberMetadata.viewDigest`; 0 until the expected number of nodes is visible. Nodes that
    /// gossip the same hash before they have a cluster see one another.
    private(set) var view: UInt64 = 0
    /// When the topology was last requested from each peer.
    private var lastPullAt: [NodeID: Instant] = [:]
    /// The topology of a cluster that was formed without this node.
    private var foreignTopology: Topology?
    /// When a peer has last sent `foreignTopology`.
    private var foreignTopologySeenAt = Instant.start
    /// Since when this node has known of a cluster that it may join, while it follows none.
    private var clusterFoundAt: Instant?
    /// When the cluster that this node follows has last had a live member with its topology.
    private var clusterSeenAt: Instant?
    /// The seeds that serve only to join again. Their addresses may later belong to strangers.
    package var temporarySeeds: [GrepvineAddress] = []
    /// Whether the node stops or starts again because the cluster has removed it.
    private var isRemoved = false
    /// When enough nodes to form a cluster became visible.
    private var enoughNodesSince: Instant?
    /// The latest diagnoses of unresponsive seeds.
    private var seedDiagnoses: [SeedDiagnosis] = []
    /// Whether the last logged status said that the cluster was formed without this node, and when
    /// to log the status again.
    private var statusLog: (isOutside: Bool, again: Instant)?

    package init(generator: SeededGenerator) { self.generator = generator }

    /// How long the expected nodes wait for unresponsive seeds before they form a cluster without
    /// them.
    private static let seedGracePeriod = Duration.seconds(5)

    /// The `view` of a node without `expectedNodes`. All hashes are odd.
    private static let onlyJoins: UInt64 = 2

    /// Forms a single-node cluster if no seeds are configured.
    package mutating func formAlone(_ context: NodeContext) -> Topology? {
        context.configuration.seeds.isEmpty ? form([Member(own: context)], context) : nil
    }

    /// Forms the cluster if the expected number of nodes see one another and this node has the
    /// lowest ID. Does nothing if this node has found a cluster that it may join.
    package mutating func formIfReady(_ context: NodeContext, _ replica: LocalReplica)
        -> Topology?
    {
        guard context.topology == nil else { return nil }
        guard context.gossip.clusterID == NodeID.none, clusterFoundAt == nil else { return nil }
        guard let expected = context.configuration.expectedNodes else {
            view = Self.onlyJoins
            updateMetadata(context, replica)
            return nil
        }
        let alive = context.gossip.members.filter { $0.id != context.id && $0.liveness == .alive }
        let others = alive.filter(Self.mayFound)
        let ids = (others.map(\.id) + [context.id]).sorted()
        let isComplete = ids.count >= expected && missingInitialMembers(context).isEmpty
        view = isComplete ? Self.view(of: ids) : 0
        updateMetadata(context, replica)
        enoughNodesSince = view == 0 ? nil : enoughNodesSince ?? context.now.instant
        guard view != 0, ids.first == context.id,
            others.allSatisfy({ $0.metadata.viewDigest == view }), !waits(for: alive, context)
        else { return nil }
        let members = [Member(own: context)] + others.map { Member($0) }
        return form(members.sorted { $0.id < $1.id }, context)
    }

    /// Whether a node has no cluster and may take part in forming one.
    private static func mayFound(_ member: MemberSnapshot) -> Bool {
        member.metadata.clusterID == NodeID.none && member.metadata.viewDigest != onlyJoins
    }

    private func missingInitialMembers(_ context: NodeContext) -> [String] {
        let names = context.gossip.members.filter { $0.liveness == .alive }.flatMap {
            [$0.name, ClientEndpoint.process(in: $0.metadata)]
        }
        return context.configuration.initialMembers.filter { !names.contains($0) }
    }

    /// Whether to delay forming the cluster for seed nodes that do not respond, for the settings of
    /// the other nodes, or for a visible cluster that may have this node as a member.
    private func waits(for others: [MemberSnapshot], _ context: NodeContext) -> Bool {
        guard let since = enoughNodesSince, context.now.instant < since + Self.seedGracePeriod
        else { return false }
        if !context.gossip.strangers.isEmpty { return true }
        if others.contains(where: { context.flagValues(of: $0.id) == nil }) { return true }
        return !context.gossip.unreachableSeeds.isEmpty
    }

    /// Whether this node has found a cluster and asks to be admitted as a new member.
    package func wantsToJoin(_ context: NodeContext) -> Bool {
        foreignTopology != nil && context.topology == nil && context.configuration.replaces == nil
            && replacementTarget(context) == nil
            && Self.refusalToJoin(foreignTopology, context) == nil
    }

    /// Why no node joins a cluster whose only process has neither seeds, a data directory nor a name
    /// of its own; nil for other clusters. After a restart that process could not be told from a
    /// stranger at its address, and would serve as a second cluster (rule P5).
    package static func refusalToJoin(_ cluster: Topology?, _ context: NodeContext) -> String? {
        guard let members = cluster?.members, let first = members.first else { return nil }
        let isUnnamed = members.allSatisfy {
            guard let metadata = context.gossip.member($0.id)?.metadata else { return false }
            return metadata.isDiskless && metadata.seedDigest == 0 && metadata.isNamedByHost
        }
        guard isUnnamed else { return nil }
        return
            "not joining \(first.name), which has no --seeds, --data or --name, and could return as a"
            + " second cluster; restart all nodes with the same --seeds and --expect"
    }

    /// What a node without a topology waits for, if it becomes a member without an operator's help.
    package enum Admission: Equatable {
        /// It has found a cluster, or enough nodes to form one.
        case topology
        /// The rebalance that began in this epoch must finish first.
        case rebalance(epoch: UInt64)
        /// It joins in the epoch after this one, or replaces a dead member.
        case decision(after: UInt64)
    }

    /// The admission that this node can expect; nil if it is a member or cannot join as things are.
    package func expectedAdmission(_ context: NodeContext) -> Admission? {
        guard context.topology == nil, !context.configuration.staysOut else { return nil }
        guard let cluster = foreignTopology else {
            let isFound = clusterFoundAt != nil || context.gossip.clusterID != NodeID.none
            return isFound || enoughNodesSince != nil ? .topology : nil
        }
        if let member = replacementTarget(context) {
            let seen = context.gossip.member(member.id)
            let isGone = seen?.liveness != .alive || seen?.address == context.configuration.address
            return isGone ? .decision(after: cluster.epoch) : nil
        }
        guard wantsToJoin(context), cluster.settings.values["auto-join"] != "off" else {
            return nil
        }
        return cluster.plan.map { .rebalance(epoch: $0.epoch) } ?? .decision(after: cluster.epoch)
    }

    /// Makes a node without a topology follow the cluster that it has found, or gives up one that
    /// has vanished. Must be called periodically, and when a stranger is seen.
    ///
    /// A cluster has vanished when it has had no live member for `seedGracePeriod`. A node that
    /// waits to be admitted to one that changes its ID takes the new ID with the first topology
    /// that lists it.
    package mutating func chooseCluster(_ context: NodeContext) {
        guard context.topology == nil else { return }
        let now = context.now.instant
        guard context.gossip.clusterID == NodeID.none else {
            let seenAt = context.gossip.clusterSize > 0 ? now : clusterSeenAt ?? now
            clusterSeenAt = seenAt
            if seenAt + Self.seedGracePeriod <= now { follow(NodeID.none, context) }
            return
        }
        guard let best = Self.bestCluster(among: context.gossip.strangers) else {
            clusterFoundAt = nil
            return
        }
        let foundAt = clusterFoundAt ?? now
        clusterFoundAt = foundAt
        if foundAt + Self.delay(beforeFollowing: best, context) <= now {
            follow(best.clusterID, context)
        }
    }

    /// Returns a node of the cluster that this node should join (rule P5). Its seeds must lead
    /// there, or the cluster must have its name as a member. If all seed nodes have restarted,
    /// their seeds lead only to each other, and they recognise their cluster by its seeds.
    private static func bestCluster(among strangers: [Stranger]) -> Stranger? {
        func preference(_ stranger: Stranger) -> [Int] {
            let seeds = Int(stranger.ours.seedsInReceiversCluster)
            return [
                stranger.hasEqualSeedDigest ? 1 : 0, stranger.seed == nil ? 0 : 1, seeds,
                // An outdated record leads to one node of a cluster whose own seeds lead to many.
                seeds - Int(stranger.theirs.ownSeeds), stranger.theirs.isReceiverMember ? 1 : 0,
                Int(stranger.theirs.size),
            ]
        }
        return strangers.filter { $0.seed != nil || $0.theirs.isReceiverMember || $0.hasSameSeeds }
            .sorted { $0.clusterID > $1.clusterID }
            .max { preference($0).lexicographicallyPrecedes(preference($1)) }
    }

    /// How long to wait for the other seeds, because the first answer may be from a stranger at a
    /// reused address. A node that knows others also waits, in case they have just formed the
    /// cluster together with it. It then gets the topology, and keeps its connections.
    private static func delay(beforeFollowing stranger: Stranger, _ context: NodeContext)
        -> Duration
    {
        let gossip = context.configuration.gossip
        guard context.gossip.haveAllSeedsAnswered else {
            let isLikely = stranger.seed != nil && stranger.hasEqualSeedDigest
            return isLikely ? gossip.probeTimeout : gossip.probeInterval * 2
        }
        return context.gossip.isIsolated ? .zero : gossip.probeTimeout
    }

    /// Makes this node gossip with the cluster, and take its topology and no other.
    package mutating func follow(_ clusterID: NodeID, _ context: NodeContext) {
        context.follow(cluster: clusterID)
        foreignTopology = nil
        clusterFoundAt = nil
        clusterSeenAt = nil
        enoughNodesSince = nil
        lastPullAt = [:]
    }

    /// Hashes a seed list, whatever its order; 0 if it is empty.
    private static func digest(of seeds: [GrepvineAddress]) -> UInt64 {
        guard !seeds.isEmpty else { return 0 }
        let text = Array(Set(seeds.map(\.description)).sorted().joined(separator: ",").utf8)
        return FastHash.hash(text.span.bytes, secret: 0) | 1
    }

    /// Hashes sorted node IDs to a non-zero value.
    private static func view(of ids: [NodeID]) -> UInt64 {
        ids.reduce(0x51) { FastHash.fold($0 ^ $1.high, $1.low ^ 0xe703_7ed1_a0b4_28db) } | 1
    }

    private mutating func form(_ members: [Member], _ context: NodeContext) -> Topology {
        invariant(
            context.topology == nil && members.first?.id == context.id, rule: "P5",
            "a node forms a cluster, although it has one or is not the first founder")
        let clusterID = NodeID(high: generator.next(), low: generator.next())
        // The highest replication factor wins, so that no node gets fewer copies than it asked for.
        let peers = context.peers
        let replicas = members.compactMap { peers[$0.id]?.report?.settings.replicas }
            .reduce(context.configuration.replicas, max)
        // Without the flags of all members, the rebalancer adds the settings later.
        let flags = members.compactMap { context.flagValues(of: $0.id) }
        var settings =
            flags.count == members.count ? ClusterSettings(flags: flags) : ClusterSettings()
        settings.digestSecret = context.configuration.secret.derived(for: "digests")
        let topology = Topology.initial(
            cluster: context.configuration.cluster, clusterID: clusterID, members: members,
            replicas: replicas, settings: settings)
        context.log(
            .info, "cluster-formed",
            [
                "cluster": .text(context.configuration.cluster), "id": .text("\(clusterID)"),
                "members": .count(members.count),
            ])
        return topology
    }
}

extension Member {
    fileprivate init(own context: NodeContext) {
        let configuration = context.configuration
        self.init(
            id: context.id, name: configuration.name, address: configuration.address,
            respPort: configuration.respPort, httpPort: configuration.httpPort,
            bootEpoch: context.bootEpoch, zone: configuration.zone, host: configuration.host,
            weight: configuration.weight)
        process = configuration.process
    }

    package init(_ view: MemberSnapshot) {
        self.init(
            id: view.id, name: view.name, address: view.address,
            respPort: view.metadata.respPort, httpPort: view.metadata.httpPort,
            bootEpoch: view.bootEpoch, zone: view.metadata.zone, host: view.metadata.host,
            weight: view.metadata.weight)
        process = ClientEndpoint.process(in: view.metadata)
    }
}

/// Discovery and adoption of newer topologies (rule P4).
extension ClusterFormation {
    /// Whether `new` is a newer topology of this node's cluster that this node can adopt. A node
    /// that it leaves out adopts it only after it has given up all of its partitions.
    package mutating func accepts(_ new: Topology, _ context: NodeContext) -> Bool {
        if let current = context.topology {
            // Survivors that bypass the council change the low half of the ID.
            let isFork =
                context.configuration.rebalance.autoRemoveQuorum == .any
                && new.clusterID.high == current.clusterID.high && new.member(context.id) != nil
            guard new.clusterID == current.clusterID || isFork else {
                context.log(
                    .error, "foreign-cluster",
                    [
                        "local_id": .text("\(current.clusterID)"),
                        "remote_id": .text("\(new.clusterID)"),
                    ])
                return false
            }
            if new.epoch == current.epoch, new.digest != current.digest {
                let hint =
                    "a peer has another topology for this epoch, as after remove --force on both"
                    + " sides of a network partition; stop the nodes of one side"
                context.log(
                    .error, "topology-diverged",
                    ["epoch": .count(Int(clamping: new.epoch)), "hint": .text(hint)])
            }
            guard new.epoch > current.epoch else { return false }
        } else if new.clusterID != context.gossip.clusterID {
            // Only its founders get a topology before they follow its cluster, and the nodes that
            // were waiting to be admitted when survivors bypassed the council.
            let followed = context.gossip.clusterID
            guard followed == NodeID.none || followed.high == new.clusterID.high,
                new.member(context.id) != nil
            else { return false }
        } else if let known = foreignTopology, known.epoch > new.epoch, !isForgotten(known, context)
        {
            // A member that lags behind may still list this node, which has left since.
            return false
        }
        guard new.cluster == context.configuration.cluster else { return false }
        guard new.position(of: context.id) == nil else { return true }
        guard let current = context.topology else {
            observeCluster(new, context)
            return false
        }
        let isDismissed = current.member(context.id).map { $0.state != .leaving } ?? false
        guard current.partitions(ownedBy: context.id).isEmpty,
            !isDismissed || !context.mayMembersBeDisposable
        else {
            handleRemoval(from: current, by: new, context)
            return false
        }
        return true
    }

    /// Whether all members of `foreignTopology` have restarted, and taken an earlier epoch from a
    /// node that had missed the later ones. Their gossip may lag, but their replies do not.
    private func isForgotten(_ known: Topology, _ context: NodeContext) -> Bool {
        guard foreignTopologySeenAt + Self.seedGracePeriod <= context.now.instant else {
            return false
        }
        return known.members.allSatisfy { member in
            guard let seen = context.gossip.member(member.id) else { return false }
            return seen.liveness == .alive && seen.metadata.topologyEpoch < known.epoch
        }
    }

    /// Handles a removal that happened while this node was away. A disposable node joins again. Any
    /// other stops, and its records stay on disk, because they may be the last copy of partitions
    /// that the cluster has given up.
    private mutating func handleRemoval(
        from topology: Topology, by new: Topology, _ context: NodeContext
    ) {
        guard !isRemoved else { return }
        isRemoved = true
        let wasLeaving = topology.member(context.id)?.state == .leaving
        if !wasLeaving, context.mayMembersBeDisposable {
            context.log(.warning, "rejoining", ["reason": "the cluster has removed this node"])
            return context.perform(.rejoin(through: new.members.map(\.address)))
        }
        let reason =
            "node \(context.configuration.name) is no longer a member of cluster"
            + " \(topology.cluster); to join again, start it with an empty data directory"
        context.log(wasLeaving ? .info : .error, "member-removed", ["reason": .text(reason)])
        context.perform(wasLeaving ? .shutDown : .halt(reason))
    }

    /// Replaces the topology by one that `accepts` has approved.
    package mutating func switchTopology(
        to new: Topology, _ context: NodeContext, _ replica: LocalReplica
    ) {
        if let old = context.topology {
            invariant(
                new.clusterID.high == old.clusterID.high, rule: "P5",
                "a member of \(old.clusterID) takes its data to \(new.clusterID)")
        }
        let isFirst = context.topology == nil
        let isFirstBoot = new.member(context.id)?.bootEpoch == context.bootEpoch
        context.adopt(new)
        if context.isSoleOwner { replica.partitions.endWaitForTime() }
        // A restart has interrupted a transaction, whose locks must hold until it is resolved.
        if isFirst, !replica.promises.isEmpty { context.endSoleOwnership() }
        context.updateGossip { gossip, _ in gossip.removeSeeds(temporarySeeds) }
        self = ClusterFormation(generator: generator)
        context.log(
            isFirst || new.plan == nil ? .info : .debug, "topology-adopted",
            ["epoch": .count(Int(clamping: new.epoch)), "members": .count(new.members.count)])
        context.updateGossip { gossip, now in
            gossip.hasMoved = new.member(context.id)?.address != context.configuration.address
            gossip.pin(new.members.map(\.id))
            gossip.restoreMembers(new.members.map(Self.placeholderUpdate), now: now)
            guard new.epoch > gossip.members.map(\.metadata.topologyEpoch).max() ?? 0 else {
                return
            }
            let announcement = TopologyAnnouncement(
                clusterID: new.clusterID, epoch: new.epoch, digest: new.digest)
            gossip.broadcast(.topology, announcement.wireBytes, now: now)
        }
        context.updatePeers()
        if !context.isSoleOwner, !replica.store.hasVersionHistory {
            // Choose the timestamp after which this replica's history of overwritten versions is
            // complete. A previous boot may have accepted timestamps that are still in the future
            // (rule V3), but there was none if this boot formed or joined the cluster.
            if isFirst, isFirstBoot {
                replica.startHistory(after: HybridTimestamp(rawValue: 0))
            } else if replica.partitions.hasTopology {
                // This node was the only member until now, so it has seen every write.
                replica.startHistory(after: context.clock.latest)
            } else {
                replica.startHistoryAfterRestart(context)
            }
        }
    }

    /// A membership update that marks a member as dead until gossip hears from it. Dead members are
    /// still probed at their last address, so halves of a cluster that started apart find each
    /// other (rule S3).
    private static func placeholderUpdate(_ member: Member) -> MembershipUpdate {
        MembershipUpdate(
            id: member.id, name: member.name, address: member.address,
            state: MemberState(bootEpoch: 0, incarnation: 0, liveness: .dead))
    }

    /// Requests the topology from each live member that gossips a newer one.
    package mutating func pullNewerTopology(_ context: NodeContext) {
        for member in context.gossip.members
        where member.id != context.id && member.liveness == .alive {
            let theirs = member.metadata.clusterID
            guard theirs != NodeID.none else { continue }
            if let topology = context.topology {
                guard theirs == topology.clusterID, member.metadata.topologyEpoch > topology.epoch
                else { continue }
            }
            pullTopology(from: member.id, context)
        }
    }

    package mutating func pullTopology(from peer: NodeID, _ context: NodeContext) {
        let lastPull = lastPullAt[peer] ?? .start
        guard context.peers[peer]?.isConnected == true,
            context.now.instant >= lastPull + context.timeouts.retry
        else { return }
        lastPullAt[peer] = context.now.instant
        _ = context.send(.topologyPull, context.nextID(), to: peer)
    }

    /// Allows an immediate new topology request to the peer, after it has replied or disconnected.
    package mutating func stopWaiting(for peer: NodeID) { lastPullAt[peer] = nil }

    package mutating func linkUp(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica) {
        if context.topology == nil {
            pullNewerTopology(context)
        } else {
            context.sendTopology(to: peer)
        }
    }

    package mutating func linkDown(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica)
    { stopWaiting(for: peer) }

    /// Pulls the topology from a member that announces a newer epoch (rule S5). Broadcasts of
    /// unknown kinds are ignored.
    package mutating func handle(_ broadcast: GossipBroadcast, _ context: NodeContext) {
        let payload = broadcast.payload
        var body = payload.span.bytes
        guard broadcast.kind == .topology,
            let announcement = try? body.read(TopologyAnnouncement.self),
            let topology = context.topology, announcement.clusterID == topology.clusterID,
            announcement.epoch > topology.epoch
        else { return }
        pullTopology(from: broadcast.origin.id, context)
    }

    /// Refreshes the metadata that this node gossips about itself.
    package func updateMetadata(_ context: NodeContext, _ replica: LocalReplica) {
        var metadata = context.gossip.metadata
        metadata.respPort = context.configuration.respPort
        metadata.httpPort = context.configuration.httpPort
        metadata.zone = context.configuration.zone
        metadata.host = context.configuration.host
        metadata.weight = context.configuration.weight
        metadata.minProtocolVersion = ProtocolVersion.betweenNodes.lowerBound
        metadata.maxProtocolVersion = ProtocolVersion.betweenNodes.upperBound
        metadata.clusterID = context.topology?.clusterID ?? NodeID.none
        metadata.topologyEpoch = context.topology?.epoch ?? 0
        metadata.topologyDigest = context.topology?.digest ?? 0
        metadata.extra = ClientEndpoint(context.configuration).extra(
            process: context.configuration.process)
        metadata.viewDigest = view
        metadata.seedDigest = Self.digest(of: context.configuration.configuredSeeds)
        metadata.isDiskless = !replica.isPersistent
        metadata.evictsAnyKey = context.limits.eviction == .s3fifo
        metadata.isNamedByHost = context.configuration.isNamedByHost
        metadata.recovering = UInt16(
            max(replica.recoveringCount, replica.partitions.isSuspended ? 1 : 0))
        guard metadata != context.gossip.metadata else { return }
        context.updateGossip { $0.update(metadata: metadata, now: $1) }
    }
}

extension Topology {
    package func partitionsChanged(since old: Topology) -> PartitionSet {
        // Equal indexes name equal owners only while the members stay the same.
        let hasSameMembers = members.map(\.id) == old.members.map(\.id)
        return PartitionSet(
            Partition.all.filter {
                guard changedAt($0) <= old.epoch else { return true }
                return hasSameMembers
                    ? ownerIndexes(of: $0) != old.ownerIndexes(of: $0)
                    : owners(of: $0) != old.owners(of: $0)
            })
    }
}

/// Member replacement. A node that finds a cluster formed without it replaces a dead member: the
/// one named by `--replace`, or else the one with the same name (rule S1).
///
/// The node takes over the member's ID with a higher boot epoch and an empty store. It recovers
/// from the other owners before it counts towards a quorum (rule R5), and messages from the
/// previous boot are rejected.
extension ClusterFormation {
    /// Records the topology of the cluster that this node follows, and is not a member of.
    private mutating func observeCluster(_ cluster: Topology, _ context: NodeContext) {
        foreignTopology = cluster
        foreignTopologySeenAt = context.now.instant
        // Probe the members that gossip has not heard from, so that a live one is not mistaken for
        // dead.
        context.updateGossip {
            $0.restoreMembers(cluster.members.map(Self.placeholderUpdate), now: $1)
        }
    }

    /// The member that this node would replace, whether it is dead or alive.
    func replacementTarget(_ context: NodeContext) -> Member? {
        guard let members = foreignTopology?.members else { return nil }
        for name in [context.configuration.replaces, context.configuration.name].compactMap(\.self)
        {
            // Prefer the gossiped name: a member that was replaced before may have a different name
            // than the topology records.
            let found =
                members.first { context.gossip.member($0.id)?.name == name }
                ?? members.first { $0.name == name }
            if let found { return found }
        }
        return nil
    }

    /// The member that this node would replace, once it has been dead or departed for two gossip
    /// probe intervals; nil until then.
    private func replaceableMember(_ context: NodeContext) -> Member? {
        let now = context.now.instant
        guard let member = replacementTarget(context), let seen = context.gossip.member(member.id)
        else {
            return nil
        }
        // A member at this node's own address cannot still be running.
        guard seen.address != context.configuration.address else { return member }
        let isGone = seen.liveness == .dead || seen.liveness == .left
        return isGone && seen.since + context.configuration.gossip.probeInterval * 2 <= now
            ? member : nil
    }

    /// The state with which this node must restart to replace a dead member; nil if no member can
    /// be replaced yet.
    package func replacementState(_ context: NodeContext) -> PersistedNodeState? {
        guard let member = replaceableMember(context) else { return nil }
        let known = max(member.bootEpoch, context.gossip.member(member.id)?.bootEpoch ?? 0)
        let started = UInt64(max(1, context.now.wall.milliseconds))
        context.log(
            .warning, "member-replaced",
            [
                "member": .text(context.gossip.member(member.id)?.name ?? member.name),
                "id": .of(member.id),
                "address": .of(context.gossip.member(member.id)?.address ?? member.address),
                "by": .text(context.configuration.name),
            ])
        return PersistedNodeState(
            id: member.id, bootEpoch: max(started, known + 1), topology: foreignTopology)
    }
}

/// Status messages of a node without a topology, for `/readyz`, client errors and the log.
extension ClusterFormation {
    /// The error message for requests to a node without a topology.
    package func notReadyMessage(_ context: NodeContext) -> String {
        guard !context.configuration.staysOut else {
            return "this node has left the cluster, and joins again only with another --join-id"
        }
        return "this node has not joined a cluster yet: \(statusMessage(context))"
    }

    /// Describes what the node is waiting for and what the operator can do about it.
    func statusMessage(_ context: NodeContext) -> String {
        if let cluster = foreignTopology { return nonMemberStatus(cluster, context) }
        let silent = seedDiagnoses.map { "; \($0.seed): \($0.text)" }.joined()
        guard let expected = context.configuration.expectedNodes else {
            return "looking for cluster \(context.configuration.cluster) at its seeds" + silent
        }
        let missing = missingInitialMembers(context)
        guard missing.isEmpty else {
            return "looking for cluster \(context.configuration.cluster), or for"
                + " \(missing.shortList) to form it" + silent
        }
        let seen = context.gossip.members.filter {
            $0.liveness == .alive && Self.mayFound($0)
        }.map(\.name)
        return "waiting until \(expected) nodes see one another; this one sees \(seen.count)"
            + " (\(seen.shortList))" + silent
    }

    private func nonMemberStatus(_ cluster: Topology, _ context: NodeContext) -> String {
        let configuration = context.configuration
        if let replaced = replacementTarget(context), let seen = context.gossip.member(replaced.id)
        {
            let member = "\(seen.name) at \(seen.address)"
            guard seen.liveness == .alive else {
                return "about to replace the dead member \(member)"
            }
            return
                "node \(configuration.name) at \(configuration.address) is waiting to"
                + " replace member \(member), which is still alive; stop that member, or"
                + " give this node a different name"
        }
        if let refusal = Self.refusalToJoin(foreignTopology, context) { return refusal }
        let down = cluster.members.filter { context.gossip.member($0.id)?.liveness != .alive }
            .map { context.gossip.member($0.id)?.name ?? $0.name }
        let prefix = "cluster \(cluster.cluster) has no member called \(configuration.name)"
        guard configuration.replaces == nil else {
            return "\(prefix), and has no member to replace of the name given with --replace"
                + (down.isEmpty ? "" : " (down: \(down.shortList))")
        }
        let waiting =
            cluster.plan == nil
            ? "waiting to be admitted (see grepvine topology)"
            : "waiting for its current rebalance to finish"
        guard !down.isEmpty else { return "\(prefix); \(waiting)" }
        return "\(prefix); \(waiting); to replace a lost member instead, start this node with"
            + " --replace NAME (down: \(down.shortList))"
    }

    /// Logs the status every 30 seconds, after diagnosing any unresponsive seeds. The first warning
    /// comes after 10 seconds, or immediately if this node cannot join the cluster it has found.
    package mutating func logStatusIfDue(_ context: NodeContext) {
        let isOutside = foreignTopology != nil
        if statusLog?.isOutside != isOutside {
            let delay = isOutside && !wantsToJoin(context) ? Duration.zero : .seconds(10)
            statusLog = (isOutside, context.now.instant + delay)
        }
        guard let again = statusLog?.again, again <= context.now.instant else { return }
        statusLog = (isOutside, context.now.instant + .seconds(30))
        let silent = isOutside ? [] : context.gossip.unreachableSeeds
        guard silent.isEmpty else { return context.perform(.diagnoseSeeds(silent)) }
        handleSeedsDiagnosed([], context)
    }

    /// Logs the status together with the diagnoses of unresponsive seeds.
    package mutating func handleSeedsDiagnosed(
        _ diagnoses: [SeedDiagnosis], _ context: NodeContext
    ) {
        guard context.topology == nil else { return }
        self.seedDiagnoses = []
        let name =
            foreignTopology != nil
            ? "not-a-member" : context.gossip.isIsolated ? "seeds-unreachable" : "no-cluster-yet"
        var event = LogEvent(.warning, name, ["hint": .text(statusMessage(context))])
        for diagnosis in diagnoses { event.add("\(diagnosis.seed)", .text(diagnosis.text)) }
        self.seedDiagnoses = diagnoses
        context.perform(.log(event))
    }
}

extension [String] {
    /// The first eight names, comma-separated, for use in messages.
    package var shortList: String { prefix(8).joined(separator: ", ") + (count > 8 ? ", …" : "") }
}
