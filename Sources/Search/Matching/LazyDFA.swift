/// A lazy DFA, as in RE2, that finds matching lines with one table lookup per byte. States are
/// built on demand in a bounded cache. If a pattern keeps overflowing the cache, the DFA gives up
/// and `BitParallelNFA` finishes the search in linear time.
///
/// A DFA state is a set of active NFA states, each a pair of a position and a `UTF8Automaton` row.
/// The search is unanchored, so the start states belong to every DFA state and are not stored. A
/// line feed leads to the line-start state, so one loop covers an entire document.
struct LazyDFA: Sendable {
    /// The result of a DFA search.
    enum Outcome: Equatable {
        case none
        /// The offset of the byte that confirmed a match: a byte of the matching line, or its line
        /// feed.
        case match(Int)
        /// The DFA built too many states. The text from the line that contains this offset is not
        /// searched.
        case gaveUp(Int)
    }

    /// Work counters, for metrics and for tests of the complexity bounds.
    struct Work: Hashable, Sendable {
        var states = 0
        var flushes = 0
        /// The number of NFA states and transitions visited while building DFA states.
        var nfaSteps = 0
        var bytes = 0
    }

    static let cacheLimit = 4 << 20
    static let flushLimit = 10

    var maxCacheBytes = LazyDFA.cacheLimit
    private(set) var determinizer: Determinizer
    private let stride: Int
    /// The transition table. State IDs are premultiplied offsets into it. Rows 0 (unknown) and 1
    /// (match) loop to themselves, so an unrolled loop needs to check for them only at its end.
    private(set) var table: [UInt32] = []
    private var sets: [[UInt32]] = []
    private var cache: [[UInt32]: UInt32] = [:]
    private var setBytes = 0
    private(set) var lineStart: UInt32 = 0
    private(set) var work = Work()
    private(set) var hasGivenUp = false
    private var charged = 0

    init(_ automaton: GlushkovNFA) throws(PatternError) {
        determinizer = try Determinizer(automaton)
        stride = determinizer.utf8.classCount
        reset()
    }

    var cacheBytes: Int { table.count * 4 + setBytes }
    var unknown: UInt32 { 0 }
    var matched: UInt32 { UInt32(stride) }

    private mutating func reset() {
        table.removeAll(keepingCapacity: true)
        sets = [[], []]
        cache.removeAll(keepingCapacity: true)
        setBytes = 0
        table.append(contentsOf: repeatElement(unknown, count: stride))
        table.append(contentsOf: repeatElement(matched, count: stride))
        lineStart = state(of: determinizer.lineStart)
    }

    private mutating func state(of set: [UInt32]) -> UInt32 {
        if let offset = cache[set] { return offset }
        let offset = UInt32(table.count)
        table.append(contentsOf: repeatElement(unknown, count: stride))
        sets.append(set)
        cache[set] = offset
        setBytes += set.count * 8 + 96
        work.states += 1
        return offset
    }

    /// Finds the first match in `start..<end`. `start` must be a line start, and `end` the end of a
    /// line or of the text. Returns `.none` if the search was stopped.
    mutating func firstMatch(
        in bytes: UnsafeRawBufferPointer, from start: Int, to end: Int,
        _ poller: inout CancellationPoller
    ) -> Outcome {
        unsafe firstMatch(in: bytes, from: start, state: lineStart, to: end, &poller)
    }

    /// Finds the first match starting in the middle of a line, from the state reached at `start`.
    mutating func firstMatch(
        in bytes: UnsafeRawBufferPointer, from start: Int, state: UInt32, to end: Int,
        _ poller: inout CancellationPoller
    ) -> Outcome {
        guard start < end else { return .none }
        guard !hasGivenUp else { return .gaveUp(start) }
        var index = start
        var current = state
        var progress = start
        while true {
            var next = unsafe run(bytes, &index, end, &current)
            work.bytes += index - progress
            guard poller.shouldContinue(after: index - progress + takeUnchargedWork()) else {
                return .none
            }
            progress = index
            let byte: UInt8 = unsafe index < end ? bytes[index] : 10
            if index == end, unsafe bytes[end - 1] == 10 { return .none }
            if index == end { next = table[Int(current) + Int(determinizer.utf8.classes[10])] }
            if next == unknown {
                guard let computed = computeTransition(of: current, byte) else {
                    return .gaveUp(min(index, end - 1))
                }
                next = computed
            }
            if next == matched { return .match(min(index, end - 1)) }
            if index == end { return .none }
            current = next
            index += 1
        }
    }

    /// Follows cached transitions from `index` until `end`, or until a byte leads to the match
    /// state or to the placeholder for a transition not yet computed. Returns that state.
    private func run(
        _ bytes: UnsafeRawBufferPointer, _ index: inout Int, _ end: Int, _ current: inout UInt32
    ) -> UInt32 {
        let special = matched
        return unsafe table.withUnsafeBufferPointer { table in
            unsafe determinizer.utf8.classes.withUnsafeBufferPointer { classes in
                var at = index
                var state = Int(current)
                var next = 0
                while true {
                    if at + 4 <= end {
                        let first = unsafe Int(table[state + Int(classes[Int(bytes[at])])])
                        let second = unsafe Int(table[first + Int(classes[Int(bytes[at + 1])])])
                        let third = unsafe Int(table[second + Int(classes[Int(bytes[at + 2])])])
                        let fourth = unsafe Int(table[third + Int(classes[Int(bytes[at + 3])])])
                        if fourth > Int(special) {
                            state = fourth
                            at += 4
                            continue
                        }
                    } else if at >= end {
                        break
                    }
                    next = unsafe Int(table[state + Int(classes[Int(bytes[at])])])
                    if next <= Int(special) { break }
                    state = next
                    at += 1
                }
                index = at
                current = UInt32(state)
                return UInt32(next)
            }
        }
    }

    /// Computes and caches the transition from `state` on `byte`, flushing the cache if it is full.
    /// Returns nil if the DFA gives up.
    mutating func computeTransition(of state: UInt32, _ byte: UInt8) -> UInt32? {
        guard !hasGivenUp else { return nil }
        let set = sets[Int(state) / stride]
        let byteClass = Int(determinizer.utf8.classes[Int(byte)])
        let computed = determinizer.targets(of: set, byteClass)
        work.nfaSteps = determinizer.work
        guard let targets = computed else {
            table[Int(state) + byteClass] = matched
            return matched
        }
        if cacheBytes > maxCacheBytes || isThrashing {
            guard !isThrashing, work.flushes < Self.flushLimit else {
                giveUp()
                return nil
            }
            work.flushes += 1
            reset()
            return byte == 10 ? lineStart : self.state(of: targets)
        }
        let offset = byte == 10 ? lineStart : self.state(of: targets)
        table[Int(state) + byteClass] = offset
        return offset
    }

    /// Returns the work spent building states since the last call.
    mutating func takeUnchargedWork() -> Int {
        defer { charged = work.nfaSteps }
        return work.nfaSteps - charged
    }

    mutating func count(bytes: Int) { work.bytes += bytes }

    /// Whether states are built so often, relative to the bytes searched, that the NFA simulation
    /// would be faster.
    private var isThrashing: Bool {
        (work.states > 2000 && work.states * 64 > work.bytes)
            || (work.nfaSteps > 1 << 22 && work.nfaSteps > 8 * work.bytes)
    }

    private mutating func giveUp() {
        hasGivenUp = true
        table = []
        sets = []
        cache = [:]
    }
}
