import TestSupport
import Testing

@testable import GrepvineDistCore

@Suite("Latency histograms")
struct LatencyHistogramTests {
    @Test("histogram percentiles are accurate to 1% over eight orders of magnitude")
    func histogram() {
        var generator = SeededGenerator(testSeed: 7)
        var histogram = LatencyHistogram(.fine)
        var values: [Int64] = []
        for _ in 0..<20_000 {
            let value = Int64(generator.next() >> (generator.next() % 40 + 20))
            values.append(value)
            histogram.record(value)
        }
        values.sort()
        #expect(histogram.count == 20_000)
        #expect(histogram.maxValue == values.last)
        for share in [0.001, 0.1, 0.5, 0.9, 0.95, 0.99, 0.999, 1] {
            let exact = values[max(0, Int((share * 20_000).rounded(.up)) - 1)]
            let error = abs(histogram.quantile(share) - exact)
            #expect(Double(error) <= Double(exact) * 0.01, "\(share)")
        }
    }

    @Test("the largest and smallest latencies have a bucket")
    func histogramEnds() {
        var histogram = LatencyHistogram(.fine)
        #expect(histogram.quantile(0.5) == 0)
        histogram.record(.max)
        histogram.record(-5)
        #expect(histogram.quantile(1) > .max / 128 * 127)
        #expect(histogram.quantile(0.5) == 0)
    }

    @Test(
        "a coarse bucket includes its upper bound",
        arguments: [
            (-5, 1), (0, 1), (1000, 1), (1001, 2), (2000, 2), (2001, 4), (1_024_000, 1024),
            (1_024_001, 2048), (33_554_432_000, 33_554_432), (33_554_432_001, nil), (.max, nil),
        ] as [(Int64, Int64?)])
    func bounds(_ nanoseconds: Int64, _ bound: Int64?) {
        var histogram = LatencyHistogram()
        histogram.record(nanoseconds, times: 3)
        #expect(histogram.cumulativeCounts.first { $0.count == 3 }?.microseconds == bound)
        #expect(histogram.count == 3 && histogram.sum == Int128(max(0, nanoseconds)) * 3)
        #expect(histogram.quantile(0.5) == max(0, nanoseconds))
    }

    @Test("subtracting an earlier state leaves the later observations")
    func since() {
        var histogram = LatencyHistogram()
        histogram.record(1500, times: 4)
        let earlier = histogram
        histogram.record(3000, times: 2)
        let rest = histogram.since(earlier)
        #expect(rest.cumulativeCounts.prefix(3).map(\.count) == [0, 0, 2] && rest.sum == 6000)
        #expect(histogram.since(LatencyHistogram()) == histogram)
    }
}
