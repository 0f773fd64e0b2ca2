/// The bit masks of a Glushkov NFA for bit-parallel matching, with one bit per position.
struct PositionMasks: Sendable {
    let classes: ScalarClasses
    /// The number of 64-bit words in one mask.
    let words: Int
    /// For each of `classes`, the mask of the positions that consume it.
    private(set) var classMasks: [UInt64]
    /// For each `CharacterKind` before a match, the bit mask of the NFA states in which the match
    /// can start. `emptyMatches` holds the kinds that may follow an empty match there.
    private(set) var startMasks: [[UInt64]] = []
    private(set) var emptyMatches: [AdjacentCharacterKinds] = []
    /// For each `CharacterKind` after a match, the mask of the positions that complete the match.
    private(set) var accepting: [[UInt64]]

    init(_ automaton: GlushkovNFA) {
        classes = ScalarClasses(automaton)
        words = max(1, (automaton.positionCount + 63) / 64)
        let none = Array(repeating: UInt64(0), count: words)
        classMasks = Array(repeating: 0, count: words * classes.members.count)
        accepting = Array(repeating: none, count: CharacterKind.allCases.count)
        addClassMasks(automaton)
        for kind in CharacterKind.allCases {
            var bits = none
            var empty: AdjacentCharacterKinds = []
            for transition in automaton.startTransitions[kind.rawValue] {
                if transition.target == GlushkovNFA.Transition.accept {
                    empty.formUnion(transition.kinds)
                } else {
                    bits.insert(Int(transition.target))
                }
            }
            startMasks.append(bits)
            emptyMatches.append(empty)
        }
        for position in 0..<automaton.positionCount {
            for transition in automaton.transitions(after: position)
            where transition.target == GlushkovNFA.Transition.accept {
                for kind in CharacterKind.allCases where transition.kinds.contains(kind) {
                    accepting[kind.rawValue].insert(position)
                }
            }
        }
    }

    private mutating func addClassMasks(_ automaton: GlushkovNFA) {
        let positionsOfSet = Dictionary(
            grouping: automaton.setOfPosition.indices, by: { automaton.setOfPosition[$0] })
        for (scalarClass, sets) in classes.members.enumerated() {
            for set in sets {
                for position in positionsOfSet[set] ?? [] {
                    classMasks[scalarClass * words + position / 64] |= 1 << UInt64(position % 64)
                }
            }
        }
    }
}

extension [UInt64] {
    /// Sets a bit, treating the array as a bit set.
    mutating func insert(_ bit: Int) { self[bit / 64] |= 1 << UInt64(bit % 64) }

    func intersects(_ other: [UInt64]) -> Bool {
        unsafe withUnsafeBufferPointer { bits in
            unsafe other.withUnsafeBufferPointer { other in
                for index in 0..<Swift.min(bits.count, other.count)
                where unsafe bits[index] & other[index] != 0 { return true }
                return false
            }
        }
    }
}
