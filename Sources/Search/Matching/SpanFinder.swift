/// Finds the byte ranges of the matches in a line, with leftmost-first semantics as in ripgrep. It
/// runs only on lines that are returned.
///
/// A reverse DFA pass first records, for each offset, the NFA positions that can still reach a
/// match. A forward pass then follows each match once, always taking the highest-priority viable
/// transition. The time is linear in the line, regardless of the number of matches and of how far
/// failed alternatives would extend.
struct SpanFinder: Sendable {
    /// A part of a long line that the reverse DFA reads in one call.
    private struct Piece {
        var range: Range<Int>
        /// The reverse DFA's state at the end of `range`.
        var state: BackwardDFA.State
    }

    private let automaton: Automaton
    private var states: BackwardDFA
    /// The range of the line that was read last. `stateIDs` holds the state at each of its offsets,
    /// including its end.
    private var piece = 0..<0
    private var places: [UInt32] = []
    /// The windows after the current one, as a stack with the next window on top.
    private var rest: [Piece] = []

    init(_ automaton: Automaton) {
        self.automaton = automaton
        states = BackwardDFA(automaton)
    }

    /// Returns the match ranges in the line `start..<end`, relative to `start`. The result is
    /// meaningless if the search was stopped.
    mutating func spans(
        in bytes: UnsafeRawBufferPointer, from start: Int, to end: Int, _ pace: inout Pace
    ) -> [Range<Int>] {
        guard unsafe readBackwards(bytes, from: start, to: end, &pace) else { return [] }
        var spans: [Range<Int>] = []
        var index = start
        while index <= end,
            let match = unsafe next(in: bytes, from: index, line: start..<end, &pace)
        {
            index = match.isEmpty ? match.upperBound + 1 : match.upperBound
            // Skip an empty match that directly follows another match.
            if match.isEmpty, spans.last?.upperBound == match.lowerBound - start { continue }
            spans.append(match.lowerBound - start..<match.upperBound - start)
        }
        return spans
    }

    /// Runs the reverse DFA over the line one window at a time, from the end, which leaves the
    /// first window loaded.
    private mutating func readBackwards(
        _ bytes: UnsafeRawBufferPointer, from start: Int, to end: Int, _ pace: inout Pace
    ) -> Bool {
        rest.removeAll(keepingCapacity: true)
        var next = Piece(range: start..<end, state: states.lineEnd)
        while true {
            if next.range.count > states.pieceLength {
                let first = unsafe UTF8Reader.boundary(
                    in: bytes, near: next.range.upperBound - states.pieceLength, line: start..<end)
                next.range = first..<next.range.upperBound
            }
            guard unsafe read(next, of: bytes, &pace) else { return false }
            if next.range.lowerBound == start { return true }
            rest.append(next)
            next = Piece(range: start..<next.range.lowerBound, state: states.state(places[0]))
        }
    }

    private mutating func read(
        _ next: Piece, of bytes: UnsafeRawBufferPointer, _ pace: inout Pace
    ) -> Bool {
        piece = next.range
        if places.count <= piece.count {
            places = Array(repeating: BackwardDFA.none, count: 2 * piece.count + 1)
        }
        return unsafe states.read(
            bytes, from: piece.lowerBound, to: piece.upperBound, next.state, into: &places, &pace)
    }

    /// Loads the next window if `index` is at the end of the current one. Returns false at the end
    /// of the line or if the search was stopped.
    private mutating func goesOn(
        at index: Int, of bytes: UnsafeRawBufferPointer, _ pace: inout Pace
    ) -> Bool {
        guard index == piece.upperBound else { return true }
        guard let next = rest.popLast() else { return false }
        return unsafe read(next, of: bytes, &pace)
    }

    /// Returns the first match that starts at or after `start`.
    private mutating func next(
        in bytes: UnsafeRawBufferPointer, from start: Int, line: Range<Int>, _ pace: inout Pace
    ) -> Range<Int>? {
        var index = start
        if index > piece.upperBound {
            guard unsafe goesOn(at: piece.upperBound, of: bytes, &pace) else { return nil }
        }
        // After an empty match the search resumes one byte later, so another empty match may lie
        // inside a scalar.
        while index < piece.upperBound, places[index - piece.lowerBound] == BackwardDFA.none {
            if isEmptyMatch(after: .broken, before: .broken) { return index..<index }
            index += 1
        }
        let last = unsafe states.classes.unit(in: bytes, endingAt: index, start: line.lowerBound)
        var before = UInt8(1) << UInt8(last.side.rawValue)
        while !beginning(from: &index, &before) {
            guard unsafe goesOn(at: index, of: bytes, &pace) else { return nil }
        }
        let side = Side(rawValue: before.trailingZeroBitCount) ?? .edge
        return unsafe match(from: index, after: side, in: bytes, &pace)
    }

    private func isEmptyMatch(after before: Side, before after: Side) -> Bool {
        automaton.entries[before.rawValue].contains {
            $0.target == Automaton.Step.accept && $0.sides.contains(after)
        }
    }

    /// Advances `index` to the next match start in the current window, or returns false with
    /// `index` at the window's end. `before` tracks the kind of the preceding character, as a bit.
    private func beginning(from index: inout Int, _ before: inout UInt8) -> Bool {
        var place = index - piece.lowerBound
        defer { index = piece.lowerBound + place }
        while true {
            let state = Int(places[place])
            if states.beginnings[state] & before != 0 { return true }
            if place == piece.count { return false }
            if state != 0 { before = states.sides[state] }
            place += 1
        }
    }

    /// Returns the match that starts at `start`, taking at each step the highest-priority
    /// transition that can reach a match.
    private mutating func match(
        from start: Int, after before: Side, in bytes: UnsafeRawBufferPointer, _ pace: inout Pace
    ) -> Range<Int>? {
        var index = start
        var target = step(of: automaton.entries[before.rawValue][...], at: index)
        while target != Automaton.Step.accept {
            guard unsafe goesOn(at: index, of: bytes, &pace) else { return nil }
            repeat { index += 1 } while places[index - piece.lowerBound] == BackwardDFA.none
            target = step(of: automaton.steps(after: Int(target)), at: index)
        }
        return start..<index
    }

    private func step(of steps: ArraySlice<Automaton.Step>, at index: Int) -> Int32 {
        let state = places[index - piece.lowerBound]
        let side = states.sides[Int(state)]
        for step in steps {
            if step.target == Automaton.Step.accept {
                if step.sides.rawValue & side != 0 { return step.target }
            } else if states.contains(step.target, in: state) {
                return step.target
            }
        }
        preconditionFailure("no viable transition at an offset where the reverse DFA found a match")
    }
}
