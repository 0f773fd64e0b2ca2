/// The Glushkov (position) automaton of a pattern. Each state, called a position, consumes one
/// Unicode scalar from its set. There are no epsilon transitions, so every matcher takes one step
/// per scalar.
///
/// If the pattern has word assertions such as `\b`, each position is split into one for word
/// characters and one for all others. The character kinds on both sides of each transition are then
/// known at compile time, so an assertion only determines which transitions exist and which kinds
/// may follow a match.
struct Automaton: Sendable {
    /// A transition to a position or to the accepting state.
    struct Step: Hashable, Sendable {
        /// The position that consumes the next scalar, or `accept`.
        var target: Int32
        /// For a transition to `accept`, the character kinds that may follow the match.
        var sides: Sides

        static let accept: Int32 = -1
    }

    private(set) var sets: [ScalarSet] = []
    /// For each position, the index in `sets` of the scalars that it consumes.
    private(set) var setOfPosition: [Int] = []
    /// The outgoing transitions of all positions, each position's in priority order.
    /// `transitionOffsets` holds the index at which each position's transitions start.
    private(set) var steps: [Step] = []
    private(set) var firstStep: [Int] = [0]
    /// The transitions that start a match, indexed by the `CharacterKind` before the match.
    private(set) var entries: [[Step]] = []
    let looksAtWords: Bool

    var positions: Int { setOfPosition.count }

    func steps(after position: Int) -> ArraySlice<Step> {
        steps[firstStep[position]..<firstStep[position + 1]]
    }

    /// Whether the pattern matches unconditionally at the start of every line.
    var matchesEveryLine: Bool {
        entries[Side.edge.rawValue].contains { $0.target == Step.accept && $0.sides == .all }
    }

    init(_ syntax: Syntax) throws(PatternError) {
        looksAtWords = syntax.looksAtWords
        let graph = try PatternGraph(syntax)
        var halves = Halves(graph, splits: looksAtWords)
        sets = halves.sets
        setOfPosition = halves.setOfPosition
        try connect(graph, &halves)
    }

    private mutating func connect(
        _ graph: PatternGraph, _ halves: inout Halves
    ) throws(PatternError) {
        var closure = GraphClosure(nodes: graph.nodes.count)
        let first = closure.steps(from: graph.start, in: graph)
        entries = Side.allCases.map { side in
            first.flatMap { halves.resolve($0, after: side) }
        }
        for position in 0..<positions {
            guard case .scalars(_, let next) = graph.nodes[halves.nodeOfPosition[position]] else {
                preconditionFailure("position \(position) does not consume a scalar")
            }
            let side = halves.sideOfPosition[position]
            for step in closure.steps(from: next, in: graph) {
                steps += halves.resolve(step, after: side)
            }
            firstStep.append(steps.count)
            guard steps.count <= PatternLimit.edges, closure.work <= 4 * PatternLimit.edges else {
                throw PatternError(
                    "pattern is too large: its optional parts need too many automaton transitions", at: 0)
            }
        }
    }
}

/// Assigns positions to the scalar nodes of a Thompson NFA: one per node, or one each for word and
/// non-word characters.
private struct Halves {
    var sets: [ScalarSet] = []
    var setOfPosition: [Int] = []
    var sideOfPosition: [Side] = []
    var nodeOfPosition: [Int] = []
    private var positionsOfNode: [[Int]]

    init(_ graph: PatternGraph, splits: Bool) {
        positionsOfNode = Array(repeating: [], count: graph.nodes.count)
        let sides: [Side] = splits ? [.word, .other] : [.other]
        for side in sides {
            let halves = graph.sets.map { set in
                guard splits else { return set }
                return set.intersection(side == .word ? UnicodeSets.word : UnicodeSets.notWord)
            }
            // Nodes are stored in reverse pattern order. Iterating backwards gives adjacent pattern
            // elements adjacent positions.
            for node in graph.nodes.indices.reversed() {
                guard case .scalars(let set, _) = graph.nodes[node], !halves[set].isEmpty else {
                    continue
                }
                positionsOfNode[node].append(nodeOfPosition.count)
                nodeOfPosition.append(node)
                sideOfPosition.append(side)
                setOfPosition.append(sets.count + set)
            }
            sets += halves
        }
    }

    /// Converts a target of an epsilon closure to transitions, given the kind of the preceding
    /// character. Returns none if the target's assertions cannot hold.
    func resolve(_ step: GraphClosure.Step, after before: Side) -> [Automaton.Step] {
        if step.node == 0 {
            let sides = Sides(after: before, where: step.looks)
            return sides.isEmpty ? [] : [.init(target: Automaton.Step.accept, sides: sides)]
        }
        return positionsOfNode[step.node].compactMap { position in
            step.looks.hold(before: before, after: sideOfPosition[position])
                ? .init(target: Int32(position), sides: .none) : nil
        }
    }
}
