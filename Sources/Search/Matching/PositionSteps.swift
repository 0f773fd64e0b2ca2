/// Applies the transitions of a Glushkov NFA to all positions of a bit set at once.
///
/// Most transitions move by a fixed number of positions and are applied as masked shifts of the
/// set. The rest are jumps with explicit target sets. With optional subpatterns, one position's
/// targets often include all targets of the next, so only the first position's jump is applied.
struct PositionSteps: Sendable {
    /// The transitions that move by the same distance.
    struct Shift: Sendable {
        /// The shift in positions. Negative values lead to earlier positions.
        var distance: Int
        var sources: [UInt64]
    }

    /// One non-zero word of a sparse bit set.
    struct Part: Hashable, Sendable {
        var word: Int
        var bits: UInt64
    }

    /// The transitions that share one explicit set of targets.
    struct Jump: Sendable {
        var sources: [Part]
        var targets: [Part]
        /// The positions whose jump targets are a subset of `targets`, including `sources`.
        var covered: [Part]
    }

    private(set) var shifts: [Shift] = []
    private(set) var jumps: [Jump] = []
    private let words: Int
    private let isBackward: Bool
    private var jumpSources: [UInt64]
    private var jumpOfPosition: [Int32]
    private var firing: [UInt64]

    /// With more jumps than this, the quadratic search for covered jumps is skipped.
    private static let mostCompared = 1024

    /// Builds the transitions of `automaton`, reversed if `isReverse` is set.
    init(_ automaton: Automaton, words: Int, isBackward: Bool = false) {
        self.words = words
        self.isBackward = isBackward
        jumpSources = Array(repeating: 0, count: words)
        firing = jumpSources
        jumpOfPosition = Array(repeating: -1, count: automaton.positions)
        var targets = Array(repeating: [Int](), count: automaton.positions)
        for position in 0..<automaton.positions {
            for step in automaton.steps(after: position) where step.target >= 0 {
                if isBackward {
                    targets[Int(step.target)].append(position)
                } else {
                    targets[position].append(Int(step.target))
                }
            }
        }
        addShifts(&targets)
        addJumps(targets)
    }

    /// Turns the four most common transition distances into shifts and removes those transitions
    /// from `targets`.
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
        var known: [[Part]: Int32] = [:]
        var sources: [[UInt64]] = []
        for (position, targets) in targets.enumerated() where !targets.isEmpty {
            let parts = Self.parts(of: targets)
            let jump = known[parts] ?? Int32(jumps.count)
            if jump == jumps.count {
                known[parts] = jump
                jumps.append(Jump(sources: [], targets: parts, covered: []))
                sources.append(Array(repeating: 0, count: words))
            }
            sources[Int(jump)].insert(position)
            jumpSources.insert(position)
            jumpOfPosition[position] = jump
        }
        for index in jumps.indices {
            var covered = sources[index]
            if jumps.count <= Self.mostCompared { addCovered(by: index, sources, to: &covered) }
            jumps[index].sources = Self.parts(of: sources[index])
            jumps[index].covered = Self.parts(of: covered)
        }
    }

    /// Adds to `covered` the sources of all jumps whose targets are a subset of this jump's
    /// targets.
    private func addCovered(by index: Int, _ sources: [[UInt64]], to covered: inout [UInt64]) {
        var reached = Array(repeating: UInt64(0), count: words)
        for part in jumps[index].targets { reached[part.word] = part.bits }
        for (other, jump) in jumps.enumerated()
        where jump.targets.allSatisfy({ $0.bits & ~reached[$0.word] == 0 }) {
            for word in 0..<words { covered[word] |= sources[other][word] }
        }
    }

    private static func parts(of set: [UInt64]) -> [Part] {
        set.enumerated().filter { $0.element != 0 }.map { Part(word: $0.offset, bits: $0.element) }
    }

    private static func parts(of positions: [Int]) -> [Part] {
        var parts: [Part] = []
        for position in positions.sorted() {
            if parts.last?.word != position / 64 {
                parts.append(Part(word: position / 64, bits: 0))
            }
            parts[parts.count - 1].bits |= 1 << UInt64(position % 64)
        }
        return parts
    }

    /// Adds the successors of `current` to `following`, and returns the work done.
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
        for word in 0..<words { firing[word] = current[word] & jumpSources[word] }
        for step in 0..<words {
            // Apply the widest jumps first: those of the first positions, or of the last ones in
            // reverse.
            let word = isBackward ? words - 1 - step : step
            while firing[word] != 0 {
                let bit =
                    isBackward
                    ? 63 - firing[word].leadingZeroBitCount : firing[word].trailingZeroBitCount
                let jump = Int(jumpOfPosition[word * 64 + bit])
                for part in jumps[jump].targets { following[part.word] |= part.bits }
                for part in jumps[jump].covered { firing[part.word] &= ~part.bits }
                work += jumps[jump].targets.count
            }
        }
        return work
    }
}

extension PositionSteps.Shift {
    @inline(__always)
    fileprivate func apply(
        _ current: UnsafeBufferPointer<UInt64>, _ following: UnsafeMutableBufferPointer<UInt64>
    ) {
        let whole = abs(distance) / 64
        let bits = UInt64(abs(distance) % 64)
        let words = current.count
        unsafe sources.withUnsafeBufferPointer { sources in
            for word in 0..<words {
                let moving = unsafe current[word] & sources[word]
                if moving == 0 { continue }
                if distance >= 0 {
                    if word + whole < words { unsafe following[word + whole] |= moving &<< bits }
                    if bits > 0, word + whole + 1 < words {
                        unsafe following[word + whole + 1] |= moving &>> (64 &- bits)
                    }
                } else {
                    if word >= whole { unsafe following[word - whole] |= moving &>> bits }
                    if bits > 0, word > whole {
                        unsafe following[word - whole - 1] |= moving &<< (64 &- bits)
                    }
                }
            }
        }
    }
}
