/// A lazy DFA that reads a line backwards and computes, for each offset, the NFA positions that can
/// consume the scalar there and still reach a match. A forward pass can then follow a match without
/// backtracking.
///
/// States are built on demand and the cache is bounded. States built while the cache is full are
/// valid only for the current window of text.
struct BackwardDFA: Sendable {
    /// A set of NFA positions and the kind of the character at the same offset.
    struct State: Hashable, Sendable {
        /// The positions that consume the scalar at this offset and can complete a match.
        var positions: [UInt64]
        /// The kind of the character that starts at this offset.
        var side: Side
    }

    /// The state ID of offsets inside a multi-byte scalar. In the transition table it marks a
    /// transition not yet computed.
    static let none: UInt32 = 0

    private static let cacheLimit = 4 << 20

    private let sets: PositionSets
    private var steps: PositionSteps
    private let stride: Int
    private var table: [UInt32] = []
    private var known: [State: UInt32] = [:]
    /// The position sets of all states, concatenated. `kinds` holds each state's character kind as
    /// a bit.
    private var positions: [UInt64] = []
    private(set) var sides: [UInt8] = []
    /// For each state, one bit for each kind of preceding character after which a match can start.
    private(set) var beginnings: [UInt8] = []
    private var behind: [UInt64]
    /// The number of states built so far, for tests of the complexity bounds.
    private(set) var work = 0

    init(_ automaton: Automaton) {
        sets = PositionSets(automaton)
        steps = PositionSteps(automaton, words: sets.words, isBackward: true)
        stride = sets.classes.members.count
        behind = Array(repeating: 0, count: sets.words)
        reset()
    }

    /// The number of bytes of a line that are read at a time. It is smaller when position sets are
    /// large.
    var pieceLength: Int { max(1 << 10, min(64 << 10, (1 << 20) / sets.words)) }

    var classes: ScalarClasses { sets.classes }

    /// The state at the end of a line, where no position can consume a scalar.
    var lineEnd: State {
        State(positions: Array(repeating: 0, count: sets.words), side: .edge)
    }

    func state(_ id: UInt32) -> State {
        let first = Int(id) * sets.words
        let side = Side(rawValue: sides[Int(id)].trailingZeroBitCount) ?? .edge
        return State(positions: Array(positions[first..<first + sets.words]), side: side)
    }

    @inline(__always)
    func contains(_ position: Int32, in id: UInt32) -> Bool {
        let word = positions[Int(id) * sets.words + Int(position) / 64]
        return word >> UInt64(Int(position) % 64) & 1 == 1
    }

    private mutating func reset() {
        table = Array(repeating: Self.none, count: stride)
        known.removeAll(keepingCapacity: true)
        positions = Array(repeating: 0, count: sets.words)
        sides = [0]
        beginnings = [0]
    }

    private var isFull: Bool { table.count * 4 + positions.count * 16 > Self.cacheLimit }

    private mutating func id(of state: State) -> UInt32 {
        if let id = known[state] { return id }
        let id = UInt32(sides.count)
        // When the cache is full, the state gets no table row and its transitions are recomputed
        // each time.
        if !isFull {
            known[state] = id
            table.append(contentsOf: repeatElement(Self.none, count: stride))
        }
        work += 1
        positions += state.positions
        sides.append(1 << UInt8(state.side.rawValue))
        beginnings.append(beginnings(of: state))
        return id
    }

    private func beginnings(of state: State) -> UInt8 {
        var bits: UInt8 = 0
        for before in Side.allCases
        where sets.emptyMatches[before.rawValue].contains(state.side)
            || state.positions.intersects(sets.entries[before.rawValue])
        {
            bits |= 1 << UInt8(before.rawValue)
        }
        return bits
    }

    /// Stores the state ID of each offset from `start` through `end` in `stateIDs`. Both offsets
    /// must be scalar boundaries, and `last` is the state at `end`. Returns false if the search was
    /// stopped.
    ///
    /// The call invalidates the state IDs of earlier calls.
    mutating func read(
        _ bytes: UnsafeRawBufferPointer, from start: Int, to end: Int, _ last: State,
        into places: inout [UInt32], _ pace: inout Pace
    ) -> Bool {
        if isFull { reset() }
        var current = id(of: last)
        var index = end
        places[end - start] = current
        while index > start {
            let unit = unsafe sets.classes.unit(in: bytes, endingAt: index, start: start)
            let cell = Int(current) * stride + unit.scalarClass
            var next = cell < table.count ? table[cell] : Self.none
            if next == Self.none {
                let (made, work) = target(of: current, unit)
                guard pace.goesOn(after: work) else { return false }
                next = made
                if cell < table.count { table[cell] = next }
            }
            index -= unit.length
            places[index - start] = next
            for inner in 1..<max(1, unit.length) { places[index - start + inner] = Self.none }
            current = next
        }
        return pace.goesOn(after: end - start)
    }

    private mutating func target(
        of id: UInt32, _ unit: ScalarClasses.Unit
    ) -> (UInt32, work: Int) {
        let first = Int(id) * sets.words
        for word in 0..<sets.words { behind[word] = positions[first + word] }
        var found = sets.accepting[sides[Int(id)].trailingZeroBitCount]
        let work = steps.add(from: behind, to: &found)
        let row = unit.scalarClass * sets.words
        for word in 0..<sets.words { found[word] &= sets.waiting[row + word] }
        return (self.id(of: State(positions: found, side: unit.side)), 16 + work)
    }
}
