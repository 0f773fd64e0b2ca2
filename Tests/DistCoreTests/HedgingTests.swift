import GrepvineDistCore
import TestSupport
import Testing

@Suite("Hedging (R3)")
struct HedgingTests {
    @Test(
        "the tail latency estimate converges near the 95th percentile of recent replies",
        arguments: [
            // The minimum latency and the width of a uniform distribution, in microseconds.
            (2_000, 1_000), (2_000, 20_000), (100_000, 50_000),
        ])
    func tail(_ fastest: Int, _ width: Int) {
        var generator = SeededGenerator(testSeed: UInt64(fastest + width))
        var tail = TailLatencyEstimator()
        var beyond = 0
        for step in 0..<40_000 {
            let time = Duration.microseconds(Int.random(in: 0..<width, using: &generator) + fastest)
            if step >= 20_000, time > tail.value { beyond += 1 }
            tail.record(time)
        }
        #expect((0.035...0.065).contains(Double(beyond) / 20_000))
    }

    @Test("the tail latency estimate stays between 1 ms and 10 s and rises for a slow peer")
    func bounds() {
        var tail = TailLatencyEstimator()
        for _ in 0..<2000 { tail.record(.microseconds(30)) }
        #expect(tail.value == TailLatencyEstimator.minEstimate)
        for _ in 0..<40 { tail.recordSlowReply() }
        #expect(tail.value > .seconds(1))
        for _ in 0..<400 { tail.recordSlowReply() }
        #expect(tail.value <= .seconds(10))
    }

    @Test("the hedge budget allows one read in twenty, with a burst of ten")
    func budget() {
        var budget = HedgeBudget()
        let atOnce = (0..<100).filter { _ in budget.tryAcquire() }.count
        #expect(atOnce == 10)
        var spent = 0
        for _ in 0..<10_000 {
            budget.recordRequest()
            if budget.tryAcquire() { spent += 1 }
        }
        #expect(spent == 500)
        for _ in 0..<10_000 { budget.recordRequest() }
        let afterQuiet = (0..<100).filter { _ in budget.tryAcquire() }.count
        #expect(afterQuiet == 10)
    }
}
