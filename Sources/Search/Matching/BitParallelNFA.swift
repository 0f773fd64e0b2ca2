/// Simulates the Glushkov NFA with one bit per position and one step per scalar. It takes linear
/// time for any pattern and is the fallback when the lazy DFA gives up.
struct BitParallelNFA: Sendable {
    private let masks: PositionMasks
    private var transitions: BitParallelTransitions
    /// The faster variant that is used when the NFA has at most 64 states, so that a state set fits
    /// in one machine word.
    private let singleWord: BitParallelNFA64?
    private var current: [UInt64]
    private var following: [UInt64]
    /// The number of scalars read, for tests of the complexity bounds.
    private(set) var scalars = 0

    init(_ automaton: GlushkovNFA) {
        masks = PositionMasks(automaton)
        transitions = BitParallelTransitions(automaton, words: masks.words)
        current = Array(repeating: 0, count: masks.words)
        following = current
        singleWord = masks.words == 1 ? BitParallelNFA64(masks, transitions) : nil
    }

    /// Returns whether the line `start..<end` matches. The result is meaningless if the search was
    /// stopped.
    mutating func matches(
        _ bytes: UnsafeRawBufferPointer, from start: Int, to end: Int,
        _ poller: inout CancellationPoller
    ) -> Bool {
        guard let singleWord else {
            return unsafe matchesMultiword(bytes, from: start, to: end, &poller)
        }
        let (isMatch, read) = unsafe singleWord.matches(
            bytes, masks.classes, from: start, to: end, &poller)
        scalars += read
        return isMatch
    }

    private mutating func matchesMultiword(
        _ bytes: UnsafeRawBufferPointer, from start: Int, to end: Int,
        _ poller: inout CancellationPoller
    ) -> Bool {
        for word in 0..<masks.words { current[word] = 0 }
        var index = start
        var before = CharacterKind.lineEdge
        while true {
            let decoded = unsafe masks.classes.classify(in: bytes, at: index, end: end)
            scalars += 1
            if masks.emptyMatches[before.rawValue].contains(decoded.kind) { return true }
            if current.intersects(masks.accepting[decoded.kind.rawValue]) { return true }
            if decoded.length == 0 { return false }
            let work = advance(before: before, scalarClass: decoded.scalarClass)
            guard poller.shouldContinue(after: work) else { return false }
            before = decoded.kind
            index += decoded.length
        }
    }

    private mutating func advance(before: CharacterKind, scalarClass: Int) -> Int {
        copy(masks.startMasks[before.rawValue])
        let work = transitions.add(from: current, to: &following)
        let base = scalarClass * masks.words
        unsafe current.withUnsafeMutableBufferPointer { current in
            unsafe following.withUnsafeBufferPointer { following in
                unsafe masks.classMasks.withUnsafeBufferPointer { classMasks in
                    for word in 0..<following.count {
                        unsafe current[word] = following[word] & classMasks[base + word]
                    }
                }
            }
        }
        return work
    }

    private mutating func copy(_ startMask: [UInt64]) {
        unsafe following.withUnsafeMutableBufferPointer { following in
            unsafe startMask.withUnsafeBufferPointer { startMask in
                for word in 0..<following.count { unsafe following[word] = startMask[word] }
            }
        }
    }
}
