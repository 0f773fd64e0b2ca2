import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore

/// The topology as presented to Redis Cluster clients. Each partition's master is the first of its
/// established owners that can serve requests now.
///
/// Every node is reported as a master and none as a replica, because these clients assume one role
/// per node and write only to masters.
struct RedisClusterView {
    /// A contiguous range of slots with the same master.
    struct MasterRange {
        let first: Slot
        var last: Slot
        /// Index into the topology's members; nil if no owner is reachable.
        let master: Int?
    }

    /// The client-facing address and the availability of each member, in topology order.
    let endpoints: [(address: GrepvineAddress, respPort: UInt16, availability: MemberAvailability)]
    let ranges: [MasterRange]

    /// - Parameter host: The host that the client connected to. It replaces the loopback address
    ///   that a single node advertises when it listens on all interfaces.
    init(_ node: Node, reachedAt host: String? = nil) {
        let members = node.topology?.members ?? []
        let endpoints = members.map { member in
            var (address, respPort) = node.endpoint(of: member)
            if let host, members.count == 1, member.id == node.id,
                node.configuration.clientHost == nil,
                ["127.0.0.1", "::1"].contains(address.host)
            {
                address = GrepvineAddress(host: host, port: address.port)
            }
            let availability = node.availability(of: member.id)
            return (address: address, respPort: respPort, availability: availability)
        }
        var ranges: [MasterRange] = []
        for partition in Partition.all where !members.isEmpty {
            let destination = node.topology?.move(of: partition)?.destination
            let master = node.topology?.ownerIndexes(of: partition).map { Int($0) }
                .filter { members[$0].id != destination }
                .filter { endpoints[$0].availability != .unavailable }
                .min { endpoints[$0].availability < endpoints[$1].availability }
            let start = partition.number * Partition.slots
            let last = Slot(number: start + Partition.slots - 1)
            if let previous = ranges.last, previous.master == master {
                ranges[ranges.count - 1].last = last
            } else {
                ranges.append(MasterRange(first: Slot(number: start), last: last, master: master))
            }
        }
        self.endpoints = endpoints
        self.ranges = ranges
    }

    func ranges(of member: Int) -> [MasterRange] { ranges.filter { $0.master == member } }
}
