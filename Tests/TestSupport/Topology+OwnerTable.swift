package import GrepvineDistCore

extension Topology {
    /// Creates a topology in which all partitions have the same number of owners.
    ///
    /// - Parameter ownerTable: The concatenated preference lists, as indexes into `members`.
    package init?(
        cluster: String, clusterID: NodeID, epoch: UInt64, replicas: Int, members: [Member],
        ownerTable: [UInt16]
    ) {
        guard let owners = OwnerTable(uniform: ownerTable) else { return nil }
        self.init(
            cluster: cluster, clusterID: clusterID, epoch: epoch, replicas: replicas,
            members: members, owners: owners)
    }
}
