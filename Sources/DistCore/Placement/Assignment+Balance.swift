extension Assignment {
    /// Fills every unassigned position and moves replicas until each node meets its quota. Replicas
    /// move directly where possible, and otherwise along a chain of nodes.
    mutating func balance() {
        for source in [sites.all.count] + sites.all.indices { handOver(source) }
        while table.contains(Self.hole), relieve(sites.all.count) {}
        fillBlindly()
        for site in sites.all.indices {
            while excess(site) > 0, relieve(site) {}
        }
    }

    /// Moves replicas from `source` directly to nodes below their quota, most underloaded first. A
    /// `source` equal to the node count stands for the unassigned positions.
    private mutating func handOver(_ source: Int) {
        for step in 0..<Partition.count {
            guard source == sites.all.count || excess(source) > 0 else { return }
            let partition = Self.partition(step, source)
            while let place = place(of: source, in: partition),
                let taker = neediest(at: place)
            {
                put(UInt16(taker), at: place)
            }
        }
    }

    private func neediest(at place: Int) -> Int? {
        var best: Int?
        for site in sites.all.indices where excess(site) < best.map(excess) ?? 0 {
            if fits(UInt16(site), at: place) { best = site }
        }
        return best
    }

    /// The partition to visit at `step`. The odd stride reaches every partition, and each source
    /// starts at a different offset, which spreads moves around the ring.
    private static func partition(_ step: Int, _ source: Int) -> Int {
        (source &* 331 &+ step &* 389) & (Partition.count - 1)
    }

    /// Moves one replica from `source` along the shortest augmenting path to a node below its
    /// quota. Returns false if there is no such path.
    private mutating func relieve(_ source: Int) -> Bool {
        var search = Search(sites: sites.all.count, source: source)
        while let site = search.next() {
            for step in 0..<Partition.count {
                let partition = Self.partition(step, site)
                guard let place = place(of: site, in: partition),
                    !search.path(to: site, uses: partition, width: sites.width)
                else { continue }
                for candidate in sites.all.indices where !search.isVisited(candidate) {
                    guard fits(UInt16(candidate), at: place) else { continue }
                    search.visit(candidate, from: site, place: place)
                    if excess(candidate) < 0 {
                        for (place, owner) in search.chain(to: candidate) {
                            put(UInt16(owner), at: place)
                        }
                        return true
                    }
                }
            }
        }
        return false
    }

    private func place(of site: Int, in partition: Int) -> Int? {
        let owner = site == sites.all.count ? Self.hole : UInt16(site)
        for place in places(of: partition) where table[place] == owner { return place }
        return nil
    }

    /// Fills positions that are still unassigned because zone and host constraints conflict with
    /// the quotas. Picks the most underloaded node, relaxing the zone constraint first and then the
    /// host constraint.
    private mutating func fillBlindly() {
        for place in table.indices where table[place] == Self.hole {
            for strictness in Strictness.allCases {
                let fitting = sites.all.indices.filter {
                    fits(UInt16($0), at: place, strictness)
                }
                guard let site = fitting.min(by: { excess($0) < excess($1) }) else { continue }
                put(UInt16(site), at: place)
                break
            }
        }
    }
}

/// Breadth-first search for an augmenting path over nodes. An edge is a replica that can move from
/// one node to another.
private struct Search {
    private var queue: [Int]
    private var head = 0
    private var parents: [Int?]
    private var places: [Int]
    private let source: Int

    init(sites: Int, source: Int) {
        self.source = source
        queue = [source]
        parents = Array(repeating: nil, count: sites + 1)
        places = Array(repeating: 0, count: sites + 1)
        parents[source] = source
    }

    mutating func next() -> Int? {
        guard head < queue.count else { return nil }
        defer { head += 1 }
        return queue[head]
    }

    func isVisited(_ site: Int) -> Bool { parents[site] != nil }

    mutating func visit(_ site: Int, from parent: Int, place: Int) {
        parents[site] = parent
        places[site] = place
        queue.append(site)
    }

    /// Whether the path already moves a replica of `partition`. Two moves in one partition could
    /// each be valid and yet violate a constraint together.
    func path(to site: Int, uses partition: Int, width: Int) -> Bool {
        var current = site
        while current != source {
            if places[current] / width == partition { return true }
            current = parents[current] ?? source
        }
        return false
    }

    /// The moves along the path, as table positions with their new owners.
    func chain(to site: Int) -> [(place: Int, owner: Int)] {
        var moves: [(place: Int, owner: Int)] = []
        var current = site
        while current != source {
            moves.append((places[current], current))
            current = parents[current] ?? source
        }
        return moves
    }
}
