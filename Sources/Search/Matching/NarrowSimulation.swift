/// The bit-parallel NFA simulation for patterns with at most 64 positions, whose position sets fit
/// in one machine word.
struct NarrowSimulation: Sendable {
    struct Shift: Sendable {
        /// The shift in positions. Negative values lead to earlier positions.
        var distance: Int
        var sources: UInt64
    }

    struct Jump: Sendable {
        var sources: UInt64
        var targets: UInt64
    }

    /// The masks of `PositionMasks` as single words. `classMasks` is indexed by scalar class, and
    /// the next three by `CharacterKind`.
    private let waiting: [UInt64]
    private let entries: SIMD4<UInt64>
    private let accepting: SIMD4<UInt64>
    private let emptyMatches: SIMD4<UInt8>
    private let shifts: [Shift]
    private let jumps: [Jump]
    private let jumpSources: UInt64

    init(_ sets: PositionSets, _ steps: PositionSteps) {
        waiting = sets.waiting
        entries = SIMD4(sets.entries.map { $0[0] })
        accepting = SIMD4(sets.accepting.map { $0[0] })
        emptyMatches = SIMD4(sets.emptyMatches.map(\.rawValue))
        shifts = steps.shifts.map { Shift(distance: $0.distance, sources: $0.sources[0]) }
        jumps = steps.jumps.map { jump in
            Jump(sources: jump.sources[0].bits, targets: jump.targets[0].bits)
        }
        jumpSources = jumps.reduce(0) { $0 | $1.sources }
    }

    /// Returns whether the line matches, and the number of scalars read.
    func matches(
        _ bytes: UnsafeRawBufferPointer, _ classes: ScalarClasses, from start: Int, to end: Int,
        _ pace: inout Pace
    ) -> (Bool, Int) {
        var current: UInt64 = 0
        var index = start
        var before = Side.edge
        var steps = 0
        while true {
            let unit = unsafe classes.unit(in: bytes, at: index, end: end)
            steps += 1
            let side = unit.side.rawValue
            let isEmptyMatch = emptyMatches[before.rawValue] >> UInt8(side) & 1 == 1
            if isEmptyMatch || current & accepting[side] != 0 { return (true, steps) }
            if unit.length == 0 || !pace.goesOn(after: 1) { return (false, steps) }
            let next = following(current) | entries[before.rawValue]
            current = next & waiting[unit.scalarClass]
            before = unit.side
            index += unit.length
        }
    }

    @inline(__always)
    private func following(_ current: UInt64) -> UInt64 {
        var next: UInt64 = 0
        for shift in shifts { next |= (current & shift.sources) << shift.distance }
        if current & jumpSources != 0 {
            for jump in jumps where current & jump.sources != 0 { next |= jump.targets }
        }
        return next
    }
}
