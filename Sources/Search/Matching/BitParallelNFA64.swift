/// The bit-parallel NFA simulation for patterns with at most 64 positions, whose position sets fit
/// in one machine word.
struct BitParallelNFA64: Sendable {
    struct Shift: Sendable {
        /// The number of bits by which the set of NFA states is shifted. Negative values lead to
        /// lower-numbered states.
        var distance: Int
        var sources: UInt64
    }

    struct Jump: Sendable {
        var sources: UInt64
        var targets: UInt64
    }

    /// The masks of `PositionMasks` as single words. `classMasks` is indexed by scalar class, and
    /// the next three by `CharacterKind`.
    private let classMasks: [UInt64]
    private let startMasks: SIMD4<UInt64>
    private let accepting: SIMD4<UInt64>
    private let emptyMatches: SIMD4<UInt8>
    private let shifts: [Shift]
    private let jumps: [Jump]
    private let jumpSources: UInt64

    init(_ masks: PositionMasks, _ steps: BitParallelTransitions) {
        classMasks = masks.classMasks
        startMasks = SIMD4(masks.startMasks.map { $0[0] })
        accepting = SIMD4(masks.accepting.map { $0[0] })
        emptyMatches = SIMD4(masks.emptyMatches.map(\.rawValue))
        shifts = steps.shifts.map { Shift(distance: $0.distance, sources: $0.sources[0]) }
        jumps = steps.jumps.map { jump in
            Jump(sources: jump.sources[0].bits, targets: jump.targets[0].bits)
        }
        jumpSources = jumps.reduce(0) { $0 | $1.sources }
    }

    /// Returns whether the line matches, and the number of scalars read.
    func matches(
        _ bytes: UnsafeRawBufferPointer, _ classes: ScalarClasses, from start: Int, to end: Int,
        _ poller: inout CancellationPoller
    ) -> (Bool, Int) {
        var current: UInt64 = 0
        var index = start
        var before = CharacterKind.lineEdge
        var steps = 0
        while true {
            let decoded = unsafe classes.classify(in: bytes, at: index, end: end)
            steps += 1
            let kind = decoded.kind.rawValue
            let isEmptyMatch = emptyMatches[before.rawValue] >> UInt8(kind) & 1 == 1
            if isEmptyMatch || current & accepting[kind] != 0 { return (true, steps) }
            if decoded.length == 0 || !poller.shouldContinue(after: 1) { return (false, steps) }
            let next = following(current) | startMasks[before.rawValue]
            current = next & classMasks[decoded.scalarClass]
            before = decoded.kind
            index += decoded.length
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
