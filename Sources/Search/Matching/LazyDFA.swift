/// A lazy DFA, as in RE2, that finds matching lines with one table lookup per byte. States are
/// built on demand in a bounded cache. If a pattern keeps overflowing the cache, the DFA gives up
/// and `BitParallelNFA` finishes the search in linear time.
///
/// A DFA state is a set of active NFA states, each a pair of a position and a `UTF8Automaton` row.
/// The search is unanchored, so the start states belong to every DFA state and are not stored. A
/// line feed leads to the line-start state, so one loop covers an entire document.
struct LazyDFA: Sendable {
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
    private var determinizer: Determinizer
    private let stride: Int
    /// The transition table. State IDs are premultiplied offsets into it. Rows 0 (unknown) and 1
    /// (match) loop to themselves, so an unrolled loop needs to check for them only at its end.
    private var table: [UInt32] = []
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
    /// The size in bytes of the table that decodes UTF-8.
    var decoderBytes: Int { 2 * determinizer.utf8.rows.count }

    private var unknown: UInt32 { 0 }
    private var matched: UInt32 { UInt32(stride) }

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
    ///
    /// - Parameter state: The state reached at `start`, which may then be in the middle of a line.
    mutating func firstMatch(
        in bytes: UnsafeRawBufferPointer, from start: Int, state: UInt32? = nil, to end: Int,
        _ poller: inout CancellationPoller
    ) -> Outcome {
        guard start < end else { return .none }
        guard !hasGivenUp else { return .gaveUp(start) }
        var index = start
        var current = state ?? lineStart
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
    private mutating func computeTransition(of state: UInt32, _ byte: UInt8) -> UInt32? {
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
                hasGivenUp = true
                table = []
                sets = []
                cache = [:]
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
    private mutating func takeUnchargedWork() -> Int {
        defer { charged = work.nfaSteps }
        return work.nfaSteps - charged
    }

    /// Whether states are built so often, relative to the bytes searched, that the NFA simulation
    /// would be faster.
    private var isThrashing: Bool {
        (work.states > 2000 && work.states * 64 > work.bytes)
            || (work.nfaSteps > 1 << 22 && work.nfaSteps > 8 * work.bytes)
    }
}

/// Runs the DFA over four parts of a text, called lanes, in one interleaved loop. Each table lookup
/// depends on the previous one, so four independent lookups take about as long as one.
extension LazyDFA {
    /// The minimum text size in bytes that is worth splitting into lanes.
    static let minBytesForLanes = 1024
    /// The maximum number of bytes split into lanes at a time. Matches are returned in order, so
    /// this bounds the delay for a caller that needs only a few lines.
    static let maxBytesForLanes = 128 << 10

    /// Appends one offset in each matching line of `start..<end`, in order. `start` must be a line
    /// start, and `end` the end of a line or of the text. Returns false if the DFA gave up. The
    /// offsets are incomplete in that case, and also if the search was stopped.
    mutating func appendMatches(
        in bytes: UnsafeRawBufferPointer, from start: Int, to end: Int, offsets: inout [Int],
        _ poller: inout CancellationPoller
    ) -> Bool {
        guard poller.shouldContinue(after: end - start) else { return true }
        var lanes = unsafe DFALaneStates(bytes, from: start, to: end, state: lineStart)
        var found = [[Int]](repeating: [], count: 4)
        let epoch = work.flushes
        while unsafe any(runInterleaved(bytes, &lanes)) {
            for lane in 0..<4 {
                guard unsafe step(&lanes, lane, bytes, &found) else { return false }
                // Flushing the cache invalidates the state IDs held by the other lanes.
                if work.flushes != epoch { break }
            }
            if work.flushes != epoch { break }
            guard poller.shouldContinue(after: takeUnchargedWork()) else { return true }
        }
        for lane in 0..<4 {
            offsets += found[lane]
            var state = UInt32(lanes.state[lane])
            if work.flushes != epoch {
                lanes.index[lane] = unsafe bytes.lineStart(of: lanes.index[lane], from: start)
                state = lineStart
            }
            guard
                unsafe finish(
                    bytes, from: lanes.index[lane], state, to: lanes.end[lane], &offsets, &poller)
            else { return false }
        }
        return true
    }

    /// Finds the first match in each of several texts, which are parts of `bytes`, four at a time.
    /// Texts for which `found` is not called have not been decided.
    mutating func findFirstMatches(
        in bytes: UnsafeRawBufferPointer, _ texts: [Range<Int>], _ poller: inout CancellationPoller,
        found: (_ text: Int, FirstMatch) -> Void
    ) {
        guard texts.count >= 4, !hasGivenUp else { return }
        var lanes = DFALaneStates(texts[..<4], state: lineStart)
        var numbers = SIMD4(0, 1, 2, 3)
        var next = 4
        let epoch = work.flushes
        while next <= texts.count {
            let blocked = unsafe runInterleaved(bytes, &lanes)
            let isEnding = lanes.end &- lanes.index .<= 4
            for lane in 0..<4 where blocked[lane] || isEnding[lane] {
                let outcome = unsafe firstMatch(
                    in: bytes, from: lanes.index[lane], state: UInt32(lanes.state[lane]),
                    to: lanes.end[lane], &poller)
                guard !poller.isStopped, !hasGivenUp, work.flushes == epoch else { return }
                if case .match(let offset) = outcome {
                    found(numbers[lane], .at(offset - texts[numbers[lane]].lowerBound))
                } else {
                    found(numbers[lane], .absent)
                }
                if next < texts.count {
                    lanes.index[lane] = texts[next].lowerBound
                    lanes.end[lane] = texts[next].upperBound
                    lanes.state[lane] = Int(lineStart)
                    numbers[lane] = next
                }
                next += 1
            }
        }
    }

    /// Searches the rest of one lane on its own. Returns false if the DFA gave up.
    private mutating func finish(
        _ bytes: UnsafeRawBufferPointer, from start: Int, _ first: UInt32, to end: Int,
        _ offsets: inout [Int], _ poller: inout CancellationPoller
    ) -> Bool {
        var index = start
        var state = first
        while true {
            switch unsafe firstMatch(in: bytes, from: index, state: state, to: end, &poller) {
            case .none: return true
            case .gaveUp: return false
            case .match(let matchOffset):
                offsets.append(matchOffset)
                index = unsafe bytes.lineFeed(from: matchOffset, to: end) + 1
                state = lineStart
            }
        }
    }

    /// Advances one lane by up to four bytes, building missing states. Returns false if the DFA
    /// gave up.
    private mutating func step(
        _ lanes: inout DFALaneStates, _ lane: Int, _ bytes: UnsafeRawBufferPointer,
        _ found: inout [[Int]]
    ) -> Bool {
        var index = lanes.index[lane]
        var state = lanes.state[lane]
        defer {
            lanes.index[lane] = index
            lanes.state[lane] = state
        }
        for _ in 0..<4 {
            let byte = unsafe bytes[index]
            var next = table[state + Int(determinizer.utf8.classes[Int(byte)])]
            if next == unknown {
                let flushes = work.flushes
                guard let computed = computeTransition(of: UInt32(state), byte) else {
                    return false
                }
                next = computed
                if work.flushes != flushes { return true }
            }
            if next == matched {
                found[lane].append(index)
                let end = lanes.end[lane]
                index = unsafe min(end, bytes.lineFeed(from: index, to: end) + 1)
                state = Int(lineStart)
                return true
            }
            state = Int(next)
            index += 1
        }
        return true
    }

    /// Advances all lanes, four bytes at a time. Returns those that reach a match or an uncomputed
    /// transition within their next four bytes. There are none if a lane has too few bytes left.
    private mutating func runInterleaved(
        _ bytes: UnsafeRawBufferPointer, _ lanes: inout DFALaneStates
    ) -> SIMDMask<SIMD4<Int>> {
        let rounds = lanes.rounds
        let special = Int(matched)
        let (done, states, ahead) = unsafe table.withUnsafeBufferPointer { table in
            unsafe determinizer.utf8.classes.withUnsafeBufferPointer { classes in
                unsafe Self.run(rounds, table, classes, lanes.pointers(bytes), lanes.state, special)
            }
        }
        lanes.state = states
        lanes.index &+= SIMD4(repeating: 4 * done)
        work.bytes += 16 * done
        return ahead .<= special
    }

    @inline(__always)
    private static func run(
        _ rounds: Int, _ table: UnsafeBufferPointer<UInt32>, _ classes: UnsafeBufferPointer<UInt8>,
        _ lanes: LanePointers, _ start: SIMD4<Int>, _ special: Int
    ) -> (done: Int, states: SIMD4<Int>, ahead: SIMD4<Int>) {
        var first = start[0]
        var second = start[1]
        var third = start[2]
        var fourth = start[3]
        var round = 0
        while round < rounds {
            var one = first
            var two = second
            var three = third
            var four = fourth
            for offset in 4 * round..<4 * round + 4 {
                one = unsafe Int(table[one + Int(classes[Int(lanes.first[offset])])])
                two = unsafe Int(table[two + Int(classes[Int(lanes.second[offset])])])
                three = unsafe Int(table[three + Int(classes[Int(lanes.third[offset])])])
                four = unsafe Int(table[four + Int(classes[Int(lanes.fourth[offset])])])
            }
            if min(min(one, two), min(three, four)) <= special {
                return (round, SIMD4(first, second, third, fourth), SIMD4(one, two, three, four))
            }
            first = one
            second = two
            third = three
            fourth = four
            round += 1
        }
        return (round, SIMD4(first, second, third, fourth), SIMD4(repeating: .max))
    }
}

/// The current offset, end offset and DFA state of each of the four lanes.
private struct DFALaneStates {
    var index: SIMD4<Int>
    var end: SIMD4<Int>
    var state: SIMD4<Int>

    /// Splits a text at line boundaries into four parts of about equal length.
    init(_ bytes: UnsafeRawBufferPointer, from start: Int, to limit: Int, state first: UInt32) {
        index = SIMD4(repeating: start)
        end = SIMD4(repeating: limit)
        state = SIMD4(repeating: Int(first))
        for lane in 1..<4 {
            let middle = max(start + (limit - start) / 4 * lane, index[lane - 1])
            let lineEnd = unsafe bytes.lineFeed(from: middle, to: limit)
            index[lane] = min(lineEnd + 1, limit)
            end[lane - 1] = index[lane]
        }
    }

    /// Gives each lane one of four texts.
    init(_ texts: ArraySlice<Range<Int>>, state first: UInt32) {
        index = SIMD4(texts.lazy.map(\.lowerBound))
        end = SIMD4(texts.lazy.map(\.upperBound))
        state = SIMD4(repeating: Int(first))
    }

    /// The number of four-byte steps that all lanes can still take. At least one byte is left for
    /// `finish`, which also handles the end of the line.
    var rounds: Int { max(0, ((end &- index).min() - 1) / 4) }

    func pointers(_ bytes: UnsafeRawBufferPointer) -> LanePointers {
        unsafe LanePointers(
            first: UnsafeRawBufferPointer(rebasing: bytes[index[0]...]),
            second: UnsafeRawBufferPointer(rebasing: bytes[index[1]...]),
            third: UnsafeRawBufferPointer(rebasing: bytes[index[2]...]),
            fourth: UnsafeRawBufferPointer(rebasing: bytes[index[3]...]))
    }
}

/// The remaining text from each lane's current offset. Valid only as long as the text.
@unsafe private struct LanePointers {
    var first: UnsafeRawBufferPointer
    var second: UnsafeRawBufferPointer
    var third: UnsafeRawBufferPointer
    var fourth: UnsafeRawBufferPointer
}
