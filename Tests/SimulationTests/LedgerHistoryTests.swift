import GrepvineSimulation
import Testing

@Suite("The checkers of programs and leases")
struct LedgerHistoryTests {
    /// Two transfers, one after the other, to lists 0 and 1 and to lists 1 and 2; then a look.
    private static func judge(_ found: [[Int]], lost: Set<Int> = []) -> [String] {
        var history = ListAppendHistory()
        for (index, lists) in [[0, 1], [1, 2]].enumerated() {
            let number = history.beginTransfer(to: lists)
            if !lost.contains(index) { history.endTransfer(number, wasApplied: true) }
        }
        let look = history.beginRead()
        history.endRead(look, found: found)
        return history.violations()
    }

    @Test("what happened in one order is right, also when nobody knows whether it happened")
    func right() {
        #expect(Self.judge([[0], [0, 1], [1]]) == [])
        #expect(Self.judge([[], [1], [1]], lost: [0]) == [])
        #expect(Self.judge([[0], [0, 1], [1]], lost: [0, 1]) == [])
    }

    @Test(
        "half a transfer, a lost one, one twice and a wrong order are found",
        arguments: [
            [[0], [1], [1]], [[0], [0], []], [[0, 0], [0, 1], [1]], [[0], [1, 0], [1]],
        ])
    func wrong(_ found: [[Int]]) {
        #expect(!Self.judge(found).isEmpty)
    }

    @Test("looks that do not follow one another, and what was said to have failed, are found")
    func looks() {
        var history = ListAppendHistory()
        let number = history.beginTransfer(to: [0, 1])
        let first = history.beginRead()
        history.endRead(first, found: [[0], [0], []])
        #expect(history.violations() == [])
        let second = history.beginRead()
        history.endRead(second, found: [[], [], []])
        #expect(!history.violations().isEmpty)
        history = ListAppendHistory()
        _ = history.beginTransfer(to: [0, 1])
        history.endTransfer(number, wasApplied: false)
        let look = history.beginRead()
        history.endRead(look, found: [[0], [0], []])
        #expect(!history.violations().isEmpty)
    }

    @Test("a fencing token that goes back and two holders of one lease are found")
    func leases() {
        var leases = LeaseHistory(lifetime: 1_000, skew: 100)
        let first = leases.acquired(5, above: leases.highestToken, from: 0, to: 10)
        leases.release(first, at: 20)
        _ = leases.acquired(6, above: leases.highestToken, from: 21, to: 30)
        _ = leases.acquired(9, above: leases.highestToken, from: 921, to: 940)
        #expect(leases.violations == [], "the second one has expired")
        var back = leases
        _ = back.acquired(8, above: back.highestToken, from: 2_000, to: 2_010)
        #expect(back.violations.count == 1)
        _ = leases.acquired(10, above: leases.highestToken, from: 950, to: 960)
        #expect(leases.violations.count == 1)
    }
}
