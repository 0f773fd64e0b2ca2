@testable import GrepvineSearch

/// A reference matcher that finds the matches of a line by backtracking from each offset. Slow, but
/// short enough to verify by reading.
struct BacktrackingMatcher {
    private let automaton: GlushkovNFA
    private let classes: ScalarClasses
    private var line: [UInt8] = []
    /// Pairs of NFA position and byte offset that are known not to lead to a match.
    private var dead: Set<[Int]> = []

    init(_ automaton: GlushkovNFA) {
        self.automaton = automaton
        classes = ScalarClasses(automaton)
    }

    mutating func spans(in line: [UInt8]) -> [Range<Int>] {
        self.line = line
        dead = []
        var spans: [Range<Int>] = []
        var index = 0
        while index <= line.count {
            guard
                let end = end(
                    of: automaton.startTransitions[side(before: index).rawValue][...], at: index)
            else {
                index += max(1, unit(at: index).length)
                continue
            }
            // An empty match directly after another match is not reported.
            if end > index || spans.last?.upperBound != index { spans.append(index..<end) }
            // After an empty match the next match may begin inside a scalar, as in ripgrep.
            index = end > index ? end : index + 1
        }
        return spans
    }

    private func unit(at index: Int) -> ScalarClasses.ClassifiedScalar {
        line.withUnsafeBytes { classes.classify(in: $0, at: index, end: line.count) }
    }

    private func side(before index: Int) -> CharacterKind {
        line.withUnsafeBytes { classes.classify(in: $0, endingAt: index, start: 0).kind }
    }

    private mutating func end(of steps: ArraySlice<GlushkovNFA.Transition>, at index: Int) -> Int? {
        let unit = unit(at: index)
        for step in steps {
            if step.target == GlushkovNFA.Transition.accept {
                if step.kinds.contains(unit.kind) { return index }
                continue
            }
            let position = Int(step.target)
            guard classes.members[unit.scalarClass].contains(automaton.setOfPosition[position]),
                !dead.contains([position, index])
            else { continue }
            let next = index + unit.length
            if let end = end(of: automaton.transitions(after: position), at: next) { return end }
            dead.insert([position, index])
        }
        return nil
    }
}
