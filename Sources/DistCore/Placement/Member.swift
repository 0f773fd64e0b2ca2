/// A cluster member as recorded in the topology. Liveness is tracked separately, by gossip
/// (rule P2).
package struct Member: Hashable, Sendable {
    /// The member's stage in joining or leaving the cluster.
    package enum State: UInt8, Sendable {
        case joining = 0
        case active = 1
        case leaving = 2
    }

    package var id: NodeID
    package var name: String
    /// The address for RPC (TCP) and gossip (UDP).
    package var address: GrepvineAddress
    package var respPort: UInt16
    package var httpPort: UInt16
    /// A number that increases with every start of the node.
    package var bootEpoch: UInt64
    package var zone: String
    /// The host label. Nodes with the same label run on the same machine.
    package var host: String
    /// The name of the process, if it runs several nodes (`--cores`); otherwise empty. The nodes of
    /// one process hold at most one replica of a partition.
    package var process = ""
    /// The member's relative share of the data, from 1 to 1000. The default is 100.
    package var weight: UInt16
    package var state: State

    package init(
        id: NodeID, name: String, address: GrepvineAddress, respPort: UInt16 = 0,
        httpPort: UInt16 = 0,
        bootEpoch: UInt64 = 0, zone: String = "", host: String = "", weight: UInt16 = 100,
        state: State = .active
    ) {
        self.id = id
        self.name = name
        self.address = address
        self.respPort = respPort
        self.httpPort = httpPort
        self.bootEpoch = bootEpoch
        self.zone = zone
        self.host = host
        self.weight = weight
        self.state = state
    }

    /// How much of their location two members share: 3 for a process, 2 for a host, 1 for a zone
    /// and 0 for nothing.
    func closeness(to other: Member) -> Int {
        if !process.isEmpty, process == other.process { return 3 }
        guard zone == other.zone else { return 0 }
        return !host.isEmpty && host == other.host ? 2 : 1
    }
}
