/// Evaluates several `JSONPath`s against a document in one pass, without building a tree.
///
/// A path of `n` steps has `n + 1` states: one before each step, and a final one. Each value of the
/// document has the set of states that lead to it, with one bit for each, so the pass is linear for
/// any paths. A value whose set is empty is only checked for its syntax.
///
/// Stored documents are arbitrary, so invalid UTF-8 and lone surrogates are accepted.
package struct JSONPathMatcher: Sendable {
    package enum Outcome {
        case complete
        /// The document is not valid JSON.
        case invalid
        /// A step met a duplicate name or a string that may hold a document. The general evaluator
        /// must decide.
        case undecided
    }

    /// The operand of a state's step, or of the condition in a final state. It holds no references,
    /// so reading it needs no reference counting.
    private struct State {
        /// The position in `texts` of a member name or a compared string.
        var text = 0..<0
        /// An array index, or the position in `numbers` of a compared number.
        var index = 0
        var comparison: JSONPath.Comparison?
        /// The first byte of a JSON value of the compared type; `0` stands for any number.
        var type: UInt8 = 0
        var roundedNumber = 0.0
        var path = 0
    }

    /// The final states that still need values, the outcome if the pass ends early, and the
    /// argument of `walk`.
    private typealias Progress = (pending: UInt64, failure: Outcome, mayBeEncoded: Bool)

    private var states: [State] = []
    private var texts: [UInt8] = []
    private var numbers: [JSONNumber] = []
    private var initials: UInt64 = 0
    private var finals: UInt64 = 0
    /// The states that advance on one name, on one index and on any child.
    private var onName: UInt64 = 0
    private var onIndex: UInt64 = 0
    private var onAny: UInt64 = 0
    /// The states before `..name`, which every child inherits.
    private var inherited: UInt64 = 0
    /// A bit for the length of each name in a step, modulo 64.
    private var nameLengths: UInt64 = 0
    private let mayHoldDocument: @Sendable (JSONNode, _ mayBeEncoded: Bool) -> Bool

    /// - Parameter mayHoldDocument: Tests a string to which a step is applied.
    package init(mayHoldDocument: @escaping @Sendable (JSONNode, _ mayBeEncoded: Bool) -> Bool) {
        self.mayHoldDocument = mayHoldDocument
    }

    /// Adds a path. Returns false if its states do not fit in the bit sets.
    package mutating func add(_ path: JSONPath, number: Int) -> Bool {
        guard states.count + path.steps.count < UInt64.bitWidth else { return false }
        initials |= 1 << states.count
        for step in path.steps { add(step) }
        finals |= 1 << states.count
        var state = State(comparison: path.condition?.comparison, path: number)
        switch path.condition?.value {
        case nil: break
        case .null: state.type = UInt8(ascii: "n")
        case .bool(let value): state.type = UInt8(ascii: value ? "t" : "f")
        case .number(let number):
            state.type = UInt8(ascii: "0")
            state.index = numbers.count
            state.roundedNumber = number.rounded
            numbers.append(number)
        case .text(let text):
            state.type = UInt8(ascii: "\"")
            state.text = store(text)
        }
        states.append(state)
        return true
    }

    private mutating func add(_ step: JSONPath.Step) {
        let bit: UInt64 = 1 << states.count
        var state = State()
        switch step {
        case .name(let name):
            state.text = store(name)
            onName |= bit
        case .index(let index):
            state.index = index
            onIndex |= bit
        case .child: onAny |= bit
        case .descendant(let name):
            state.text = store(name)
            onName |= bit
            inherited |= bit
        }
        nameLengths |= 1 &<< UInt64(state.text.count)
        states.append(state)
    }

    private mutating func store(_ text: [UInt8]) -> Range<Int> {
        texts += text
        return texts.count - text.count..<texts.count
    }

    /// Calls `isLast` for each value that a path selects and that satisfies its condition, until it
    /// returns true for that path. The rest of the document has not been checked at that time.
    ///
    /// - Parameter mayBeEncoded: Whether a descendant step must expect more than JSON in a string.
    @inline(never)
    package func walk(
        _ document: UnsafeRawBufferPointer, mayBeEncoded: Bool,
        _ isLast: (_ path: Int, JSONNode) -> Bool
    ) -> Outcome {
        var cursor = unsafe JSONCursor(document, allowsNonFinite: true)
        var progress: Progress = (finals, .invalid, mayBeEncoded)
        let isValid = visitValue(
            &cursor, in: initials, maxDepth: JSONNode.maxDepth, &progress, isLast)
        return isValid && cursor.finish() ? .complete : progress.failure
    }

    /// Reads a value that the states `set` lead to. Returns false to end the pass.
    @inline(__always)
    private func visitValue(
        _ cursor: inout JSONCursor, in set: UInt64, maxDepth: Int, _ progress: inout Progress,
        _ isLast: (_ path: Int, JSONNode) -> Bool
    ) -> Bool {
        guard set != 0, progress.pending != 0 else { return cursor.skipValue(maxDepth: maxDepth) }
        let first = cursor.peek()
        let start = cursor.index
        let isContainer = first == UInt8(ascii: "{") || first == UInt8(ascii: "[")
        let isValid =
            isContainer && maxDepth > 0
            ? cursor.outOfLine {
                visitItems(&$0, of: set, maxDepth: maxDepth - 1, &progress, isLast)
            }
            : cursor.skipValue(maxDepth: maxDepth)
        guard isValid else { return false }
        if set & ~finals != 0, first == UInt8(ascii: "\"") {
            // JSON within a string has no name for a descendant step unless it has escapes.
            let mayBeEncoded = progress.mayBeEncoded || set & ~(finals | inherited) != 0
            if mayBeEncoded || cursor.hasEscape,
                mayHoldDocument(cursor.node(from: start), mayBeEncoded)
            {
                progress.failure = .undecided
                return false
            }
        }
        let finished = filter(set & progress.pending) { state in
            holds(state, first, start..<cursor.index, cursor)
                && isLast(state.path, cursor.node(from: start))
        }
        progress.pending &= ~finished
        return true
    }

    @inline(never)
    private func visitItems(
        _ outer: inout JSONCursor, of set: UInt64, maxDepth: Int, _ progress: inout Progress,
        _ isLast: (_ path: Int, JSONNode) -> Bool
    ) -> Bool {
        var cursor = outer
        defer { outer = cursor }
        let isObject = !cursor.skip("[") && cursor.skip("{")
        let close: Unicode.Scalar = isObject ? "}" : "]"
        if cursor.skip(close) { return true }
        let lengths = set & (onAny | inherited) == 0 ? nameLengths : .max
        var index = 0
        var seen = UInt64.zero
        repeat {
            let advancing: UInt64
            if isObject {
                guard let name = cursor.readName(withOneOf: lengths, maxDepth: maxDepth) else {
                    break
                }
                advancing = filter(set & onName) { isName(name, cursor, of: $0) }
                guard advancing & seen == 0 else {
                    progress.failure = .undecided
                    return false
                }
                seen |= advancing
            } else {
                advancing = filter(set & onIndex) { $0.index == index }
                index += 1
            }
            let next = (advancing | set & onAny) << 1 | set & inherited
            guard visitValue(&cursor, in: next, maxDepth: maxDepth, &progress, isLast) else {
                return false
            }
        } while cursor.skip(",")
        return cursor.skip(close)
    }

    /// Returns the states of a set that pass a test.
    @inline(__always)
    private func filter(_ set: UInt64, _ isIncluded: (State) -> Bool) -> UInt64 {
        var rest = set
        var result = UInt64.zero
        while rest != 0 {
            let number = rest.trailingZeroBitCount
            if isIncluded(states[number]) { result |= 1 &<< UInt64(truncatingIfNeeded: number) }
            rest &= rest &- 1
        }
        return result
    }

    /// Returns whether the value at `range`, which begins with the byte `first`, satisfies the
    /// condition of a final state. Only two strings or two numbers are ordered.
    private func holds(_ state: State, _ first: UInt8, _ range: Range<Int>, _ cursor: JSONCursor)
        -> Bool
    {
        guard let comparison = state.comparison else { return true }
        let isNumber =
            first &- UInt8(ascii: "0") < 10 || first == UInt8(ascii: "-")
            || first == UInt8(ascii: "I")
        guard state.type == (isNumber ? UInt8(ascii: "0") : first) else {
            return comparison == .notEqual
        }
        if isNumber {
            // Rounding never reverses an order, so only a tie needs the exact values.
            let number = cursor.number(at: range)
            return number == state.roundedNumber
                ? comparison.holds(cursor.exactNumber(at: range), numbers[state.index])
                : comparison.holds(number, state.roundedNumber)
        }
        guard first == UInt8(ascii: "\"") else { return comparison.holds(0, 0) }
        return comparison.holds(
            compare(range.lowerBound + 1..<range.upperBound - 1, cursor, with: state), 0)
    }

    /// Returns whether the member name that was just read is the one that a state waits for.
    @inline(__always)
    private func isName(_ name: Range<Int>, _ cursor: JSONCursor, of state: State) -> Bool {
        if cursor.hasEscape { return compare(name, cursor, with: state) == 0 }
        let shift = name.lowerBound &- state.text.lowerBound
        return name.upperBound &- state.text.upperBound == shift
            && state.text.allSatisfy { texts[$0] == cursor.byte(at: $0 &+ shift) }
    }

    private func compare(_ string: Range<Int>, _ cursor: JSONCursor, with state: State) -> Int {
        cursor.compareString(at: string, with: texts.span.extracting(state.text))
    }
}
