/// A table of partition owners under construction, with each node's current and target load.
struct ReplicaAssignment {
    let nodes: PlacementNodes
    /// The owners of each partition in turn, as node indexes: `nodes.width` per partition.
    private(set) var table: [UInt16]
    private(set) var load: [Int]
    /// The target number of replicas for each node.
    let quotas: [Int]
    /// How many owners of a partition may share a host or zone with another owner.
    private let allowedHostRepeats: Int
    private let allowedZoneRepeats: Int

    /// Marks a table entry with no owner. Balancing treats it as an extra node after the last.
    static let unassigned = UInt16.max

    init(_ nodes: PlacementNodes, table: [UInt16]) {
        self.nodes = nodes
        self.table = table
        load = Array(repeating: 0, count: nodes.all.count)
        for owner in table where owner != Self.unassigned { load[Int(owner)] += 1 }
        quotas = nodes.quotas(load: load)
        allowedHostRepeats = max(0, nodes.width - nodes.hosts)
        allowedZoneRepeats = max(0, nodes.width - nodes.zones)
    }

    private func excess(_ node: Int) -> Int { load[node] - quotas[node] }

    func positions(of partition: Int) -> Range<Int> {
        partition * nodes.width..<(partition + 1) * nodes.width
    }

    mutating func assign(_ owner: UInt16, at position: Int) {
        if table[position] != Self.unassigned { load[Int(table[position])] -= 1 }
        if owner != Self.unassigned { load[Int(owner)] += 1 }
        table[position] = owner
    }

    /// The widest failure domain in which a partition's owners must differ, strictest first.
    enum SpreadConstraint: CaseIterable {
        case zones, hosts, nodes
    }

    /// Whether node `candidate` can take the owner table entry at `position` while the partition's
    /// owners stay spread over zones, hosts or nodes, as `constraint` requires.
    private func fits(
        _ candidate: UInt16, at position: Int, _ constraint: SpreadConstraint = .zones
    )
        -> Bool
    {
        let positions = positions(of: position / nodes.width)
        for other in positions where other != position && table[other] == candidate { return false }
        guard constraint != .nodes else { return true }
        guard
            allowedHostRepeats >= nodes.width - 1
                || repeatCount(positions, position, candidate, nodes.hostOfNode)
                    <= allowedHostRepeats
        else { return false }
        guard constraint == .zones, allowedZoneRepeats < nodes.width - 1 else { return true }
        return repeatCount(positions, position, candidate, nodes.zoneOfNode) <= allowedZoneRepeats
            && !overfillsZone(candidate, at: position)
    }

    /// Whether a partition's other owners already fill the zone of the node at `position`.
    private func overfillsZone(_ node: UInt16, at position: Int) -> Bool {
        guard nodes.maxOwnersPerZone < nodes.width, node != Self.unassigned else { return false }
        let others = positions(of: position / nodes.width).count { other in
            other != position && table[other] != Self.unassigned
                && nodes.zoneOfNode[Int(table[other])] == nodes.zoneOfNode[Int(node)]
        }
        return others >= nodes.maxOwnersPerZone
    }

    /// Unassigns replicas until no partition has more owners on one host or in one zone than
    /// necessary.
    mutating func removeSpreadViolations() {
        for partition in 0..<Partition.count {
            let positions = positions(of: partition)
            while let position = violatingPosition(
                in: positions, nodes.hostOfNode, allowedHostRepeats)
                ?? violatingPosition(in: positions, nodes.zoneOfNode, allowedZoneRepeats)
                ?? positions.filter({ overfillsZone(table[$0], at: $0) })
                .max(by: { excess(Int(table[$0])) < excess(Int(table[$1])) })
            {
                assign(Self.unassigned, at: position)
            }
        }
    }

    /// Counts a partition's owners that share a host or zone (as given by `labels`) with an earlier
    /// one, assuming that node `candidate` takes the table entry at `position`.
    private func repeatCount(
        _ positions: Range<Int>, _ position: Int, _ candidate: UInt16, _ labels: [Int]
    ) -> Int {
        var count = 0
        for later in positions {
            let owner = later == position ? candidate : table[later]
            guard owner != Self.unassigned else { continue }
            for earlier in positions.lowerBound..<later {
                let other = earlier == position ? candidate : table[earlier]
                if other != Self.unassigned, labels[Int(other)] == labels[Int(owner)] {
                    count += 1
                    break
                }
            }
        }
        return count
    }

    /// If more of a partition's owners share a host or zone (as given by `labels`) than allowed,
    /// returns the table position of the most overloaded of them.
    private func violatingPosition(in positions: Range<Int>, _ labels: [Int], _ allowed: Int)
        -> Int?
    {
        guard let first = positions.first, allowed < nodes.width - 1,
            repeatCount(positions, first, table[first], labels) > allowed
        else { return nil }
        let owners = positions.filter { table[$0] != Self.unassigned }
        let duplicates = owners.filter { position in
            owners.contains { other in
                other != position && labels[Int(table[other])] == labels[Int(table[position])]
            }
        }
        return duplicates.max { first, second in
            excess(Int(table[first])) < excess(Int(table[second]))
        }
    }

    /// Gives every partition its missing owners and moves replicas until each node holds its target
    /// number. Replicas move directly where possible, and otherwise along a chain of nodes.
    mutating func balance() {
        for source in [nodes.all.count] + nodes.all.indices { moveDirectly(source) }
        while table.contains(Self.unassigned), moveAlongPath(nodes.all.count) {}
        fillWithRelaxedConstraints()
        for node in nodes.all.indices {
            while excess(node) > 0, moveAlongPath(node) {}
        }
    }

    /// Moves replicas from node `source` directly to nodes below their target count, most
    /// underloaded first. A `source` equal to the node count stands for replicas with no owner.
    private mutating func moveDirectly(_ source: Int) {
        for step in 0..<Partition.count {
            guard source == nodes.all.count || excess(source) > 0 else { return }
            let partition = Self.partition(step, source)
            while let position = position(of: source, in: partition),
                let target = mostUnderloaded(at: position)
            {
                assign(UInt16(target), at: position)
            }
        }
    }

    private func mostUnderloaded(at position: Int) -> Int? {
        var best: Int?
        for node in nodes.all.indices where excess(node) < best.map(excess) ?? 0 {
            if fits(UInt16(node), at: position) { best = node }
        }
        return best
    }

    /// The partition to try at `step` when moving replicas off node `source`. The odd stride
    /// reaches every partition, and each node starts at another offset, which spreads the moves.
    private static func partition(_ step: Int, _ source: Int) -> Int {
        (source &* 331 &+ step &* 389) & (Partition.count - 1)
    }

    /// Relieves node `source` of one replica through the shortest chain of moves between nodes that
    /// ends at a node below its target count. Returns false if there is no such chain.
    private mutating func moveAlongPath(_ source: Int) -> Bool {
        var search = AugmentingPathSearch(nodeCount: nodes.all.count, source: source)
        while let node = search.next() {
            for step in 0..<Partition.count {
                let partition = Self.partition(step, node)
                guard let position = position(of: node, in: partition),
                    !search.path(to: node, uses: partition, width: nodes.width)
                else { continue }
                for candidate in nodes.all.indices where !search.isVisited(candidate) {
                    guard fits(UInt16(candidate), at: position) else { continue }
                    search.visit(candidate, from: node, position: position)
                    if excess(candidate) < 0 {
                        for (position, owner) in search.chain(to: candidate) {
                            assign(UInt16(owner), at: position)
                        }
                        return true
                    }
                }
            }
        }
        return false
    }

    private func position(of node: Int, in partition: Int) -> Int? {
        let owner = node == nodes.all.count ? Self.unassigned : UInt16(node)
        for position in positions(of: partition) where table[position] == owner { return position }
        return nil
    }

    /// Assigns the replicas that still have no owner because spreading over zones and hosts
    /// conflicts with the nodes' target counts. Picks the most underloaded node, allowing a
    /// partition's owners to share a zone if necessary, and then a host.
    private mutating func fillWithRelaxedConstraints() {
        for position in table.indices where table[position] == Self.unassigned {
            for constraint in SpreadConstraint.allCases {
                let fitting = nodes.all.indices.filter {
                    fits(UInt16($0), at: position, constraint)
                }
                guard let node = fitting.min(by: { excess($0) < excess($1) }) else { continue }
                assign(UInt16(node), at: position)
                break
            }
        }
    }
}

/// Breadth-first search for an augmenting path over nodes. An edge is a replica, or the role of
/// preferred owner, that can move from one node to another.
struct AugmentingPathSearch {
    private var queue: ArraySlice<Int>
    private var parents: [Int?]
    private var positions: [Int]
    private let source: Int

    init(nodeCount: Int, source: Int) {
        self.source = source
        queue = [source]
        parents = Array(repeating: nil, count: nodeCount + 1)
        positions = Array(repeating: 0, count: nodeCount + 1)
        parents[source] = source
    }

    mutating func next() -> Int? { queue.popFirst() }

    func isVisited(_ node: Int) -> Bool { parents[node] != nil }

    mutating func visit(_ node: Int, from parent: Int, position: Int) {
        parents[node] = parent
        positions[node] = position
        queue.append(node)
    }

    /// Whether the chain of replica moves that leads to `node` already moves one of `partition`.
    /// Two moves in one partition could each be valid, yet together put its owners in one zone or
    /// on one host.
    func path(to node: Int, uses partition: Int, width: Int) -> Bool {
        var current = node
        while current != source {
            if positions[current] / width == partition { return true }
            current = parents[current] ?? source
        }
        return false
    }

    /// The moves that lead to `node`, each as the position given to `visit` and its new owner.
    func chain(to node: Int) -> [(position: Int, owner: Int)] {
        var moves: [(position: Int, owner: Int)] = []
        var current = node
        while current != source {
            moves.append((positions[current], current))
            current = parents[current] ?? source
        }
        return moves
    }
}
