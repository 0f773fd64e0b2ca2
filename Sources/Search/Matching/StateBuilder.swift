/// Computes the transitions of the lazy DFA by subset construction. An NFA state is a Glushkov
/// position and the `UTF8Automaton` row reached within its scalar, packed as `position << 16 |
/// row`.
struct StateBuilder: Sendable {
    let graph: ByteGraph
    /// The NFA states that are active at the start of a line, in addition to `unanchoredStarts`.
    private(set) var lineStart: [UInt32] = []
    private let automaton: Automaton
    /// The NFA states that are active at every byte, because a match may start anywhere.
    private var always: [UInt32] = []
    /// The number of NFA states and transitions visited so far.
    private(set) var work = 0

    /// The set under construction. `previous` is the kind of the character that the current byte
    /// completed.
    private var targets: [UInt32] = []
    private var previous = Side.broken
    /// The `UTF8Automaton` row that detects invalid UTF-8 after the current byte.
    private var broken: UInt16 = 0
    /// For each position, the generation in which it was last added, to avoid duplicates.
    private var added: [Int]
    private var clock = 0

    /// Pseudo-positions: `accept` checks the character after a match, and the others classify the
    /// preceding character.
    private static let accept: UInt32 = 0xffff
    private static let previousWord: UInt32 = 0xfffe
    private static let previousOther: UInt32 = 0xfffd
    private static let previousBroken: UInt32 = 0xfffc

    init(_ automaton: Automaton) throws(PatternError) {
        self.automaton = automaton
        added = Array(repeating: 0, count: automaton.positions)
        graph = try ByteGraph(automaton.sets, withWords: automaton.looksAtWords)
        if automaton.looksAtWords {
            always = [
                Self.previousWord << 16 | UInt32(graph.word),
                Self.previousOther << 16 | UInt32(graph.other),
            ]
            // Only an empty match between invalid bytes could be reported wrongly inside a valid
            // scalar.
            let isEmptyMatch = automaton.entries[Side.broken.rawValue].contains {
                $0.target == Automaton.Step.accept && $0.sides.contains(.broken)
            }
            if isEmptyMatch { always.append(Self.previousBroken << 16 | UInt32(graph.broken)) }
        } else {
            begin()
            _ = add(automaton.entries[Side.other.rawValue][...])
            always = targets
        }
        begin()
        _ = add(automaton.entries[Side.edge.rawValue][...])
        lineStart = Self.unique(targets).filter { !always.contains($0) }
    }

    /// Returns the sorted NFA states after one byte of the given class, or nil if that byte
    /// completes a match.
    mutating func targets(of set: [UInt32], _ byteClass: Int) -> [UInt32]? {
        begin()
        for element in set {
            guard advance(element, byteClass) else { return nil }
        }
        for element in always {
            guard advance(element, byteClass) else { return nil }
        }
        if automaton.looksAtWords {
            guard add(automaton.entries[previous.rawValue][...]) else { return nil }
        }
        return Self.unique(targets)
    }

    private mutating func begin() {
        clock += 1
        targets.removeAll(keepingCapacity: true)
        previous = .broken
        broken = graph.broken
    }

    /// Advances one NFA state by a byte. Returns false if that completes a match.
    private mutating func advance(_ element: UInt32, _ byteClass: Int) -> Bool {
        work += 1
        let target = graph.target(of: UInt16(truncatingIfNeeded: element), byteClass)
        if target == ByteGraph.dead { return true }
        let position = element >> 16
        if target != ByteGraph.done {
            targets.append(position << 16 | UInt32(target))
            if position == Self.previousBroken { broken = graph.brokenInside[target] ?? broken }
            return true
        }
        switch position {
        case Self.accept: return false
        case Self.previousWord: previous = .word
        case Self.previousOther: previous = .other
        case Self.previousBroken: break
        default: return add(automaton.steps(after: Int(position)))
        }
        return true
    }

    /// Adds the targets of `transitions`. Returns false if one is a match that needs no look-ahead.
    private mutating func add(_ steps: ArraySlice<Automaton.Step>) -> Bool {
        work += steps.count
        for step in steps {
            if step.target != Automaton.Step.accept {
                guard added[Int(step.target)] != clock else { continue }
                added[Int(step.target)] = clock
                let root = graph.roots[automaton.setOfPosition[Int(step.target)]]
                targets.append(UInt32(step.target) << 16 | UInt32(root))
            } else if step.sides == .all {
                return false
            } else {
                addWatchers(for: step.sides)
            }
        }
        return true
    }

    private mutating func addWatchers(for sides: Sides) {
        let accept = Self.accept << 16
        if sides.contains(.edge) { targets.append(accept | UInt32(graph.lineEnd)) }
        guard automaton.looksAtWords else { return }
        if sides.contains(.word) { targets.append(accept | UInt32(graph.word)) }
        if sides.contains(.other) { targets.append(accept | UInt32(graph.other)) }
        if sides.contains(.broken) { targets.append(accept | UInt32(broken)) }
    }

    private static func unique(_ elements: [UInt32]) -> [UInt32] {
        var ordered = elements.sorted()
        var kept = 0
        for index in ordered.indices where index == 0 || ordered[index] != ordered[kept - 1] {
            ordered[kept] = ordered[index]
            kept += 1
        }
        ordered.removeSubrange(kept...)
        return ordered
    }

    /// A scanner for the bytes that can start a match from the idle state. Nil if those bytes are
    /// too many or too common, or if the pattern depends on line starts or word boundaries.
    var leavingSpans: ByteSpans? {
        guard !automaton.looksAtWords, lineStart.isEmpty else { return nil }
        let leaves = (0..<256).map { byte in
            always.contains { element in
                let row = UInt16(truncatingIfNeeded: element)
                return graph.target(of: row, Int(graph.classes[byte])) != ByteGraph.dead
            }
        }
        return ByteSpans(leaves)
    }
}
