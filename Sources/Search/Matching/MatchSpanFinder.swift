import GrepvineDistCore

/// Finds the byte ranges of the matches in a line, with leftmost-first semantics as in ripgrep. It
/// runs only on lines that are returned.
///
/// A reverse DFA pass first records, for each offset, the NFA positions that can still reach a
/// match. A forward pass then follows each match once, always taking the highest-priority viable
/// transition. The time is linear in the line, regardless of the number of matches and of how far
/// failed alternatives would extend.
struct MatchSpanFinder: Sendable {
    /// A part of a long line that the reverse DFA reads in one call.
    private struct Window {
        var range: Range<Int>
        /// The reverse DFA's state at the end of `range`; nil at the end of the line.
        var state: ReverseReachabilityDFA.State?
    }

    private let automaton: GlushkovNFA
    private let fixedLength: Int?
    private var dfa: ReverseReachabilityDFA
    /// The range of the line that was read last. `stateIDs` holds the state at each of its offsets,
    /// including its end.
    private var window = 0..<0
    private var stateIDs: [UInt32] = []
    /// The parts of a long line that follow the one being searched, as a stack with the next part
    /// on top.
    private var pendingWindows: [Window] = []

    /// - Parameter fixedLength: See `RegexAST.fixedMatchLength`.
    init(_ automaton: GlushkovNFA, fixedLength: Int? = nil) {
        self.automaton = automaton
        self.fixedLength = fixedLength
        dfa = ReverseReachabilityDFA(automaton)
    }

    var cacheBytes: Int { dfa.cacheBytes + 4 * stateIDs.capacity }

    /// Adds the match ranges in `line` to `spans`, relative to `origin`.
    /// The result is meaningless if the search was stopped.
    mutating func find(
        _ spans: inout PackedMatches, in bytes: UnsafeRawBufferPointer, _ line: Range<Int>,
        origin: Int, _ poller: inout CancellationPoller
    ) {
        let start = line.lowerBound
        let end = line.upperBound
        guard unsafe readBackwards(bytes, from: start, to: end, &poller) else { return }
        var index = start
        while index <= end,
            let match = unsafe next(in: bytes, from: index, line: line, &poller)
        {
            index = match.isEmpty ? match.upperBound + 1 : match.upperBound
            // Skip an empty match that directly follows another match.
            if match.isEmpty, spans.count > 0, spans.end == match.lowerBound - origin { continue }
            spans.append(match.lowerBound - origin..<match.upperBound - origin)
        }
    }

    /// Runs the reverse DFA over the line from its end, one bounded byte range (window) at a time.
    /// Afterwards `stateIDs` holds the states for the line's first window.
    private mutating func readBackwards(
        _ bytes: UnsafeRawBufferPointer, from start: Int, to end: Int,
        _ poller: inout CancellationPoller
    ) -> Bool {
        if !pendingWindows.isEmpty { pendingWindows.removeAll() }
        var next = Window(range: start..<end, state: nil)
        while true {
            if next.range.count > dfa.windowLength {
                let first = unsafe UTF8Decoding.boundary(
                    in: bytes, near: next.range.upperBound - dfa.windowLength, line: start..<end)
                next.range = first..<next.range.upperBound
            }
            guard unsafe read(next, of: bytes, &poller) else { return false }
            if next.range.lowerBound == start { return true }
            pendingWindows.append(next)
            next = Window(range: start..<next.range.lowerBound, state: dfa.state(stateIDs[0]))
        }
    }

    private mutating func read(
        _ next: Window, of bytes: UnsafeRawBufferPointer, _ poller: inout CancellationPoller
    ) -> Bool {
        window = next.range
        if stateIDs.count <= window.count {
            stateIDs = Array(repeating: ReverseReachabilityDFA.none, count: 2 * window.count + 1)
        }
        return unsafe dfa.read(
            bytes, from: window.lowerBound, to: window.upperBound, next.state, into: &stateIDs,
            &poller)
    }

    /// Reads the next window if `index` is at the end of the current one. Returns false at the end
    /// of the line or if the search was stopped.
    private mutating func loadNextWindow(
        at index: Int, of bytes: UnsafeRawBufferPointer, _ poller: inout CancellationPoller
    ) -> Bool {
        guard index == window.upperBound else { return true }
        guard let next = pendingWindows.popLast() else { return false }
        return unsafe read(next, of: bytes, &poller)
    }

    /// Returns the first match that starts at or after `start`.
    private mutating func next(
        in bytes: UnsafeRawBufferPointer, from start: Int, line: Range<Int>,
        _ poller: inout CancellationPoller
    ) -> Range<Int>? {
        var index = start
        if index > window.upperBound {
            guard unsafe loadNextWindow(at: window.upperBound, of: bytes, &poller) else {
                return nil
            }
        }
        // After an empty match the search resumes one byte later, possibly in the middle of a
        // multi-byte scalar, where only another empty match can occur.
        while index < window.upperBound,
            stateIDs[index - window.lowerBound] == ReverseReachabilityDFA.none
        {
            if automaton.matchesBetweenInvalidBytes { return index..<index }
            index += 1
        }
        let last = unsafe dfa.classes.classify(in: bytes, endingAt: index, start: line.lowerBound)
        var before = UInt8(1) << UInt8(last.kind.rawValue)
        while !advanceToMatchStart(from: &index, &before) {
            guard unsafe loadNextWindow(at: index, of: bytes, &poller) else { return nil }
        }
        let kind = CharacterKind(rawValue: before.trailingZeroBitCount) ?? .lineEdge
        return unsafe match(from: index, after: kind, in: bytes, &poller)
    }

    /// Advances `index` to the next match start in `window`, or returns false with `index` at its
    /// end. `before` tracks the `CharacterKind` of the preceding character, as a bit.
    private func advanceToMatchStart(from index: inout Int, _ before: inout UInt8) -> Bool {
        var offset = index - window.lowerBound
        defer { index = window.lowerBound + offset }
        while true {
            let state = Int(stateIDs[offset])
            if dfa.matchStarts[state] & before != 0 { return true }
            if offset == window.count { return false }
            if state != 0 { before = dfa.kinds[state] }
            offset += 1
        }
    }

    /// Returns the match that starts at `start`, taking at each step the highest-priority
    /// transition that can reach a match.
    private mutating func match(
        from start: Int, after before: CharacterKind, in bytes: UnsafeRawBufferPointer,
        _ poller: inout CancellationPoller
    ) -> Range<Int>? {
        var index = start
        // A fixed length leaves no choice of where a match ends.
        if let fixedLength, start + 4 * fixedLength <= window.upperBound || pendingWindows.isEmpty {
            for _ in 0..<fixedLength {
                index += unsafe max(1, (~bytes[index]).leadingZeroBitCount)
            }
            return start..<index
        }
        let starts = automaton.startTransitions[before.rawValue]
        var target = chooseTransition(of: starts, starts.indices, at: index)
        let transitions = automaton.transitions
        let offsets = automaton.transitionOffsets
        while target != GlushkovNFA.Transition.accept {
            guard unsafe loadNextWindow(at: index, of: bytes, &poller) else { return nil }
            repeat {
                index += 1
            } while stateIDs[index - window.lowerBound] == ReverseReachabilityDFA.none
            let range = offsets[Int(target)]..<offsets[Int(target) + 1]
            target = chooseTransition(of: transitions, range, at: index)
        }
        return start..<index
    }

    @inline(__always)
    private func chooseTransition(
        of transitions: [GlushkovNFA.Transition], _ range: Range<Int>, at index: Int
    ) -> Int32 {
        let state = stateIDs[index - window.lowerBound]
        let kind = dfa.kinds[Int(state)]
        for number in range {
            let transition = transitions[number]
            if transition.target == GlushkovNFA.Transition.accept {
                if transition.kinds.rawValue & kind != 0 { return transition.target }
            } else if dfa.contains(transition.target, in: state) {
                return transition.target
            }
        }
        preconditionFailure("no viable transition at an offset where the reverse DFA found a match")
    }
}
