/// A write that a client coordinates: the Swift client or a simulated one. It is sent once to each
/// owner, and leaves retransmissions to a node.
package struct DirectWrite {
    private let owners: [NodeID]
    private var quorum: QuorumWrite
    /// Whether no QUORUM read can ever find the version, so that a retry may use a new one.
    package private(set) var mayUseNewVersion = false

    package init(owners: [NodeID], level: GrepvineConsistency, version: GrepvineVersion) {
        self.owners = owners
        quorum = QuorumWrite(owners: owners, level: level, version: version)
    }

    package var version: GrepvineVersion { quorum.version }

    package var isAcceptedByAll: Bool { quorum.isAcceptedByAll }

    /// A coordinator that has seen all replies so far.
    package var coordinator: WriteCoordinator {
        var quorum = quorum
        quorum.createCoordinator(owners: owners)
        return quorum.coordinator
    }

    /// Handles the reply of the owner at `index`. Returns a receipt if it completes the level.
    package mutating func receive(_ reply: WriteCoordinator.Reply, at index: Int)
        -> GrepvineWriteReceipt?
    {
        switch quorum.receive(reply, at: index, of: owners) {
        case .finish(.written(let version, let acks)):
            return GrepvineWriteReceipt(version: version, acks: acks, owners: owners.count)
        case .finish(.conflict(_, isDefinite: true)): mayUseNewVersion = true
        case .wait, .finish, .storeLocally: break
        }
        return nil
    }
}
