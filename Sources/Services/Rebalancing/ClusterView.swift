package import GrepvineDistCore
import GrepvineGossip
import GrepvineReplication

/// What one node knows about the members and the nodes that want to join, as the input for
/// planning changes of the topology.
package struct ClusterView {
    package let topology: Topology
    /// The members that this node reaches, including itself.
    package var reachable: Set<NodeID> = []
    /// The members that are still recovering lost data.
    var recovering: Set<NodeID> = []
    /// For each member that gossip has declared dead or departed, how long ago that was.
    var downFor: [NodeID: Duration] = [:]
    /// The latest report of each node, including this one.
    var reports: [NodeID: RebalanceReport] = [:]
    /// The nodes that wait to be admitted, sorted by ID.
    var candidates: [Member] = []
    /// The current names of members that have changed theirs since they joined.
    var renamed: [NodeID: String] = [:]
    /// The flags of the members that have reported them, until the cluster has settings.
    var flagValues: [NodeID: [String: String]] = [:]
    var plantedBugs = PlantedBugs()

    init(_ topology: Topology) { self.topology = topology }

    init(_ topology: Topology, reports: [NodeID: RebalanceReport], _ context: borrowing NodeContext)
    {
        (self.topology, self.reports) = (topology, reports)
        plantedBugs = context.configuration.plantedBugs
        for member in topology.members {
            let seen = context.gossip.member(member.id)
            if let seen, seen.name != member.name { renamed[member.id] = seen.name }
            if seen?.metadata.recovering ?? 0 > 0 { recovering.insert(member.id) }
            if topology.settings.version == 0 {
                flagValues[member.id] = context.flagValues(of: member.id)
            }
            if context.isReachable(member.id) {
                reachable.insert(member.id)
            } else if let seen, !seen.liveness.isLive {
                downFor[member.id] = context.now.instant - seen.since
            }
        }
        for (id, report) in reports.sorted(by: { $0.key < $1.key })
        where report.flags.contains(.wantsToJoin) && context.isReachable(id) {
            guard let seen = context.gossip.member(id), seen.liveness == .alive,
                seen.metadataVersion > 0, seen.metadata.clusterID == NodeID.none,
                !(topology.members + candidates).contains(where: {
                    $0.id == id || name(of: $0) == seen.name
                })
            else { continue }
            candidates.append(Member(seen))
        }
    }

    package func name(of member: Member) -> String { renamed[member.id] ?? member.name }

    /// The name by which commands refer to the member: that of its process, if it has several
    /// nodes.
    func unitName(of member: Member) -> String {
        member.process.isEmpty ? name(of: member) : member.process
    }

    func names(of ids: [NodeID]) -> String {
        ids.compactMap(topology.member).map(name).sorted().shortList
    }

    /// The members of the council that cannot vote, because they are unreachable or have restarted
    /// without their state.
    var missingVoters: [NodeID] {
        topology.council.filter {
            !reachable.contains($0) || reports[$0]?.flags.contains(.isVoter) == false
        }
    }

    package var hasCouncilMajority: Bool { missingVoters.count * 2 < topology.council.count }

    /// Returns the average of a reported size for one replica of a partition.
    func perPartition(_ size: (RebalanceReport) -> Int) -> Int {
        var (bytes, partitions) = (0, 0)
        for member in topology.members {
            guard let report = reports[member.id] else { continue }
            bytes += size(report)
            partitions += topology.partitions(ownedBy: member.id).count + report.copied.count
        }
        return bytes / max(1, partitions)
    }
}
