/// Builds a cluster's initial table of partition owners with McNaughton's wrap-around rule.
///
/// Each node is repeated once per replica that it should hold (its quota), ordered by zone and
/// host, and the sequence is cut into rows of 1,024 columns. Column `p` holds the owners of
/// partition `p`. A run of at most 1,024 entries never covers a column twice, and a run of at least
/// 1,024 covers every column. Quotas respect these bounds, so replicas are spread over nodes, hosts
/// and zones as widely as possible, and every quota is met exactly.
struct InitialReplicaPlacement {
    private let nodes: PlacementNodes
    /// The owners as node indexes, row by row: one row per replica, one column per partition.
    private var sequence: [UInt16]

    init(_ nodes: PlacementNodes, quotas: [Int]) {
        self.nodes = nodes
        let order = nodes.all.indices.sorted { first, second in
            let left = nodes.all[first]
            let right = nodes.all[second]
            return (left.zone, left.host, first) < (right.zone, right.host, second)
        }
        sequence = order.flatMap { Array(repeating: UInt16($0), count: quotas[$0]) }
        for row in 0..<nodes.width { shuffle(row) }
    }

    /// The owner table by partition. The order of owners within a partition is arbitrary.
    var table: [UInt16] {
        (0..<Partition.count).flatMap { column in
            (0..<nodes.width).map { sequence[$0 * Partition.count + column] }
        }
    }

    /// Shuffles one row of the owner table (one replica of every partition), so that each node
    /// shares partitions with many peers and the load of a failure is spread over all of them. Each
    /// zone keeps its range of columns, and a host that continues in another row keeps its exact
    /// positions.
    private mutating func shuffle(_ row: Int) {
        var generator = SeededGenerator(seed: UInt64(row))
        let end = (row + 1) * Partition.count
        var start = row * Partition.count
        while start < end {
            var next = start
            while next < end, zone(next) == zone(start) { next += 1 }
            var first = start
            var last = next
            if first == row * Partition.count, row > 0 {
                while first < last, host(first) == host(start - 1) { first += 1 }
            }
            if last == end, end < sequence.count {
                while last > first, host(last - 1) == host(end) { last -= 1 }
            }
            // Fisher–Yates by hand: the standard library's shuffle may change between Swift
            // versions.
            for position in (first..<last).dropFirst() {
                let other = first + Int(generator.next() % UInt64(position - first + 1))
                sequence.swapAt(position, other)
            }
            start = next
        }
    }

    private func zone(_ position: Int) -> Int { nodes.all[Int(sequence[position])].zone }

    private func host(_ position: Int) -> Int { nodes.all[Int(sequence[position])].host }
}
