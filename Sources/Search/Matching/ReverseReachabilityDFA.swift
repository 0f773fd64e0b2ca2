/// A lazy DFA that reads a line backwards and computes, for each offset, the NFA positions that can
/// consume the scalar there and still reach a match. A forward pass can then follow a match without
/// backtracking.
///
/// States are built on demand and the cache is bounded. States built while the cache is full are
/// valid only for the current window of text.
struct ReverseReachabilityDFA: Sendable {
    /// The DFA state at one text offset: the NFA states that can still complete a match from there,
    /// and the kind of the character that starts there.
    struct State: Hashable, Sendable {
        /// A bit set of the NFA states that consume the scalar at this offset and can still
        /// complete a match.
        var positions: [UInt64]
        /// The kind of the character that starts at this offset.
        var kind: CharacterKind

        /// Hashes all words in one call, which is several times faster for a large pattern.
        func hash(into hasher: inout Hasher) {
            hasher.combine(kind)
            unsafe positions.withUnsafeBytes { unsafe hasher.combine(bytes: $0) }
        }
    }

    /// The state ID of offsets inside a multi-byte scalar. In the transition table it marks a
    /// transition not yet computed.
    static let none: UInt32 = 0

    private static let cacheLimit = 4 << 20

    private let masks: PositionMasks
    private var transitions: BitParallelTransitions
    private let stride: Int
    private var table: [UInt32] = []
    private var cache: [State: UInt32] = [:]
    /// The NFA state bit sets of all DFA states, concatenated. `kinds` holds each DFA state's
    /// `CharacterKind` as a bit.
    private var positions: [UInt64] = []
    private(set) var kinds: [UInt8] = []
    /// For each DFA state, a bit mask of the `CharacterKind` values of the preceding character that
    /// allow a match to start there.
    private(set) var matchStarts: [UInt8] = []
    private var successors: [UInt64]
    /// The state at the end of a line, where no scalar is left to consume.
    private var lineEnd: UInt32 = 0

    init(_ automaton: GlushkovNFA) {
        masks = PositionMasks(automaton)
        transitions = BitParallelTransitions(automaton, words: masks.words, isReverse: true)
        stride = masks.classes.members.count
        successors = Array(repeating: 0, count: masks.words)
        reset()
    }

    /// The number of bytes of a line that are read at a time. It is smaller for a large NFA, whose
    /// state sets take more memory.
    var windowLength: Int { max(1 << 10, min(64 << 10, (1 << 20) / masks.words)) }

    var classes: ScalarClasses { masks.classes }

    func state(_ id: UInt32) -> State {
        let first = Int(id) * masks.words
        let kind = CharacterKind(rawValue: kinds[Int(id)].trailingZeroBitCount) ?? .lineEdge
        return State(positions: Array(positions[first..<first + masks.words]), kind: kind)
    }

    @inline(__always)
    func contains(_ position: Int32, in id: UInt32) -> Bool {
        let word = positions[Int(id) * masks.words + Int(position) / 64]
        return word >> UInt64(Int(position) % 64) & 1 == 1
    }

    private mutating func reset() {
        table = Array(repeating: Self.none, count: stride)
        cache.removeAll(keepingCapacity: true)
        positions = Array(repeating: 0, count: masks.words)
        kinds = [0]
        matchStarts = [0]
        lineEnd = id(of: State(positions: Array(repeating: 0, count: masks.words), kind: .lineEdge))
    }

    var cacheBytes: Int { table.count * 4 + positions.count * 16 }
    private var isFull: Bool { cacheBytes > Self.cacheLimit }

    private mutating func id(of state: State) -> UInt32 {
        if let id = cache[state] { return id }
        let id = UInt32(kinds.count)
        // When the cache is full, the state gets no table row and its transitions are recomputed
        // each time.
        if !isFull {
            cache[state] = id
            table.append(contentsOf: repeatElement(Self.none, count: stride))
        }
        positions += state.positions
        kinds.append(1 << UInt8(state.kind.rawValue))
        matchStarts.append(matchStarts(of: state))
        return id
    }

    private func matchStarts(of state: State) -> UInt8 {
        var bits: UInt8 = 0
        for before in CharacterKind.allCases
        where masks.emptyMatches[before.rawValue].contains(state.kind)
            || state.positions.intersects(masks.startMasks[before.rawValue])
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
        _ bytes: UnsafeRawBufferPointer, from start: Int, to end: Int, _ last: State?,
        into stateIDs: inout [UInt32], _ poller: inout CancellationPoller
    ) -> Bool {
        if isFull { reset() }
        var current = last.map { id(of: $0) } ?? lineEnd
        var index = end
        stateIDs[end - start] = current
        while index > start {
            unsafe readASCII(bytes, from: start, &index, &current, into: &stateIDs)
            guard index > start else { break }
            let decoded = unsafe masks.classes.classify(in: bytes, endingAt: index, start: start)
            let cell = Int(current) * stride + decoded.scalarClass
            var next = cell < table.count ? table[cell] : Self.none
            if next == Self.none {
                let (target, work) = computeTransition(of: current, decoded)
                guard poller.shouldContinue(after: work) else { return false }
                next = target
                if cell < table.count { table[cell] = next }
            }
            index -= decoded.length
            stateIDs[index - start] = next
            for inner in 1..<max(1, decoded.length) { stateIDs[index - start + inner] = Self.none }
            current = next
        }
        return poller.shouldContinue(after: end - start)
    }

    /// Follows the cached transitions of ASCII bytes backwards from `index`.
    @inline(__always)
    private func readASCII(
        _ bytes: UnsafeRawBufferPointer, from start: Int, _ index: inout Int,
        _ current: inout UInt32,
        into stateIDs: inout [UInt32]
    ) {
        let table = table
        let classes = masks.classes.ascii
        let stride = stride
        var output = stateIDs.mutableSpan
        while index > start, case let byte = unsafe bytes[index &- 1], byte < 0x80 {
            let cell = Int(current) &* stride &+ Int(classes[Int(byte)])
            guard cell < table.count, table[cell] != Self.none else { return }
            index &-= 1
            current = table[cell]
            output[index &- start] = current
        }
    }

    private mutating func computeTransition(
        of id: UInt32, _ decoded: ScalarClasses.ClassifiedScalar
    ) -> (UInt32, work: Int) {
        let first = Int(id) * masks.words
        for word in 0..<masks.words { successors[word] = positions[first + word] }
        var found = masks.accepting[kinds[Int(id)].trailingZeroBitCount]
        let work = transitions.add(from: successors, to: &found)
        let row = decoded.scalarClass * masks.words
        for word in 0..<masks.words { found[word] &= masks.classMasks[row + word] }
        return (self.id(of: State(positions: found, kind: decoded.kind)), 16 + work)
    }
}
