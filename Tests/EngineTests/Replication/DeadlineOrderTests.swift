import GrepvineDistCore
import GrepvineNodeCore
import Testing

@Suite("Timer wheel with sparse deadlines")
struct DeadlineOrderTests {
    @Test("the next deadline is found across gaps and wraparound", arguments: [0, 63, 8000])
    func gaps(start: Int) throws {
        let now = Instant.start + .milliseconds(start)
        var deadlines = TimerWheel<Int>(startingAt: now, tick: .milliseconds(1))
        let delays = [0, 1, 62, 63, 64, 191, 192, 5000, 8190]
        for delay in delays.reversed() {
            deadlines.add(delay, deadline: now + .milliseconds(delay))
        }
        for delay in delays {
            let next = try #require(deadlines.nextDeadline)
            #expect(next == now + .milliseconds(delay + 1))
            #expect(deadlines.popExpired(until: next) == [delay])
        }
        #expect(deadlines.nextDeadline == nil)
    }
}
