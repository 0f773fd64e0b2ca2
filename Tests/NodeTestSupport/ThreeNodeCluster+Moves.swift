import GrepvineDistCore

@testable import GrepvineEngine
@testable import GrepvineNodeCore

/// Scripted changes of ownership, without transfers or the topology register.
extension ThreeNodeCluster {
    /// Returns a topology of epoch 3 in which all partitions have moved to the given nodes.
    ///
    /// - Parameter without: The index of a node that has left the cluster.
    func topology(ownedBy owners: [Int], without left: Int? = nil) -> Topology {
        guard let base = nodes[0].topology else { preconditionFailure("no topology") }
        let members = base.members.indices.filter { $0 != left }
        let row = owners.compactMap { members.firstIndex(of: $0) }.map { UInt16($0) }
        var state = RebalanceState()
        state.changedAt = Array(repeating: 3, count: Partition.count)
        guard let table = OwnerTable(uniform: Partition.all.flatMap { _ in row }),
            let topology = Topology(
                cluster: base.cluster, clusterID: base.clusterID, epoch: 3, replicas: row.count,
                members: members.map { base.members[$0] }, owners: table, rebalance: state)
        else { preconditionFailure("invalid owners \(owners)") }
        return topology
    }

    /// Returns the next topology, in which a partition is in the joint phase of a move from the
    /// second node to the first.
    func jointTopology(moving partition: Partition) -> Topology {
        guard let base = nodes[0].topology else { preconditionFailure("no topology") }
        var draft = TopologyDraft(base)
        draft.replan()
        draft.begin(
            PartitionMove(source: nodes[1].node.id, destination: nodes[0].node.id), of: partition)
        return draft.build()
    }

    /// Replaces the topology of the given nodes without notifying their components or peers.
    func install(_ topology: Topology, on indexes: [Int] = [0, 1, 2]) {
        for index in indexes { nodes[index].node.context.route(by: topology) }
    }

    /// Stores a value on the given nodes, which must own the key.
    func store(_ key: GrepvineKey, on indexes: [Int]) {
        let version = GrepvineVersion(clock: HybridTimestamp(TestNode.start), origin: 8)
        let record = Record(key: key, version: version, value: Array("v".utf8)).encoded()
        for index in indexes {
            _ = nodes[index].node.withReplica { $0.mergeEncoded(record, expected: nil, $1) }
        }
    }
}
