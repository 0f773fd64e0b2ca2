/// The Glushkov (position) automaton of a pattern. Each state, called a position, consumes one
/// Unicode scalar from its set. There are no epsilon transitions, so every matcher takes one step
/// per scalar.
///
/// If the pattern has word assertions such as `\b`, each position is split into one for word
/// characters and one for all others. The character kinds on both sides of each transition are then
/// known at compile time, so an assertion only determines which transitions exist and which kinds
/// may follow a match.
struct GlushkovNFA: Sendable {
    /// A transition to a position or to the accepting state.
    struct Transition: Hashable, Sendable {
        /// The target NFA state (Glushkov position), which consumes the next scalar, or `accept`.
        var target: Int32
        /// For a transition to `accept`, the character kinds that may follow the match.
        var kinds: AdjacentCharacterKinds

        static let accept: Int32 = -1
    }

    private(set) var sets: [ScalarSet] = []
    /// For each position, the index in `sets` of the scalars that it consumes.
    private(set) var setOfPosition: [Int] = []
    /// The outgoing transitions of all positions, each position's in priority order.
    /// `transitionOffsets` holds the index at which each position's transitions start.
    private(set) var transitions: [Transition] = []
    private(set) var transitionOffsets: [Int] = [0]
    /// The transitions that start a match, indexed by the `CharacterKind` before the match.
    private(set) var startTransitions: [[Transition]] = []
    let hasWordAssertions: Bool

    var positionCount: Int { setOfPosition.count }

    func transitions(after position: Int) -> ArraySlice<Transition> {
        transitions[transitionOffsets[position]..<transitionOffsets[position + 1]]
    }

    /// Whether the pattern matches unconditionally at the start of every line.
    var matchesEveryLine: Bool {
        startTransitions[CharacterKind.lineEdge.rawValue].contains {
            $0.target == Transition.accept && $0.kinds == .all
        }
    }

    /// Whether the pattern matches the empty string between two bytes of invalid UTF-8.
    var matchesBetweenInvalidBytes: Bool {
        startTransitions[CharacterKind.invalid.rawValue].contains {
            $0.target == Transition.accept && $0.kinds.contains(.invalid)
        }
    }

    init(_ syntax: RegexAST) throws(PatternError) {
        hasWordAssertions = syntax.hasWordAssertions
        let thompson = try ThompsonNFA(syntax)
        let table = PositionTable(thompson, splits: hasWordAssertions)
        sets = table.sets
        setOfPosition = table.setOfPosition
        var closure = EpsilonClosure(nodes: thompson.nodes.count)
        let first = closure.targets(from: thompson.start, in: thompson)
        startTransitions = CharacterKind.allCases.map { kind in
            first.flatMap { table.resolve($0, after: kind) }
        }
        for position in 0..<positionCount {
            guard case .scalars(_, let next) = thompson.nodes[table.nodeOfPosition[position]] else {
                preconditionFailure("position \(position) does not consume a scalar")
            }
            let kind = table.kindOfPosition[position]
            for transition in closure.targets(from: next, in: thompson) {
                transitions += table.resolve(transition, after: kind)
            }
            transitionOffsets.append(transitions.count)
            guard transitions.count <= PatternLimits.maxTransitions,
                closure.work <= 4 * PatternLimits.maxTransitions
            else {
                throw PatternError(
                    "pattern is too large: its optional parts need too many automaton transitions",
                    at: 0, isOverLimit: true)
            }
        }
    }
}

/// Assigns Glushkov positions (NFA states) to the Thompson NFA nodes that consume a scalar: one per
/// node, or one each for word and non-word characters.
private struct PositionTable {
    var sets: [ScalarSet] = []
    var setOfPosition: [Int] = []
    var kindOfPosition: [CharacterKind] = []
    var nodeOfPosition: [Int] = []
    private var positionsOfNode: [[Int]]

    init(_ thompson: ThompsonNFA, splits: Bool) {
        positionsOfNode = Array(repeating: [], count: thompson.nodes.count)
        let kinds: [CharacterKind] = splits ? [.word, .nonWord] : [.nonWord]
        for kind in kinds {
            let table = thompson.sets.map { set in
                guard splits else { return set }
                return set.intersection(kind == .word ? UnicodeSets.word : UnicodeSets.notWord)
            }
            // Nodes are stored in reverse pattern order. Iterating backwards gives adjacent pattern
            // elements adjacent positions.
            for node in thompson.nodes.indices.reversed() {
                guard case .scalars(let set, _) = thompson.nodes[node], !table[set].isEmpty else {
                    continue
                }
                positionsOfNode[node].append(nodeOfPosition.count)
                nodeOfPosition.append(node)
                kindOfPosition.append(kind)
                setOfPosition.append(sets.count + set)
            }
            sets += table
        }
    }

    /// Converts a target of an epsilon closure to transitions, given the kind of the preceding
    /// character. Returns none if the target's assertions cannot hold.
    func resolve(_ transition: EpsilonClosure.Target, after before: CharacterKind) -> [GlushkovNFA
        .Transition]
    {
        if transition.node == 0 {
            let kinds = AdjacentCharacterKinds(after: before, where: transition.looks)
            return kinds.isEmpty ? [] : [.init(target: GlushkovNFA.Transition.accept, kinds: kinds)]
        }
        return positionsOfNode[transition.node].compactMap { position in
            transition.looks.hold(before: before, after: kindOfPosition[position])
                ? .init(target: Int32(position), kinds: []) : nil
        }
    }
}
