/// Finds the containers of a graph that lie on a cycle or lead to one, and gives each a *home*: the
/// slot nearest to the root that holds it. The time is linear, and there is no recursion, because a
/// path through a shallow graph can be very long.
struct CycleFinder: ~Copyable {
    private typealias ID = ValueGraph.ID

    /// For each value its home, or one of the states below. Empty if the graph has no cycle.
    private var homes = ScratchArray<Int>()
    /// The path of the depth-first search, and then the queue of the breadth-first one.
    private var pending = ScratchArray<(id: ID, slot: Int)>()

    /// The home of the root.
    static let rootSlot = -1
    private static let unvisited = -2
    private static let open = -3
    private static let acyclic = -4
    private static let homeless = -5

    /// Returns a container's home, or nil if it leads to no cycle.
    @inline(__always)
    func home(of id: ValueGraph.ID) -> Int? {
        homes.isEmpty || homes[id] < Self.rootSlot ? nil : homes[id]
    }

    mutating func reset() { homes.truncate(to: 0) }

    /// Examines the graph below a root that is not an alias.
    mutating func search(_ graph: borrowing ValueGraph, from root: ValueGraph.ID)
        throws(TranscodingError)
    {
        reset()
        guard graph.hasSharedContainers, graph[root].isContainer else { return }
        homes.append(repeating: Self.unvisited, count: graph.count)
        try markCycles(graph, from: root)
        if homes[root] == Self.acyclic { reset() } else { try assignHomes(graph, from: root) }
    }

    /// Leaves each container `acyclic`, or `homeless` if it reaches one that was open.
    private mutating func markCycles(_ graph: borrowing ValueGraph, from root: ID)
        throws(TranscodingError)
    {
        pending.truncate(to: 0)
        pending.append((root, graph[root].start))
        homes[root] = Self.open
        while !pending.isEmpty {
            let top = pending.count - 1
            let (id, slot) = pending[top]
            guard slot < graph[id].range.upperBound else {
                if homes[id] == Self.open { homes[id] = Self.acyclic }
                pending.truncate(to: top)
                continue
            }
            let item = try graph.resolved(graph[slot: slot])
            if graph[item].isContainer {
                guard homes[item] != Self.unvisited else {
                    // The slot is examined again when the item is finished.
                    pending.append((item, graph[item].start))
                    homes[item] = Self.open
                    continue
                }
                if homes[item] != Self.acyclic { homes[id] = Self.homeless }
            }
            pending[top].slot += 1
        }
    }

    private mutating func assignHomes(_ graph: borrowing ValueGraph, from root: ID)
        throws(TranscodingError)
    {
        // A path cannot enter a key, so a key is a home only if nothing else is.
        var keys: [(id: ID, slot: Int)] = []
        var next = 0
        pending.append((root, Self.rootSlot))
        while let (id, home) = next < pending.count ? pending[next] : keys.popLast() {
            next = min(next + 1, pending.count)
            guard homes[id] == Self.homeless else { continue }
            homes[id] = home
            let container = graph[id]
            for slot in container.range {
                let item = try graph.resolved(graph[slot: slot])
                guard homes[item] == Self.homeless else { continue }
                if container.kind == .map, (slot - container.start).isMultiple(of: 2) {
                    keys.append((item, slot))
                } else {
                    pending.append((item, slot))
                }
            }
        }
    }
}
