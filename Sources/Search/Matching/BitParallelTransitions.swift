/// Applies the transitions of a Glushkov NFA to all positions of a bit set at once.
///
/// Most transitions move by a fixed number of positions and are applied as masked shifts of the
/// set. The rest are jumps with explicit target sets. With optional subpatterns, one position's
/// targets often include all targets of the next, so only the first position's jump is applied.
struct BitParallelTransitions: Sendable {
    /// The NFA transitions whose target is the same number of bits away from their source, so that
    /// one shift of the state bit set applies them all.
    struct Shift: Sendable {
        /// The number of bits by which the set of NFA states is shifted. Negative values lead to
        /// lower-numbered states.
        var distance: Int
        var sources: [UInt64]
    }

    /// One non-zero word of a sparse bit set.
    struct MaskWord: Hashable, Sendable {
        var word: Int
        var bits: UInt64
    }

    /// The transitions that share one explicit set of targets.
    struct Jump: Sendable {
        var sources: [MaskWord]
        var targets: [MaskWord]
        /// The NFA states whose own jumps can be skipped after this one, because their targets are
        /// a subset of `targets`. Includes `sources`.
        var covered: [MaskWord]
    }

    private(set) var shifts: [Shift] = []
    private(set) var jumps: [Jump] = []
    private let words: Int
    private let isReverse: Bool
    private var jumpSources: [UInt64]
    private var jumpOfPosition: [Int32]
    private var pendingSources: [UInt64]

    /// The maximum number of jumps that are compared pairwise to find redundant ones. Above it,
    /// this quadratic optimisation is skipped.
    private static let maxComparedJumps = 1024

    init(_ automaton: GlushkovNFA, words: Int, isReverse: Bool = false) {
        self.words = words
        self.isReverse = isReverse
        jumpSources = Array(repeating: 0, count: words)
        pendingSources = jumpSources
        jumpOfPosition = Array(repeating: -1, count: automaton.positionCount)
        var targets = Array(repeating: [Int](), count: automaton.positionCount)
        for position in 0..<automaton.positionCount {
            for step in automaton.transitions(after: position) where step.target >= 0 {
                if isReverse {
                    targets[Int(step.target)].append(position)
                } else {
                    targets[position].append(Int(step.target))
                }
            }
        }
        addShifts(&targets)
        addJumps(targets)
    }

    /// Turns the transitions with the four most common source-to-target distances into bit shifts,
    /// and removes them from `targets`.
    private mutating func addShifts(_ targets: inout [[Int]]) {
        var counts: [Int: Int] = [:]
        for (position, targets) in targets.enumerated() {
            for target in targets { counts[target - position, default: 0] += 1 }
        }
        let common = counts.sorted { ($1.value, $0.key) < ($0.value, $1.key) }.prefix(4)
        let none = Array(repeating: UInt64(0), count: words)
        shifts = common.map { Shift(distance: $0.key, sources: none) }
        for position in targets.indices {
            targets[position].removeAll { target in
                guard let shift = shifts.firstIndex(where: { $0.distance == target - position })
                else { return false }
                shifts[shift].sources.insert(position)
                return true
            }
        }
    }

    private mutating func addJumps(_ targets: [[Int]]) {
        var known: [[MaskWord]: Int32] = [:]
        var sources: [[UInt64]] = []
        for (position, targets) in targets.enumerated() where !targets.isEmpty {
            var reached = Array(repeating: UInt64(0), count: words)
            for target in targets { reached.insert(target) }
            let maskWords = Self.maskWords(of: reached)
            let jump = known[maskWords] ?? Int32(jumps.count)
            if jump == jumps.count {
                known[maskWords] = jump
                jumps.append(Jump(sources: [], targets: maskWords, covered: []))
                sources.append(Array(repeating: 0, count: words))
            }
            sources[Int(jump)].insert(position)
            jumpSources.insert(position)
            jumpOfPosition[position] = jump
        }
        for index in jumps.indices {
            var covered = sources[index]
            if jumps.count <= Self.maxComparedJumps { addCovered(by: index, sources, to: &covered) }
            jumps[index].sources = Self.maskWords(of: sources[index])
            jumps[index].covered = Self.maskWords(of: covered)
        }
    }

    /// Adds to `covered` the sources of every jump whose targets are among those of jump `index`.
    private func addCovered(by index: Int, _ sources: [[UInt64]], to covered: inout [UInt64]) {
        var reached = Array(repeating: UInt64(0), count: words)
        for maskWord in jumps[index].targets { reached[maskWord.word] = maskWord.bits }
        for (other, jump) in jumps.enumerated()
        where jump.targets.allSatisfy({ $0.bits & ~reached[$0.word] == 0 }) {
            for word in 0..<words { covered[word] |= sources[other][word] }
        }
    }

    private static func maskWords(of set: [UInt64]) -> [MaskWord] {
        set.enumerated().filter { $0.element != 0 }.map {
            MaskWord(word: $0.offset, bits: $0.element)
        }
    }

    /// Adds the successors of the NFA states in `current` to `following`, and returns a count of
    /// the work done.
    mutating func add(from current: [UInt64], to following: inout [UInt64]) -> Int {
        unsafe current.withUnsafeBufferPointer { current in
            unsafe following.withUnsafeMutableBufferPointer { following in
                for shift in shifts { unsafe shift.apply(current, following) }
            }
        }
        return jumps.isEmpty ? words : words + jump(from: current, to: &following)
    }

    private mutating func jump(from current: [UInt64], to following: inout [UInt64]) -> Int {
        var work = 0
        for word in 0..<words { pendingSources[word] = current[word] & jumpSources[word] }
        for step in 0..<words {
            // Start with the first NFA states, or the last ones in reverse. Their target sets tend
            // to be the largest, which lets the transitions of other states be skipped.
            let word = isReverse ? words - 1 - step : step
            while pendingSources[word] != 0 {
                let bit =
                    isReverse
                    ? 63 - pendingSources[word].leadingZeroBitCount
                    : pendingSources[word].trailingZeroBitCount
                let jump = Int(jumpOfPosition[word * 64 + bit])
                for maskWord in jumps[jump].targets { following[maskWord.word] |= maskWord.bits }
                for maskWord in jumps[jump].covered {
                    pendingSources[maskWord.word] &= ~maskWord.bits
                }
                work += jumps[jump].targets.count
            }
        }
        return work
    }
}

extension BitParallelTransitions.Shift {
    @inline(__always)
    fileprivate func apply(
        _ current: UnsafeBufferPointer<UInt64>, _ following: UnsafeMutableBufferPointer<UInt64>
    ) {
        let wordShift = abs(distance) / 64
        let bits = UInt64(abs(distance) % 64)
        let words = current.count
        unsafe sources.withUnsafeBufferPointer { sources in
            for word in 0..<words {
                let moving = unsafe current[word] & sources[word]
                if moving == 0 { continue }
                if distance >= 0 {
                    if word + wordShift < words {
                        unsafe following[word + wordShift] |= moving &<< bits
                    }
                    if bits > 0, word + wordShift + 1 < words {
                        unsafe following[word + wordShift + 1] |= moving &>> (64 &- bits)
                    }
                } else {
                    if word >= wordShift { unsafe following[word - wordShift] |= moving &>> bits }
                    if bits > 0, word > wordShift {
                        unsafe following[word - wordShift - 1] |= moving &<< (64 &- bits)
                    }
                }
            }
        }
    }
}
