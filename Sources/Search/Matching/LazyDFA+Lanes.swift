/// Runs the DFA over four parts of a text, called lanes, in one interleaved loop. Each table lookup
/// depends on the previous one, so four independent lookups take about as long as one.
extension LazyDFA {
    /// The minimum text size in bytes that is worth splitting into four lanes, which the DFA
    /// searches in one interleaved loop.
    static let minBytesForLanes = 1024
    /// The maximum number of bytes split at a time into four lanes for interleaved search. Matches
    /// are returned in order, so this bounds the delay for a caller that needs only a few lines.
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
        while unsafe runInterleaved(bytes, &lanes) {
            for lane in 0..<4 {
                guard unsafe step(&lanes, lane, bytes, &found) else { return false }
                // Flushing the DFA's state cache invalidates the state IDs held by the other lanes
                // (the parts of the text searched alongside this one).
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

    /// Searches the rest of one lane (about a quarter of the text) without interleaving it with the
    /// others. Returns false if the DFA gave up because it built too many states.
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

    /// Advances one lane (one of four interleaved parts of the text) by up to four bytes, building
    /// missing DFA states. Returns false if the DFA gave up because it built too many.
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

    /// Advances the DFA in all four lanes (parts of the text), four bytes at a time. Returns true
    /// if a lane reaches a match or an uncomputed transition within its next four bytes, and false
    /// if a lane has too few bytes left.
    private mutating func runInterleaved(
        _ bytes: UnsafeRawBufferPointer, _ lanes: inout DFALaneStates
    ) -> Bool {
        let rounds = lanes.rounds
        guard rounds > 0 else { return false }
        let special = Int(matched)
        let (done, states) = unsafe table.withUnsafeBufferPointer { table in
            unsafe determinizer.utf8.classes.withUnsafeBufferPointer { classes in
                unsafe Self.run(rounds, table, classes, lanes.pointers(bytes), lanes.state, special)
            }
        }
        lanes.state = states
        lanes.index &+= SIMD4(repeating: 4 * done)
        count(bytes: 16 * done)
        return done < rounds
    }

    @inline(__always)
    private static func run(
        _ rounds: Int, _ table: UnsafeBufferPointer<UInt32>, _ classes: UnsafeBufferPointer<UInt8>,
        _ lanes: LanePointers, _ start: SIMD4<Int>, _ special: Int
    ) -> (done: Int, states: SIMD4<Int>) {
        var (first, second, third, fourth) = (start[0], start[1], start[2], start[3])
        var round = 0
        while round < rounds {
            var (one, two, three, four) = (first, second, third, fourth)
            for offset in 4 * round..<4 * round + 4 {
                one = unsafe Int(table[one + Int(classes[Int(lanes.first[offset])])])
                two = unsafe Int(table[two + Int(classes[Int(lanes.second[offset])])])
                three = unsafe Int(table[three + Int(classes[Int(lanes.third[offset])])])
                four = unsafe Int(table[four + Int(classes[Int(lanes.fourth[offset])])])
            }
            if min(min(one, two), min(three, four)) <= special { break }
            (first, second, third, fourth) = (one, two, three, four)
            round += 1
        }
        return (round, SIMD4(first, second, third, fourth))
    }
}

/// The current offset, end offset and DFA state of each of the four lanes, the parts of a text that
/// are searched in one interleaved loop.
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
