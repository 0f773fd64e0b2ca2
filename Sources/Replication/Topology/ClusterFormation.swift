package import GrepvineDistCore
package import GrepvineGossip

/// Forms a new cluster, or finds and joins an existing one (rule P5).
///
/// Methods that produce a topology return it; `Node.adopt` applies it to the affected components.
package struct ClusterFormation {
    /// Random generator for new cluster IDs, and for the random seed with which the node restarts
    /// when it replaces a dead member.
    package var generator: SeededGenerator
    /// Hash of the IDs of all visible nodes without a topology; 0 until the expected number is
    /// visible. Nodes that gossip the same hash see one another.
    var view: UInt64 = 0
    /// When the topology was last requested from each peer.
    var lastPullAt: [NodeID: Instant] = [:]
    /// The topology of a cluster that was formed without this node.
    var foreignTopology: Topology?
    /// Whether the node is stopping because the cluster has removed it.
    var isRemoved = false
    /// When enough nodes to form a cluster became visible.
    var enoughNodesSince: Instant?
    /// The latest diagnoses of unresponsive seeds.
    var seedDiagnoses: [SeedDiagnosis] = []
    /// Whether the last logged status said that the cluster was formed without this node, and when
    /// to log the status again.
    var statusLog: (isOutside: Bool, again: Instant)?

    package init(generator: SeededGenerator) { self.generator = generator }

    /// How long the expected nodes wait for unresponsive seeds before they form a cluster without
    /// them.
    private static let seedGracePeriod = Duration.seconds(5)

    /// Forms a single-node cluster if no seeds are configured.
    package mutating func formAlone(_ context: inout NodeContext) -> Topology? {
        context.configuration.seeds.isEmpty ? form([context.ownMember], &context) : nil
    }

    /// Forms the cluster if the expected number of nodes see one another and this node has the
    /// lowest ID. Does nothing if a visible node already belongs to a cluster.
    package mutating func formIfReady(
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    )
        -> Topology?
    {
        guard context.topology == nil, let expected = context.configuration.expectedNodes else {
            return nil
        }
        let others = context.gossip.members.filter { $0.id != context.id && $0.liveness == .alive }
        guard others.allSatisfy({ $0.metadata.clusterID == NodeID.none }) else { return nil }
        let ids = (others.map(\.id) + [context.id]).sorted()
        let isComplete = ids.count >= expected && missingInitialMembers(context).isEmpty
        view = isComplete ? Self.view(of: ids) : 0
        updateMetadata(&context, replica)
        enoughNodesSince = view == 0 ? nil : enoughNodesSince ?? context.now.instant
        guard view != 0, ids.first == context.id,
            others.allSatisfy({ $0.metadata.viewDigest == view }), !waits(for: others, context)
        else { return nil }
        let members = [context.ownMember] + others.map { Member($0) }
        return form(members.sorted { $0.id < $1.id }, &context)
    }

    /// The initial members that this node does not see alive.
    func missingInitialMembers(_ context: borrowing NodeContext) -> [String] {
        let names = context.gossip.members.filter { $0.liveness == .alive }.flatMap {
            [$0.name, ClientEndpoint.process(in: $0.metadata)]
        }
        return context.configuration.initialMembers.filter { !names.contains($0) }
    }

    /// Whether to delay forming the cluster for seed nodes that do not respond, or for the settings
    /// of the other nodes. The grace period saves a rebalance right after the
    /// cluster has formed.
    private func waits(for others: [MemberSnapshot], _ context: borrowing NodeContext) -> Bool {
        guard let since = enoughNodesSince, context.now.instant < since + Self.seedGracePeriod
        else {
            return false
        }
        if others.contains(where: { context.flagValues(of: $0.id) == nil }) { return true }
        return !context.gossip.unreachableSeeds.isEmpty
    }

    /// Whether this node has found a cluster and asks to be admitted as a new member.
    package func wantsToJoin(_ context: borrowing NodeContext) -> Bool {
        foreignTopology != nil && context.topology == nil && context.configuration.replaces == nil
            && replacementTarget(context) == nil
    }

    /// Hashes sorted node IDs to a non-zero value.
    private static func view(of ids: [NodeID]) -> UInt64 {
        ids.reduce(0x51) { FastHash.fold($0 ^ $1.high, $1.low ^ 0xe703_7ed1_a0b4_28db) } | 1
    }

    private mutating func form(_ members: [Member], _ context: inout NodeContext) -> Topology {
        let clusterID = NodeID(high: generator.next(), low: generator.next())
        // The highest replication factor wins, so that no node gets fewer copies than it asked for.
        let peers = context.peers
        let replicas = members.compactMap { peers[$0.id]?.report?.settings.replicas }
            .reduce(context.configuration.replicas, max)
        // Without the flags of all members, the rebalancer adds the settings later.
        let flags = members.compactMap { context.flagValues(of: $0.id) }
        let settings =
            flags.count == members.count ? ClusterSettings(flags: flags) : ClusterSettings()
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

extension NodeContext {
    /// This node as a member of a topology.
    fileprivate var ownMember: Member {
        var member = Member(
            id: id, name: configuration.name, address: configuration.address,
            respPort: configuration.respPort, httpPort: configuration.httpPort,
            bootEpoch: bootEpoch, zone: configuration.zone, host: configuration.host,
            weight: configuration.weight)
        member.process = configuration.process
        return member
    }
}

extension Member {
    package init(_ view: MemberSnapshot) {
        self.init(
            id: view.id, name: view.name, address: view.address,
            respPort: view.metadata.respPort, httpPort: view.metadata.httpPort,
            bootEpoch: view.bootEpoch, zone: view.metadata.zone, host: view.metadata.host,
            weight: view.metadata.weight)
        process = ClientEndpoint.process(in: view.metadata)
    }
}
