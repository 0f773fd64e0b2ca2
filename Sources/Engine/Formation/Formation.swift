import GrepvineDistCore
import GrepvineGossip

/// How a cluster begins, and how a node finds its own cluster again (P5).
///
/// What comes to a new topology returns it. `Node.adopt` takes it to all parts that it concerns.
struct Formation {
    /// For ids of new clusters, and the seed of a later life of this node.
    var generator: SeededGenerator
    /// Hash of the ids of all nodes without a topology that this node sees, once they are enough;
    /// 0 before. Nodes that gossip the same view see one another.
    var view: UInt64 = 0
    /// Peers that were asked for their topology, and when.
    var asked: [NodeID: Instant] = [:]
    /// A cluster that was formed without this node, and which does not count on it.
    var foreign: Topology?
    /// Since when there are enough nodes for a cluster.
    var enoughSince: Instant?
    /// Why seeds say nothing, as far as it was found out.
    var findings: [SeedFinding] = []
    /// When the log says again what this node waits for.
    var said: (isOutside: Bool, again: Instant)?

    /// How long enough nodes wait for silent seeds before they form a cluster without them.
    private static let patienceWithSeeds = Duration.seconds(5)

    /// A node without seeds is a cluster of one.
    mutating func formAlone(_ context: inout NodeContext) -> Topology? {
        context.configuration.seeds.isEmpty ? form([context.ownMember], &context) : nil
    }

    /// Forms the cluster when enough nodes see one another and this one has the lowest id. A node
    /// that sees a cluster joins it instead.
    mutating func considerForming(_ context: inout NodeContext, _ replica: borrowing LocalReplica)
        -> Topology?
    {
        guard context.topology == nil, let expected = context.configuration.expected else {
            return nil
        }
        let others = context.gossip.members.filter { $0.id != context.id && $0.liveness == .alive }
        guard others.allSatisfy({ $0.metadata.clusterID == NodeID.none }) else { return nil }
        let ids = (others.map(\.id) + [context.id]).sorted()
        view = ids.count >= expected ? Self.view(of: ids) : 0
        updateMetadata(&context, replica)
        enoughSince = view == 0 ? nil : enoughSince ?? context.now.instant
        guard view != 0, ids.first == context.id,
            others.allSatisfy({ $0.metadata.viewDigest == view }), !waitsForSeeds(context)
        else { return nil }
        let members = [context.ownMember] + others.map { Member($0) }
        return form(members.sorted { $0.id < $1.id }, &context)
    }

    /// Who is expected but not needed gets some seconds to come, too: later it would be too late
    /// for most.
    private func waitsForSeeds(_ context: borrowing NodeContext) -> Bool {
        guard let since = enoughSince, context.now.instant < since + Self.patienceWithSeeds else {
            return false
        }
        return !context.gossip.silentSeeds.isEmpty
    }

    /// A cluster of an even number of members, fewer than a key is to have owners, takes one more:
    /// every key gets another owner, none loses one, and as many as before make a quorum. So
    /// quorums of both topologies share an owner, and nobody has to wait for anybody. The first
    /// member decides, while all are there: otherwise the newcomer may be the successor of one.
    func considerAdmitting(_ context: inout NodeContext, _ replica: borrowing LocalReplica)
        -> Topology?
    {
        guard let topology = context.topology, topology.members.count < topology.replicas,
            topology.members.count.isMultiple(of: 2), topology.members[0].id == context.id,
            replica.unsynced == 0,
            topology.members.allSatisfy({
                context.isReachable($0.id) && context.gossip.member($0.id)?.metadata.recovering == 0
            })
        else { return nil }
        let settled = context.now.instant - context.configuration.gossip.probeInterval * 2
        let newcomer = context.gossip.members.first {
            $0.liveness == .alive && $0.since <= settled && $0.metadataVersion > 0
                && $0.metadata.clusterID == NodeID.none && topology.member($0.id) == nil
        }
        guard let newcomer else { return nil }
        var member = Member(newcomer)
        // None of its lives has held anything: it is filled first (R5).
        member.bootEpoch = 0
        context.log(
            .info, "member-admitted",
            ["member": .text(member.name), "id": .of(member.id), "address": .of(member.address)])
        return topology.changing(members: topology.members + [member])
    }

    /// Never 0.
    private static func view(of ids: [NodeID]) -> UInt64 {
        ids.reduce(0x51) { Mix.fold($0 ^ $1.high, $1.low ^ 0xe703_7ed1_a0b4_28db) } | 1
    }

    private mutating func form(_ members: [Member], _ context: inout NodeContext) -> Topology {
        let clusterID = NodeID(high: generator.next(), low: generator.next())
        let topology = Topology.forming(
            cluster: context.configuration.cluster, clusterID: clusterID, members: members,
            replicas: context.configuration.replicas)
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
        Member(
            id: id, name: configuration.name, address: configuration.address,
            respPort: configuration.respPort, httpPort: configuration.httpPort,
            bootEpoch: bootEpoch, zone: configuration.zone, host: configuration.host,
            weight: configuration.weight)
    }
}

extension Member {
    fileprivate init(_ view: MemberView) {
        self.init(
            id: view.id, name: view.name, address: view.address,
            respPort: view.metadata.respPort, httpPort: view.metadata.httpPort,
            bootEpoch: view.bootEpoch, zone: view.metadata.zone, host: view.metadata.host,
            weight: view.metadata.weight)
    }
}
