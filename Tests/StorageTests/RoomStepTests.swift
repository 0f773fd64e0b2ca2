import Testing

@testable import GrepvineStorage

@Suite("The order in which a write makes room")
struct RoomStepTests {
    /// Returns the steps of a write.
    ///
    /// - Parameters:
    ///   - effective: The steps that have an effect, each once and in this order.
    ///   - allocatesAfter: The number of steps after which there is memory for a segment.
    private func steps(
        _ mode: EvictionMode, isTransfer: Bool = false, fits: Bool = true,
        effective: [RoomStep] = [], allocatesAfter: Int = 0
    ) -> [RoomStep] {
        var steps = [RoomStep]()
        var effective = effective[...]
        var hadEffect = false
        while steps.count < 20,
            let step = RoomStep.next(
                after: steps.last, hadEffect: hadEffect, mode: mode, isTransfer: isTransfer,
                fits: fits, canAllocate: steps.count >= allocatesAfter)
        {
            steps.append(step)
            hadEffect = effective.first == step
            if hadEffect { effective.removeFirst() }
        }
        return steps
    }

    @Test("a client's write evicts before it compresses, and a transfer compresses first")
    func evicting() {
        #expect(steps(.evicting) == [.evict, .recount, .compress])
        #expect(
            steps(.evicting, isTransfer: true) == [
                .compressForTransfer, .evict, .recount, .compress,
            ])
    }

    @Test("a write evicts again if the scan has taken the record that it replaces")
    func replacedRecord() {
        #expect(
            steps(.evicting, effective: [.recount]) == [.evict, .recount, .evictAgain, .compress])
    }

    @Test("nothing is evicted for a write that cannot fit")
    func tooLarge() {
        #expect(
            steps(.evicting, fits: false, effective: [.recount], allocatesAfter: .max)
                == [.recount, .compress, .releaseSpare, .compact])
    }

    @Test("a store that does not evict compresses first", arguments: [false, true])
    func notEvicting(isTransfer: Bool) {
        #expect(steps(.spilling, isTransfer: isTransfer) == [.compress, .spill])
        #expect(steps(.paused, isTransfer: isTransfer) == [.compress])
    }

    @Test("a write that needs a segment stops as soon as there is memory for it")
    func enoughMemory() {
        #expect(steps(.paused, allocatesAfter: 2) == [.compress, .releaseSpare])
        #expect(
            steps(.paused, effective: [.compact], allocatesAfter: 3) == [
                .compress, .releaseSpare, .compact,
            ])
    }

    @Test("a write that needs a segment spills only if compaction finds nothing, and then gives up")
    func pressure() {
        let round: [RoomStep] = [.releaseSpare, .compact]
        let spilling = round + [.evictForSegment]
        let start: [RoomStep] = [.compress, .spill]
        #expect(
            steps(.spilling, effective: [.compact, .evictForSegment], allocatesAfter: .max)
                == [start, round, spilling, spilling].flatMap { $0 })
        #expect(steps(.paused, allocatesAfter: .max) == [.compress, .releaseSpare, .compact])
    }
}
