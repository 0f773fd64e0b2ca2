extension ReplicaAssignment {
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

/// Breadth-first search for an augmenting path over nodes. An edge is a replica that can move from
/// one node to another.
private struct AugmentingPathSearch {
    private var queue: [Int]
    private var head = 0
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

    mutating func next() -> Int? {
        guard head < queue.count else { return nil }
        defer { head += 1 }
        return queue[head]
    }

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

    /// The replica moves that lead to `node`, each as an owner table index and its new owner.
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
