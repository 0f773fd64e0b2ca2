/// Simulates the Glushkov NFA with one bit per position and one step per scalar. It takes linear
/// time for any pattern and is the fallback when the lazy DFA gives up.
struct Simulation: Sendable {
    private let sets: PositionSets
    private var steps: PositionSteps
    /// The faster variant that is used when all positions fit in one machine word.
    private let narrow: NarrowSimulation?
    private var current: [UInt64]
    private var following: [UInt64]
    /// The number of scalars read, for tests of the complexity bounds.
    private(set) var scalars = 0

    init(_ automaton: Automaton) {
        sets = PositionSets(automaton)
        steps = PositionSteps(automaton, words: sets.words)
        current = Array(repeating: 0, count: sets.words)
        following = current
        narrow = sets.words == 1 ? NarrowSimulation(sets, steps) : nil
    }

    /// Returns whether the line `start..<end` matches. The result is meaningless if the search was
    /// stopped.
    mutating func matches(
        _ bytes: UnsafeRawBufferPointer, from start: Int, to end: Int, _ pace: inout Pace
    ) -> Bool {
        guard let narrow else { return unsafe matchesWide(bytes, from: start, to: end, &pace) }
        let (isMatch, read) = unsafe narrow.matches(
            bytes, sets.classes, from: start, to: end, &pace)
        scalars += read
        return isMatch
    }

    private mutating func matchesWide(
        _ bytes: UnsafeRawBufferPointer, from start: Int, to end: Int, _ pace: inout Pace
    ) -> Bool {
        for word in 0..<sets.words { current[word] = 0 }
        var index = start
        var before = Side.edge
        while true {
            let unit = unsafe sets.classes.unit(in: bytes, at: index, end: end)
            scalars += 1
            if sets.emptyMatches[before.rawValue].contains(unit.side) { return true }
            if current.intersects(sets.accepting[unit.side.rawValue]) { return true }
            if unit.length == 0 { return false }
            let work = advance(before: before, scalarClass: unit.scalarClass)
            guard pace.goesOn(after: work) else { return false }
            before = unit.side
            index += unit.length
        }
    }

    private mutating func advance(before: Side, scalarClass: Int) -> Int {
        copy(sets.entries[before.rawValue])
        let work = steps.add(from: current, to: &following)
        let base = scalarClass * sets.words
        unsafe current.withUnsafeMutableBufferPointer { current in
            unsafe following.withUnsafeBufferPointer { following in
                unsafe sets.waiting.withUnsafeBufferPointer { waiting in
                    for word in 0..<following.count {
                        unsafe current[word] = following[word] & waiting[base + word]
                    }
                }
            }
        }
        return work
    }

    private mutating func copy(_ entries: [UInt64]) {
        unsafe following.withUnsafeMutableBufferPointer { following in
            unsafe entries.withUnsafeBufferPointer { entries in
                for word in 0..<following.count { unsafe following[word] = entries[word] }
            }
        }
    }
}
