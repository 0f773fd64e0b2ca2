/// Computes the transitions of the lazy DFA by subset construction. An NFA state is a Glushkov
/// position and the `UTF8Automaton` row reached within its scalar, packed as `position << 16 |
/// row`.
struct Determinizer: Sendable {
    let utf8: UTF8Automaton
    /// The NFA states that are active at the start of a line, in addition to `unanchoredStarts`.
    private(set) var lineStart: [UInt32] = []
    private let automaton: GlushkovNFA
    /// The NFA states that are active at every byte, because a match may start anywhere.
    private var unanchoredStarts: [UInt32] = []
    /// The number of NFA states and transitions visited so far.
    private(set) var work = 0

    /// The NFA states of the DFA state being built. `previous` is the kind of the character that
    /// the current byte completed.
    private var targets: [UInt32] = []
    private var previous = CharacterKind.invalid
    /// The `UTF8Automaton` state that detects invalid UTF-8 after the current byte.
    private var invalid: UInt16 = 0
    /// For each NFA position, the value of `generation` when it was last added to `targets`. This
    /// detects duplicates without clearing the array for each new DFA state.
    private var added: [Int]
    private var generation = 0

    /// Reserved NFA position numbers that are not part of the pattern: `accept` checks the
    /// character after a match, and the others classify the preceding character.
    private static let accept: UInt32 = 0xffff
    private static let previousWord: UInt32 = 0xfffe
    private static let previousNonWord: UInt32 = 0xfffd
    private static let previousInvalid: UInt32 = 0xfffc

    init(_ automaton: GlushkovNFA) throws(PatternError) {
        self.automaton = automaton
        added = Array(repeating: 0, count: automaton.positionCount)
        utf8 = try UTF8Automaton(automaton.sets, hasWordAssertions: automaton.hasWordAssertions)
        if automaton.hasWordAssertions {
            unanchoredStarts = [
                Self.previousWord << 16 | UInt32(utf8.word),
                Self.previousNonWord << 16 | UInt32(utf8.nonWord),
            ]
            // Track whether the preceding bytes were invalid UTF-8 only if the pattern can match
            // the empty string between invalid bytes. No other match could be wrongly reported in
            // the middle of a valid scalar.
            if automaton.matchesBetweenInvalidBytes {
                unanchoredStarts.append(Self.previousInvalid << 16 | UInt32(utf8.invalid))
            }
        } else {
            begin()
            _ = add(automaton.startTransitions[CharacterKind.nonWord.rawValue][...])
            unanchoredStarts = targets
        }
        begin()
        _ = add(automaton.startTransitions[CharacterKind.lineEdge.rawValue][...])
        lineStart = Self.unique(targets).filter { !unanchoredStarts.contains($0) }
    }

    /// Returns the sorted NFA states after one byte of the given class, or nil if that byte
    /// completes a match.
    mutating func targets(of set: [UInt32], _ byteClass: Int) -> [UInt32]? {
        begin()
        for nfaState in set {
            guard advance(nfaState, byteClass) else { return nil }
        }
        for nfaState in unanchoredStarts {
            guard advance(nfaState, byteClass) else { return nil }
        }
        if automaton.hasWordAssertions {
            guard add(automaton.startTransitions[previous.rawValue][...]) else { return nil }
        }
        return Self.unique(targets)
    }

    private mutating func begin() {
        generation += 1
        targets.removeAll(keepingCapacity: true)
        previous = .invalid
        invalid = utf8.invalid
    }

    /// Advances one NFA state by a byte. Returns false if that completes a match.
    private mutating func advance(_ nfaState: UInt32, _ byteClass: Int) -> Bool {
        work += 1
        let target = utf8.target(of: UInt16(truncatingIfNeeded: nfaState), byteClass)
        if target == UTF8Automaton.dead { return true }
        let position = nfaState >> 16
        if target != UTF8Automaton.accept {
            targets.append(position << 16 | UInt32(target))
            if position == Self.previousInvalid {
                invalid = utf8.invalidAfterPrefix[target] ?? invalid
            }
            return true
        }
        switch position {
        case Self.accept: return false
        case Self.previousWord: previous = .word
        case Self.previousNonWord: previous = .nonWord
        case Self.previousInvalid: break
        default: return add(automaton.transitions(after: Int(position)))
        }
        return true
    }

    /// Adds the targets of `transitions`. Returns false if one is a match that needs no look-ahead.
    private mutating func add(_ transitions: ArraySlice<GlushkovNFA.Transition>) -> Bool {
        work += transitions.count
        for transition in transitions {
            if transition.target != GlushkovNFA.Transition.accept {
                guard added[Int(transition.target)] != generation else { continue }
                added[Int(transition.target)] = generation
                let root = utf8.roots[automaton.setOfPosition[Int(transition.target)]]
                targets.append(UInt32(transition.target) << 16 | UInt32(root))
            } else if transition.kinds == .all {
                return false
            } else {
                addLookahead(for: transition.kinds)
            }
        }
        return true
    }

    private mutating func addLookahead(for kinds: AdjacentCharacterKinds) {
        let accept = Self.accept << 16
        if kinds.contains(.lineEdge) { targets.append(accept | UInt32(utf8.lineEnd)) }
        guard automaton.hasWordAssertions else { return }
        if kinds.contains(.word) { targets.append(accept | UInt32(utf8.word)) }
        if kinds.contains(.nonWord) { targets.append(accept | UInt32(utf8.nonWord)) }
        if kinds.contains(.invalid) { targets.append(accept | UInt32(invalid)) }
    }

    private static func unique(_ nfaStates: [UInt32]) -> [UInt32] {
        var ordered = nfaStates.sorted()
        var uniqueCount = 0
        for index in ordered.indices where index == 0 || ordered[index] != ordered[uniqueCount - 1]
        {
            ordered[uniqueCount] = ordered[index]
            uniqueCount += 1
        }
        ordered.removeSubrange(uniqueCount...)
        return ordered
    }
}
