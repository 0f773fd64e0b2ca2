import GrepvineDistCore
import GrepvineEngine
import Testing

private func clock(_ number: Int64) -> HybridClock {
    HybridClock(WallTime(milliseconds: number))
}

private func mark(_ fence: Int64, _ stable: Int64) -> PurgeHorizon {
    PurgeHorizon(limit: clock(fence), stable: clock(stable))
}

/// A copy stamped `stamp` from an owner that stands at `sender`, and what becomes of it.
private struct Copy: Sendable, CustomTestStringConvertible {
    let own: PurgeHorizon
    let sender: PurgeHorizon
    let stamp: Int64
    let isAdmitted: Bool
    let why: String

    var testDescription: String { why }

    static let all: [Copy] = [
        Copy(own: mark(0, 0), sender: mark(0, 0), stamp: 1, isAdmitted: true, why: "no fence"),
        Copy(own: mark(9, 5), sender: mark(0, 0), stamp: 10, isAdmitted: true, why: "above it"),
        Copy(own: mark(9, 5), sender: mark(0, 0), stamp: 9, isAdmitted: false, why: "at it"),
        Copy(
            own: mark(9, 5), sender: mark(9, 0), stamp: 6, isAdmitted: true,
            why: "both stand at the same fence"),
        Copy(
            own: mark(9, 5), sender: mark(8, 5), stamp: 6, isAdmitted: false,
            why: "the sender's fence is lower"),
        Copy(
            own: mark(9, 5), sender: mark(12, 5), stamp: 6, isAdmitted: false,
            why: "the sender's fence is higher"),
        Copy(
            own: mark(9, 5), sender: mark(12, 9), stamp: 6, isAdmitted: true,
            why: "all owners agreed on more than this one's fence, the sender among them"),
        Copy(
            own: mark(9, 5), sender: mark(9, 4), stamp: 5, isAdmitted: false,
            why: "the sender knows nothing of what all owners agreed on"),
        Copy(
            own: mark(9, 5), sender: mark(9, 5), stamp: 5, isAdmitted: true,
            why: "the sender agreed on it"),
        Copy(
            own: mark(9, 5), sender: mark(20, 7), stamp: 3, isAdmitted: true,
            why: "the sender agreed on more"),
    ]
}

@Suite("Where an owner stands")
struct FenceTableTests {
    private let partition = Partition(number: 7)

    private func table(_ mark: PurgeHorizon) -> HorizonTable {
        var table = HorizonTable()
        table.reset(partition, above: mark.stable)
        table.raise(partition, to: mark.limit)
        return table
    }

    @Test("copies come in from owners that know what was deleted (T2)", arguments: Copy.all)
    private func admission(_ copy: Copy) {
        let table = table(copy.own)
        #expect(table[partition] == copy.own)
        #expect(
            table.admits(clock(copy.stamp), of: partition, from: copy.sender) == copy.isAdmitted)
        // Other partitions have nothing to do with it.
        #expect(table.admits(clock(copy.stamp), of: Partition(number: 8), from: copy.sender))
    }

    @Test("fences only rise (T2)")
    func rises() {
        var table = HorizonTable()
        table.raise(partition, to: clock(9))
        table.raise(partition, to: clock(4))
        #expect(table[partition] == mark(9, 0))
        table.reset(partition, above: clock(5))
        table.reset(partition, above: clock(3))
        #expect(table[partition] == mark(9, 5))
        #expect(table.horizon(of: Partition(number: 6)) == clock(0))
    }

    @Test("an owner settles only what it has spoken for with the memory that it has (T4)")
    func settles() {
        var table = HorizonTable()
        var isSettled = table.markStable(partition, upTo: clock(5))
        #expect(!isSettled)
        table.raise(partition, to: clock(8))
        isSettled = table.markStable(partition, upTo: clock(5))
        #expect(!isSettled)
        #expect(table[partition] == mark(8, 0))
        table.joinRound(partition, upTo: clock(6))
        isSettled = table.markStable(partition, upTo: clock(7))
        #expect(!isSettled)
        isSettled = table.markStable(partition, upTo: clock(6))
        #expect(isSettled)
        #expect(table[partition] == mark(8, 6))
        // What was settled before is none the worse for it.
        isSettled = table.markStable(partition, upTo: clock(2))
        #expect(isSettled)
        #expect(table[partition] == mark(8, 6))
    }

    @Test("a round without some owner is settled by those who took part in that very round (T5)")
    func someOwners() {
        let limit = clock(5).partialLimit(round: 70_000)
        #expect(!limit.isFullRoundLimit && limit.wall == clock(5).wall && clock(5).isFullRoundLimit)
        #expect(!clock(5).partialLimit(round: 0xffff).isFullRoundLimit)
        var table = HorizonTable()
        // It spoke for more, but to others.
        table.joinRound(partition, upTo: clock(9))
        table.joinRound(partition, upTo: clock(6).partialLimit(round: 3))
        var isSettled = table.markStable(partition, upTo: limit)
        #expect(!isSettled)
        table.joinRound(partition, upTo: limit)
        isSettled = table.markStable(partition, upTo: limit)
        #expect(isSettled)
        #expect(table[partition] == PurgeHorizon(limit: clock(9), stable: limit))
        // In a round of all owners it is, too, whatever it took part in since.
        isSettled = table.markStable(partition, upTo: clock(8))
        #expect(isSettled)
    }

    @Test("what an owner has forgotten it does not speak for any more (T5)")
    func forgets() {
        var table = HorizonTable()
        table.joinRound(partition, upTo: clock(9))
        table.reset(partition, above: clock(4).partialLimit(round: 1))
        let isSettled = table.markStable(partition, upTo: clock(8))
        #expect(!isSettled)
    }

    @Test("a mark's stable point is never above its fence (T4)")
    func marks() {
        #expect(mark(3, 8) == mark(8, 8))
        #expect(PurgeHorizon.none == mark(0, 0))
    }
}
