/// Chooses the preferred owner of each partition (the first in its preference list), in proportion
/// to the replicas that each node holds. The preferred owner serves reads.
struct PreferredOwnerSelector {
    private let assignment: ReplicaAssignment
    private var first: [UInt16]
    private var count: [Int]
    private let quotas: [Int]

    private static let unassigned = UInt16.max

    /// `preferred` holds each partition's current first owner, which stays first unless it would
    /// then be first for more than its share of the partitions.
    init(_ assignment: ReplicaAssignment, preferred: [UInt16?]) {
        let nodeCount = assignment.nodes.all.count
        var current = Array(repeating: 0, count: nodeCount)
        for case let owner? in preferred { current[Int(owner)] += 1 }
        let participants = (0..<nodeCount).map { node in
            let load = assignment.load[node]
            return Apportionment.Participant(
                weight: load, minShare: 0, maxShare: min(load, Partition.count),
                current: current[node])
        }
        self.assignment = assignment
        first = Array(repeating: Self.unassigned, count: Partition.count)
        count = Array(repeating: 0, count: nodeCount)
        quotas = Apportionment.divide(Partition.count, among: participants)
        retainPreferred(preferred)
        fill()
        for node in 0..<nodeCount {
            while count[node] > quotas[node], moveAlongPath(node) {}
        }
    }

    /// The owner table with each partition's preferred owner first. The order of the other owners
    /// rotates every 64 partitions, so that a failed node's load is spread over several nodes.
    var table: [UInt16] {
        (0..<Partition.count).flatMap { partition in
            let rest = owners(partition).filter { $0 != first[partition] }.sorted()
            let rotation = rest.isEmpty ? 0 : partition / 64 % rest.count
            return [first[partition]] + rest[rotation...] + rest[..<rotation]
        }
    }

    private func owners(_ partition: Int) -> ArraySlice<UInt16> {
        assignment.table[assignment.positions(of: partition)]
    }

    private mutating func retainPreferred(_ preferred: [UInt16?]) {
        for partition in 0..<Partition.count {
            guard let owner = preferred[partition], owners(partition).contains(owner),
                count[Int(owner)] < quotas[Int(owner)]
            else { continue }
            assign(owner, first: partition)
        }
    }

    /// Gives a preferred owner to each partition that has none. Reuses that of the partition before
    /// it while the node is below its target count, because long runs keep clients' routing tables
    /// small. Otherwise picks the owner furthest below its target.
    private mutating func fill() {
        for partition in 0..<Partition.count where first[partition] == Self.unassigned {
            let owners = owners(partition)
            let before = partition > 0 ? first[partition - 1] : Self.unassigned
            if owners.contains(before), deficit(before) > 0 {
                assign(before, first: partition)
            } else if let owner = owners.max(by: { (deficit($0), $1) < (deficit($1), $0) }) {
                assign(owner, first: partition)
            }
        }
    }

    private func deficit(_ owner: UInt16) -> Int { quotas[Int(owner)] - count[Int(owner)] }

    private mutating func assign(_ owner: UInt16, first partition: Int) {
        if first[partition] != Self.unassigned { count[Int(first[partition])] -= 1 }
        first[partition] = owner
        count[Int(owner)] += 1
    }

    /// Makes `source` the preferred owner of one partition fewer, by passing that role along the
    /// shortest chain of nodes that ends at one below its target count.
    private mutating func moveAlongPath(_ source: Int) -> Bool {
        var search = AugmentingPathSearch(nodeCount: count.count, source: source)
        while let node = search.next() {
            for partition in 0..<Partition.count where Int(first[partition]) == node {
                for owner in owners(partition) where !search.isVisited(Int(owner)) {
                    search.visit(Int(owner), from: node, position: partition)
                    guard deficit(owner) > 0 else { continue }
                    for move in search.chain(to: Int(owner)) {
                        assign(UInt16(move.owner), first: move.position)
                    }
                    return true
                }
            }
        }
        return false
    }
}
