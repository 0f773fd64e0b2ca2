/// The bit masks of a Glushkov NFA for bit-parallel matching, with one bit per position.
struct PositionSets: Sendable {
    let classes: ScalarClasses
    /// The number of 64-bit words in one mask.
    let words: Int
    /// For each scalar class, the positions that consume it.
    private(set) var waiting: [UInt64]
    /// For each kind of preceding character, the positions at which a match can start.
    /// `emptyMatches` holds the kinds that may follow an empty match there.
    private(set) var entries: [[UInt64]] = []
    private(set) var emptyMatches: [Sides] = []
    /// For each kind of following character, the positions that complete a match.
    private(set) var accepting: [[UInt64]]

    init(_ automaton: Automaton) {
        classes = ScalarClasses(automaton)
        words = max(1, (automaton.positions + 63) / 64)
        let none = Array(repeating: UInt64(0), count: words)
        waiting = Array(repeating: 0, count: words * classes.members.count)
        accepting = Array(repeating: none, count: Side.allCases.count)
        addWaiting(automaton)
        for side in Side.allCases {
            var bits = none
            var empty: Sides = []
            for step in automaton.entries[side.rawValue] {
                if step.target == Automaton.Step.accept {
                    empty.formUnion(step.sides)
                } else {
                    bits.insert(Int(step.target))
                }
            }
            entries.append(bits)
            emptyMatches.append(empty)
        }
        for position in 0..<automaton.positions {
            for step in automaton.steps(after: position)
            where step.target == Automaton.Step.accept {
                for side in Side.allCases where step.sides.contains(side) {
                    accepting[side.rawValue].insert(position)
                }
            }
        }
    }

    private mutating func addWaiting(_ automaton: Automaton) {
        let positionsOfSet = Dictionary(
            grouping: automaton.setOfPosition.indices, by: { automaton.setOfPosition[$0] })
        for (scalarClass, sets) in classes.members.enumerated() {
            for set in sets {
                for position in positionsOfSet[set] ?? [] {
                    waiting[scalarClass * words + position / 64] |= 1 << UInt64(position % 64)
                }
            }
        }
    }
}

extension [UInt64] {
    /// Sets a bit, treating the array as a bit set.
    mutating func insert(_ bit: Int) { self[bit / 64] |= 1 << UInt64(bit % 64) }

    func contains(bit: Int) -> Bool { self[bit / 64] >> UInt64(bit % 64) & 1 == 1 }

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
