/// Evaluates several `JSONPath`s against a document in one pass, without building a tree.
///
/// A path of `n` steps has `n + 1` states: one before each step, and a final one. Each value of the
/// document has the set of states that lead to it, with one bit for each, so the pass is linear for
/// any paths. A value whose set is empty is only checked for its syntax.
///
/// Stored documents are arbitrary, so duplicate names, invalid UTF-8 and lone surrogates are
/// accepted.
package struct JSONPathMatcher: Sendable {
    private static let maxDepth = 256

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
    }

    private var states: [State] = []
    private var texts: [UInt8] = []
    private var numbers: [JSONNumber] = []
    private var initials: UInt64 = 0
    private var finals: UInt64 = 0
    /// The states that advance on one name, on any name, on one index and on any index.
    private var onName: UInt64 = 0
    private var onAnyName: UInt64 = 0
    private var onIndex: UInt64 = 0
    private var onAnyIndex: UInt64 = 0
    /// The states before `..name`, which every child inherits.
    private var inherited: UInt64 = 0

    package init() {}

    /// Adds a path that must hold as well. Returns false if its states do not fit in the bit sets.
    package mutating func add(_ path: JSONPath) -> Bool {
        guard states.count + path.steps.count < UInt64.bitWidth else { return false }
        initials |= 1 << states.count
        for step in path.steps { add(step) }
        finals |= 1 << states.count
        var state = State(comparison: path.condition?.comparison)
        switch path.condition?.value {
        case nil: break
        case .null: state.type = UInt8(ascii: "n")
        case .bool(let value): state.type = UInt8(ascii: value ? "t" : "f")
        case .number(let number):
            (state.type, state.index) = (UInt8(ascii: "0"), numbers.count)
            state.roundedNumber = number.rounded
            numbers.append(number)
        case .text(let text): (state.type, state.text) = (UInt8(ascii: "\""), store(text))
        }
        states.append(state)
        return true
    }

    private mutating func add(_ step: JSONPath.Step) {
        let bit: UInt64 = 1 << states.count
        var state = State()
        switch step {
        case .name(let name): (state.text, onName) = (store(name), onName | bit)
        case .index(let index): (state.index, onIndex) = (index, onIndex | bit)
        case .child: (onAnyName, onAnyIndex) = (onAnyName | bit, onAnyIndex | bit)
        case .element: onAnyIndex |= bit
        case .descendant(let name):
            (state.text, onName, inherited) = (store(name), onName | bit, inherited | bit)
        }
        states.append(state)
    }

    private mutating func store(_ text: [UInt8]) -> Range<Int> {
        texts += text
        return texts.count - text.count..<texts.count
    }

    /// Returns whether all paths hold. Reads the entire document, because one that is not valid
    /// JSON never matches.
    package func matches(_ document: UnsafeRawBufferPointer) -> Bool {
        var cursor = unsafe JSONCursor(document)
        var pending = finals
        return visitValue(&cursor, in: initials, maxDepth: Self.maxDepth, &pending) && pending == 0
            && cursor.finish()
    }

    /// Reads a value that the states `set` lead to, and removes the paths that hold from `pending`,
    /// a set of final states. Returns false if the syntax is invalid.
    @inline(__always)
    private func visitValue(
        _ cursor: inout JSONCursor, in set: UInt64, maxDepth: Int, _ pending: inout UInt64
    ) -> Bool {
        guard set != 0, pending != 0 else { return cursor.skipValue(maxDepth: maxDepth) }
        let first = cursor.peek()
        let start = cursor.index
        let isContainer = first == UInt8(ascii: "{") || first == UInt8(ascii: "[")
        let isValid =
            isContainer && maxDepth > 0
            ? visitItems(&cursor, of: set, maxDepth: maxDepth - 1, &pending)
            : cursor.skipValue(maxDepth: maxDepth)
        guard isValid else { return false }
        pending &= ~filter(set & pending) { holds($0, first, start..<cursor.index, cursor) }
        return true
    }

    private func visitItems(
        _ cursor: inout JSONCursor, of set: UInt64, maxDepth: Int, _ pending: inout UInt64
    ) -> Bool {
        let isObject = !cursor.skip("[") && cursor.skip("{")
        let close: Unicode.Scalar = isObject ? "}" : "]"
        if cursor.skip(close) { return true }
        var index = 0
        repeat {
            let advancing: UInt64
            if isObject {
                guard let name = cursor.readName() else { return false }
                advancing = set & onAnyName | filter(set & onName) { isName(name, cursor, of: $0) }
            } else {
                advancing = set & onAnyIndex | filter(set & onIndex) { $0.index == index }
                index += 1
            }
            let next = advancing << 1 | set & inherited
            guard visitValue(&cursor, in: next, maxDepth: maxDepth, &pending) else { return false }
        } while cursor.skip(",")
        return cursor.skip(close)
    }

    /// Returns the states of a set that pass a test.
    @inline(__always)
    private func filter(_ set: UInt64, _ isIncluded: (State) -> Bool) -> UInt64 {
        var (rest, result) = (set, UInt64.zero)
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
        let isNumber = first == UInt8(ascii: "-") || first &- UInt8(ascii: "0") < 10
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
        guard first == UInt8(ascii: "\"") else { return comparison == .equal }
        return comparison.holds(
            compare(range.lowerBound + 1..<range.upperBound - 1, cursor, with: state), 0)
    }

    /// Returns whether the member name that was just read is the one that a state waits for.
    @inline(__always)
    private func isName(_ name: Range<Int>, _ cursor: JSONCursor, of state: State) -> Bool {
        (name.count == state.text.count || cursor.hasEscape)
            && compare(name, cursor, with: state) == 0
    }

    private func compare(_ string: Range<Int>, _ cursor: JSONCursor, with state: State) -> Int {
        cursor.compareString(at: string, with: texts.span.extracting(state.text))
    }
}
