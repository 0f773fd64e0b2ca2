import GrepvineDistCore
import Testing

@Suite("Exponential backoff")
struct BackoffTests {
    @Test("the delay doubles up to its limit, and starts again after a reset")
    func doubling() {
        var backoff = Backoff(from: .seconds(1), to: .seconds(5))
        for (doublings, seconds) in [1, 2, 4, 5, 5].enumerated() {
            let delay = backoff.next()
            #expect(delay == .seconds(seconds))
            #expect(backoff.delay(doublings: doublings) == delay)
        }
        #expect(backoff.delay(doublings: .max) == .seconds(5))
        backoff.reset()
        #expect(backoff.current == .seconds(1))
    }
}
