import GrepvineDistCore
import GrepvineJSON

/// The rounds of one mode at one load. There is at least one.
struct BenchResult: Sendable {
    let mode: BenchMode
    /// The offered load in calls per second; nil for a closed loop.
    let rate: Int?
    let rounds: [BenchRoundMeasurements]

    var throughput: BenchSpread { BenchSpread(rounds.map(\.operationsPerSecond)) }

    /// Returns a quantile of the latency in nanoseconds, which each round has for itself.
    func latency(_ fraction: Double) -> BenchSpread {
        BenchSpread(rounds.map { Double($0.latencies.quantile(fraction)) })
    }

    func total(_ count: (BenchRoundMeasurements) -> Int) -> Int { rounds.map(count).reduce(0, +) }

    func writeMembers(to json: inout JSONWriter) {
        json.member("mode", mode.rawValue)
        json.member("offered_per_second", rate)
        json.member("operations", total(\.operations))
        json.member("operations_per_second", throughput.median)
        json.member("slowest_round", throughput.lowest)
        json.member("fastest_round", throughput.highest)
        for (name, fraction) in [("p50", 0.5), ("p95", 0.95), ("p99", 0.99), ("p999", 0.999)] {
            json.member("\(name)_nanoseconds", Int(latency(fraction).median))
        }
        json.member("lowest_p95_nanoseconds", Int(latency(0.95).lowest))
        json.member("highest_p95_nanoseconds", Int(latency(0.95).highest))
        json.member("max_nanoseconds", rounds.map(\.latencies.maxValue).max())
        json.member("misses", total(\.misses))
        json.member("errors", total(\.errors))
        json.member("wrong", total(\.wrongValues))
    }
}

/// The values that one figure had in the rounds of a result.
struct BenchSpread {
    private let sorted: [Double]

    /// `values` must not be empty.
    init(_ values: [Double]) { sorted = values.sorted() }

    var lowest: Double { sorted[0] }
    var highest: Double { sorted[sorted.count - 1] }
    var median: Double { (sorted[(sorted.count - 1) / 2] + sorted[sorted.count / 2]) / 2 }

    /// Half of the interquartile range, as a fraction of the median.
    var deviation: Double {
        let quarter = sorted.count / 4
        return (sorted[sorted.count - 1 - quarter] - sorted[quarter]) / 2 / max(1, median)
    }

    /// Returns the median as a percentage of another, or nil if the two spreads overlap.
    func percent(of other: BenchSpread) -> Int? {
        let margin = median * deviation + other.median * other.deviation
        guard abs(median - other.median) > margin else { return nil }
        return Int((100 * median / max(1, other.median)).rounded())
    }
}
