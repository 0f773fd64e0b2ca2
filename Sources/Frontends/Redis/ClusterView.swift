import GrepvineDistCore
import GrepvineEngine
import GrepvineGossip

/// The topology as presented to Redis Cluster clients. Each partition's master is the first of its
/// owners that can serve requests now.
///
/// Every node is reported as a master and none as a replica, although any owner accepts requests:
/// these clients assume one role per node and write only to masters.
struct ClusterView {
    /// A contiguous range of slots with the same master.
    struct Range {
        let first: Slot
        let last: Slot
        /// Index into the topology's members; nil if no owner is reachable.
        let master: Int?
    }

    /// The client-facing address and the availability of each member, in topology order.
    let faces: [(address: Address, respPort: UInt16, availability: Serving)]
    let ranges: [Range]

    init(_ node: borrowing Node) {
        let members = node.context.topology?.members ?? []
        var faces: [(address: Address, respPort: UInt16, availability: Serving)] = []
        for member in members {
            let (address, respPort) = node.context.face(of: member)
            faces.append((address, respPort, node.context.standing(of: member.id, node.replica)))
        }
        var ranges: [Range] = []
        var first = Slot(number: 0)
        var master: Int?
        for partition in Partition.all where !members.isEmpty {
            let next = node.context.topology?.ownerIndexes(of: partition).map { Int($0) }
                .filter { faces[$0].availability != .away }
                .min { faces[$0].availability < faces[$1].availability }
            let start = partition.number * Partition.slots
            if start > 0, next != master {
                ranges.append(Range(first: first, last: Slot(number: start - 1), master: master))
                first = Slot(number: start)
            }
            master = next
        }
        if !members.isEmpty {
            let last = Slot(number: UInt16(Slot.count - 1))
            ranges.append(Range(first: first, last: last, master: master))
        }
        self.faces = faces
        self.ranges = ranges
    }

    /// Returns the slot ranges whose master is the member with the given index.
    func ranges(of member: Int) -> [Range] { ranges.filter { $0.master == member } }
}
