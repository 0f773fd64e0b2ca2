import GrepvineSimulation
import TestSupport
import Testing

@Suite("The transaction and lease checkers", .long)
struct LedgerHistoryTests {
    /// Returns the violations of two sequential transfers, to lists 0 and 1 and to lists 1 and 2,
    /// followed by a read that returns `found`.
    private static func violations(_ found: [[Int]], lost: Set<Int> = []) -> [String] {
        var history = ListAppendChecker()
        for (index, lists) in [[0, 1], [1, 2]].enumerated() {
            let number = history.beginTransfer(to: lists)
            if !lost.contains(index) { history.endTransfer(number, wasApplied: true) }
        }
        let read = history.beginRead()
        history.endRead(read, found: found)
        return history.violations()
    }

    @Test("a serialisable history is valid, even with transfers of unknown outcome")
    func validHistories() {
        #expect(Self.violations([[0], [0, 1], [1]]) == [])
        #expect(Self.violations([[], [1], [1]], lost: [0]) == [])
        #expect(Self.violations([[0], [0, 1], [1]], lost: [0, 1]) == [])
    }

    @Test(
        "partial, lost, duplicated and reordered transfers are violations",
        arguments: [
            [[0], [1], [1]], [[0], [0], []], [[0, 0], [0, 1], [1]], [[0], [1, 0], [1]],
        ])
    func invalidHistories(_ found: [[Int]]) {
        #expect(!Self.violations(found).isEmpty)
    }

    @Test("non-monotonic reads and a visible failed transfer are violations")
    func inconsistentReads() {
        var history = ListAppendChecker()
        let number = history.beginTransfer(to: [0, 1])
        let first = history.beginRead()
        history.endRead(first, found: [[0], [0], []])
        #expect(history.violations() == [])
        let second = history.beginRead()
        history.endRead(second, found: [[], [], []])
        #expect(!history.violations().isEmpty)
        history = ListAppendChecker()
        _ = history.beginTransfer(to: [0, 1])
        history.endTransfer(number, wasApplied: false)
        let read = history.beginRead()
        history.endRead(read, found: [[0], [0], []])
        #expect(!history.violations().isEmpty)
    }

    @Test("a decreasing fencing token and two holders of one lease are violations")
    func leases() {
        var leases = LeaseChecker(lifetime: 1_000, skew: 100)
        let first = leases.acquired(5, above: leases.highestToken, from: 0, to: 10)
        leases.release(first, at: 20)
        _ = leases.acquired(6, above: leases.highestToken, from: 21, to: 30)
        _ = leases.acquired(9, above: leases.highestToken, from: 921, to: 940)
        #expect(leases.violations == [], "the second lease has expired")
        var back = leases
        _ = back.acquired(8, above: back.highestToken, from: 2_000, to: 2_010)
        #expect(back.violations.count == 1)
        _ = leases.acquired(10, above: leases.highestToken, from: 950, to: 960)
        #expect(leases.violations.count == 1)
    }
}
