import GrepvineDistCore
import GrepvineJSON

/// The result of one benchmark case: its operation and the measurements of the round
/// with the median throughput.
struct BenchResult: Sendable {
    var operation: BenchOperation
    var mode: BenchMode
    var round: BenchRoundMeasurements
    /// The lowest and highest throughput of any round, in operations per second.
    var slowest: Double
    var fastest: Double

    /// `rounds` must not be empty.
    init(_ operation: BenchOperation, _ mode: BenchMode, _ rounds: [BenchRoundMeasurements]) {
        self.operation = operation
        self.mode = mode
        let sorted = rounds.sorted { $0.operationsPerSecond < $1.operationsPerSecond }
        round = sorted[sorted.count / 2]
        slowest = sorted[0].operationsPerSecond
        fastest = sorted[sorted.count - 1].operationsPerSecond
        // Bad replies are summed over all rounds, not taken from the median round alone.
        round.errors = rounds.reduce(0) { $0 + $1.errors }
        round.misses = rounds.reduce(0) { $0 + $1.misses }
        round.wrongValues = rounds.reduce(0) { $0 + $1.wrongValues }
    }

    /// True if no reply was an error, a miss or the wrong value.
    var isErrorFree: Bool { round.errors + round.misses + round.wrongValues == 0 }

    func writeMembers(to json: inout JSONWriter) {
        json.member("mode", mode.rawValue)
        json.member("test", operation.rawValue)
        json.member("operations", round.operations)
        json.member("operations_per_second", round.operationsPerSecond)
        json.member("slowest_round", slowest)
        json.member("fastest_round", fastest)
        for (name, fraction) in [("p50", 0.5), ("p95", 0.95), ("p99", 0.99), ("p999", 0.999)] {
            json.member("\(name)_nanoseconds", round.latencies.quantile(fraction))
        }
        json.member("max_nanoseconds", round.latencies.maxValue)
        json.member("misses", round.misses)
        json.member("errors", round.errors)
        json.member("wrong", round.wrongValues)
    }

}
