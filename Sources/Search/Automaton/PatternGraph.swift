/// The Thompson NFA of a pattern, with alternatives in priority order and counted repetitions
/// expanded. It is built backwards from the accepting state, so each node's successor exists when
/// the node is created.
struct PatternGraph {
    enum Node {
        /// Consumes one scalar from `sets[set]`.
        case scalars(set: Int, next: Int)
        /// Epsilon transitions to several nodes, the highest priority first.
        case choice([Int])
        case look(Looks, next: Int)
        case accept
    }

    private(set) var nodes: [Node] = [.accept]
    private(set) var sets: [ScalarSet] = []
    private(set) var start = 0
    private(set) var positions = 0
    private var indexes: [ScalarSet: Int] = [:]
    private var steps = 0

    init(_ syntax: Syntax) throws(PatternError) { start = try add(syntax, before: 0) }

    /// Compiles `syntax` into nodes that continue at `next`, and returns the entry node.
    private mutating func add(_ syntax: Syntax, before next: Int) throws(PatternError) -> Int {
        steps += 1
        guard positions <= PatternLimit.positions, steps <= 8 * PatternLimit.positions else {
            throw PatternError(
                "pattern is too large: it exceeds the limit of \(PatternLimit.positions)"
                    + " characters after expanding repetitions", at: 0)
        }
        switch syntax {
        case .empty: return next
        case .scalars(let set):
            positions += 1
            return append(.scalars(set: index(of: set), next: next))
        case .look(let looks): return append(.look(looks, next: next))
        case .concatenation(let items):
            var entry = next
            for item in items.reversed() { entry = try add(item, before: entry) }
            return entry
        case .alternation(let branches):
            var entries: [Int] = []
            for branch in branches.reversed() { entries.append(try add(branch, before: next)) }
            return append(.choice(entries.reversed()))
        case .repetition(let item, let least, let most, let isLazy):
            return try addRepetition(
                of: item, least: least, most: most, isLazy: isLazy, before: next)
        }
    }

    private mutating func addRepetition(
        of item: Syntax, least: Int, most: Int?, isLazy: Bool, before next: Int
    ) throws(PatternError) -> Int {
        var entry = next
        var copies = least
        if let most {
            for _ in least..<most {
                let body = try add(item, before: entry)
                entry = append(.choice(isLazy ? [next, body] : [body, next]))
            }
        } else {
            let loop = append(.choice([]))
            let body = try add(item, before: loop)
            nodes[loop] = .choice(isLazy ? [next, body] : [body, next])
            if least > 0 {
                entry = body
                copies -= 1
            } else {
                // Compile `x*` as `(x+)?` if `x` can match the empty string, so that an empty
                // iteration does not end the loop before the other alternatives are tried.
                entry =
                    item.isNullable ? append(.choice(isLazy ? [next, body] : [body, next])) : loop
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
        if let known = indexes[set] { return known }
        sets.append(set)
        indexes[set] = sets.count - 1
        return sets.count - 1
    }
}

/// Computes epsilon closures in a Thompson NFA: the scalar and accepting nodes reachable from a
/// node without consuming input, in priority order.
struct GraphClosure {
    /// A reachable node and the assertions that must hold on the path to it.
    struct Step {
        /// A node that consumes a scalar, or the accepting node.
        var node: Int
        var looks: Looks
    }

    private var seen: [UInt64]
    private var touched: [Int] = []
    private(set) var work = 0

    init(nodes: Int) { seen = Array(repeating: 0, count: nodes) }

    mutating func steps(from start: Int, in graph: PatternGraph) -> [Step] {
        var steps: [Step] = []
        var stack = [Step(node: start, looks: [])]
        while let step = stack.popLast() {
            work += 1
            guard visit(step) else { continue }
            switch graph.nodes[step.node] {
            case .scalars: steps.append(step)
            case .accept:
                steps.append(step)
                // No lower-priority path can win over an unconditional match.
                if step.looks.isEmpty { stack.removeAll() }
            case .look(let looks, let next):
                stack.append(Step(node: next, looks: step.looks.union(looks)))
            case .choice(let choices):
                for choice in choices.reversed() {
                    stack.append(Step(node: choice, looks: step.looks))
                }
            }
        }
        for node in touched { seen[node] = 0 }
        touched.removeAll(keepingCapacity: true)
        return steps
    }

    /// Marks a target as visited. Returns false if its node was already reached with the same
    /// assertions or with none.
    private mutating func visit(_ step: Step) -> Bool {
        let bit = UInt64(1) << UInt64(step.looks.rawValue)
        if seen[step.node] == 0 { touched.append(step.node) }
        guard seen[step.node] & (bit | 1) == 0 else { return false }
        seen[step.node] |= bit
        return true
    }
}
