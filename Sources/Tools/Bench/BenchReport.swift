import GrepvineDistCore
import GrepvineJSON

/// The result of one benchmark case: its operation and the measurements of the round
/// with the median throughput.
struct BenchResult: Sendable {
    var operation: BenchOperation
    var round: BenchRoundMeasurements
    /// The lowest and highest throughput of any round, in operations per second.
    var slowest: Double
    var fastest: Double

    init(_ operation: BenchOperation, _ rounds: [BenchRoundMeasurements]) {
        self.operation = operation
        round = .median(of: rounds)
        let rates = rounds.map(\.operationsPerSecond)
        slowest = rates.min() ?? 0
        fastest = rates.max() ?? 0
        // Bad replies are summed over all rounds, not taken from the median round alone.
        round.errors = rounds.reduce(0) { $0 + $1.errors }
        round.misses = rounds.reduce(0) { $0 + $1.misses }
        round.wrongValues = rounds.reduce(0) { $0 + $1.wrongValues }
    }

    /// True if no reply was an error, a miss or the wrong value.
    var isErrorFree: Bool { round.errors + round.misses + round.wrongValues == 0 }
}

/// Formats the numbers of benchmark results.
package enum BenchReport {
    /// Writes the JSON fields that are common to the results of all benchmarks.
    static func writeMembers(of result: BenchResult, to json: inout JSONWriter) {
        let round = result.round
        json.member("test", result.operation.rawValue)
        json.member("operations", round.operations)
        json.member("operations_per_second", round.operationsPerSecond)
        json.member("slowest_round", result.slowest)
        json.member("fastest_round", result.fastest)
        for (name, fraction) in [("p50", 0.5), ("p95", 0.95), ("p99", 0.99), ("p999", 0.999)] {
            json.member("\(name)_nanoseconds", round.latencies.quantile(fraction))
        }
        json.member("max_nanoseconds", round.latencies.maxValue)
        json.member("misses", round.misses)
        json.member("errors", round.errors)
        json.member("wrong", round.wrongValues)
    }

    /// Formats nanoseconds as microseconds, with one decimal below 100.
    static func micros(_ nanoseconds: Int64) -> String {
        let tenths = (nanoseconds + 50) / 100
        return tenths < 1000 ? "\(tenths / 10).\(tenths % 10)" : grouped(Int(tenths / 10))
    }

    /// Formats a number with thousands separators: 1,234,567.
    package static func grouped(_ number: Int) -> String {
        let digits = String(number.magnitude)
        var text = number < 0 ? "-" : ""
        for (index, digit) in digits.enumerated() {
            if index > 0, (digits.count - index) % 3 == 0 { text += "," }
            text.append(digit)
        }
        return text
    }
}
