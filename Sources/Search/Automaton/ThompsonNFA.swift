/// The Thompson NFA of a pattern, with alternatives in priority order and counted repetitions
/// expanded. It is built backwards from the accepting state, so each node's successor exists when
/// the node is created.
struct ThompsonNFA {
    enum Node {
        /// Consumes one scalar from `sets[set]`.
        case scalars(set: Int, next: Int)
        /// Epsilon transitions to several nodes, the highest priority first.
        case union([Int])
        case look(LookAroundSet, next: Int)
        case accept
    }

    private(set) var nodes: [Node] = [.accept]
    private(set) var sets: [ScalarSet] = []
    private(set) var start = 0
    private(set) var positionCount = 0
    private var setIndexes: [ScalarSet: Int] = [:]
    private var visitCount = 0

    init(_ syntax: RegexAST) throws(PatternError) { start = try add(syntax, before: 0) }

    /// Compiles `syntax` into nodes that continue at `next`, and returns the entry node.
    private mutating func add(_ syntax: RegexAST, before next: Int) throws(PatternError) -> Int {
        visitCount += 1
        guard positionCount <= PatternLimits.maxPositions,
            visitCount <= 8 * PatternLimits.maxPositions
        else {
            throw PatternError(
                "pattern is too large: it exceeds the limit of \(PatternLimits.maxPositions)"
                    + " characters after expanding repetitions", at: 0, isOverLimit: true)
        }
        switch syntax {
        case .empty: return next
        case .scalars(let set):
            positionCount += 1
            return append(.scalars(set: index(of: set), next: next))
        case .look(let looks): return append(.look(looks, next: next))
        case .concatenation(let items):
            var entry = next
            for item in items.reversed() { entry = try add(item, before: entry) }
            return entry
        case .alternation(let branches):
            var entries: [Int] = []
            for branch in branches.reversed() { entries.append(try add(branch, before: next)) }
            return append(.union(entries.reversed()))
        case .repetition(let item, let minCount, let maxCount, let isLazy):
            return try addRepetition(
                of: item, minCount: minCount, maxCount: maxCount, isLazy: isLazy, before: next)
        }
    }

    private mutating func addRepetition(
        of item: RegexAST, minCount: Int, maxCount: Int?, isLazy: Bool, before next: Int
    ) throws(PatternError) -> Int {
        var entry = next
        var copies = minCount
        if let maxCount {
            for _ in minCount..<maxCount {
                let body = try add(item, before: entry)
                entry = append(.union(isLazy ? [next, body] : [body, next]))
            }
        } else {
            let loop = append(.union([]))
            let body = try add(item, before: loop)
            nodes[loop] = .union(isLazy ? [next, body] : [body, next])
            if minCount > 0 {
                entry = body
                copies -= 1
            } else {
                // Compile `x*` as `(x+)?` if `x` can match the empty string, so that an empty
                // iteration does not end the loop before the other alternatives are tried.
                entry =
                    item.isNullable ? append(.union(isLazy ? [next, body] : [body, next])) : loop
            }
        }
        for _ in 0..<max(0, copies) { entry = try add(item, before: entry) }
        return entry
    }

    private mutating func append(_ node: Node) -> Int {
        nodes.append(node)
        return nodes.count - 1
    }

    private mutating func index(of set: ScalarSet) -> Int {
        if let known = setIndexes[set] { return known }
        sets.append(set)
        setIndexes[set] = sets.count - 1
        return sets.count - 1
    }
}

/// Computes epsilon closures in a Thompson NFA: the scalar and accepting nodes reachable from a
/// node without consuming input, in priority order.
struct EpsilonClosure {
    /// A reachable node and the assertions that must hold on the path to it.
    struct Target {
        /// A node that consumes a scalar, or the accepting node.
        var node: Int
        var looks: LookAroundSet
    }

    /// For each node, one bit for each of the 128 possible sets of assertions.
    private var seen: [UInt128]
    private var touched: [Int] = []
    private(set) var work = 0

    init(nodes: Int) { seen = Array(repeating: 0, count: nodes) }

    mutating func targets(from start: Int, in graph: ThompsonNFA) -> [Target] {
        var targets: [Target] = []
        var stack = [Target(node: start, looks: [])]
        while let target = stack.popLast() {
            work += 1
            guard visit(target) else { continue }
            switch graph.nodes[target.node] {
            case .scalars: targets.append(target)
            case .accept:
                targets.append(target)
                // If the accepting node is reached without assertions, no lower-priority path can
                // win, so the remaining paths are dropped.
                if target.looks.isEmpty { stack.removeAll() }
            case .look(let looks, let next):
                stack.append(Target(node: next, looks: target.looks.union(looks)))
            case .union(let alternates):
                for alternate in alternates.reversed() {
                    stack.append(Target(node: alternate, looks: target.looks))
                }
            }
        }
        for node in touched { seen[node] = 0 }
        touched.removeAll(keepingCapacity: true)
        return targets
    }

    /// Marks a target as visited. Returns false if its node was already reached with the same
    /// assertions or with none.
    private mutating func visit(_ target: Target) -> Bool {
        let bit = UInt128(1) << UInt128(target.looks.rawValue)
        if seen[target.node] == 0 { touched.append(target.node) }
        guard seen[target.node] & (bit | 1) == 0 else { return false }
        seen[target.node] |= bit
        return true
    }
}
