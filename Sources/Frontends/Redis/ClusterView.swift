import GrepvineDistCore
import GrepvineEngine
import GrepvineGossip

/// The cluster as clients of Redis Cluster are shown it: each partition has one master, the first
/// of its owners that can serve now, and every node is a master of its share. Nobody is a replica,
/// though every owner answers: to these clients a node has one role, and needs one that can be
/// written to.
struct ClusterView {
    /// Contiguous slots with one master.
    struct Range {
        let first: Slot
        let last: Slot
        /// Index into the members of the topology; nil when no owner can be reached.
        let master: Int?
    }

    /// Where clients find each member of the topology, and whether it can serve.
    let faces: [(address: Address, respPort: UInt16, standing: Serving)]
    let ranges: [Range]

    init(_ node: borrowing Node) {
        let members = node.context.topology?.members ?? []
        var faces: [(address: Address, respPort: UInt16, standing: Serving)] = []
        for member in members {
            let (address, respPort) = node.context.face(of: member)
            faces.append((address, respPort, node.context.standing(of: member.id, node.replica)))
        }
        var ranges: [Range] = []
        var first = Slot(number: 0)
        var master: Int?
        for partition in Partition.all where !members.isEmpty {
            let next = node.context.topology?.ownerIndexes(of: partition).map { Int($0) }
                .filter { faces[$0].standing != .away }
                .min { faces[$0].standing < faces[$1].standing }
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

    /// The ranges of a member.
    func ranges(of member: Int) -> [Range] { ranges.filter { $0.master == member } }
}
