import GrepvineDistCore
import GrepvineJSON

/// The result of one benchmark case: its operation, its pipeline depth and the measurements of the
/// round with the median throughput.
struct BenchResult: Sendable {
    var operation: BenchOperation
    var pipeline: Int
    var round: BenchRoundMeasurements
    /// The lowest and highest throughput of any round, in operations per second.
    var slowest: Double
    var fastest: Double

    init(_ operation: BenchOperation, pipeline: Int, _ rounds: [BenchRoundMeasurements]) {
        self.operation = operation
        self.pipeline = pipeline
        round = .median(of: rounds)
        let rates = rounds.map(\.operationsPerSecond)
        slowest = rates.min() ?? 0
        fastest = rates.max() ?? 0
        // Bad replies are summed over all rounds, not taken from the median round alone.
        round.errors = rounds.reduce(0) { $0 + $1.errors }
        round.misses = rounds.reduce(0) { $0 + $1.misses }
        round.wrongValues = rounds.reduce(0) { $0 + $1.wrongValues }
    }

    /// Server CPU time per operation, in nanoseconds.
    var serverTimePerOperation: Double? {
        round.serverTime.map { Double($0) / Double(max(1, round.operations)) }
    }

    /// Server CPU utilisation, where 1 is one fully used core.
    var serverLoad: Double? { round.serverTime.map { Double($0) / Double(max(1, round.elapsed)) } }

    /// True if no reply was an error, a miss or the wrong value.
    var isErrorFree: Bool { round.errors + round.misses + round.wrongValues == 0 }

    /// Returns this result's throughput divided by that of `other`.
    func ratio(to other: BenchResult) -> Double {
        round.operationsPerSecond / max(1, other.round.operationsPerSecond)
    }

    var clientLoad: Double { Double(round.clientTime) / Double(max(1, round.elapsed)) }
}

/// Formats benchmark results as a table or JSON.
package enum BenchReport {
    static let columns = [
        "test", "pipeline", "ops/s", "p50 µs", "p95 µs", "p99 µs", "p99.9 µs",
        "max µs", "server ns/op", "server load", "client load", "misses", "errors", "wrong",
    ]

    static func table(_ results: [BenchResult]) -> String {
        TextTable.text([columns] + results.map(row), leftAligned: 1)
    }

    static func row(_ result: BenchResult) -> [String] {
        let round = result.round
        return [
            result.operation.rawValue, "\(result.pipeline)",
            grouped(Int(round.operationsPerSecond.rounded())),
            micros(round.latencies.quantile(0.5)), micros(round.latencies.quantile(0.95)),
            micros(round.latencies.quantile(0.99)),
            micros(round.latencies.quantile(0.999)), micros(round.latencies.maxValue),
            result.serverTimePerOperation.map { grouped(Int($0.rounded())) } ?? "-",
            result.serverLoad.map(percent) ?? "-", percent(result.clientLoad),
            "\(round.misses)", "\(round.errors)", "\(round.wrongValues)",
        ]
    }

    /// Writes the JSON fields that are common to the results of all benchmarks.
    static func writeMembers(of result: BenchResult, to json: inout JSONWriter) {
        let round = result.round
        json.member("test", result.operation.rawValue)
        json.member("operations", round.operations)
        json.member("operationsPerSecond", round.operationsPerSecond)
        json.member("slowestRound", result.slowest)
        json.member("fastestRound", result.fastest)
        for (name, fraction) in [("p50", 0.5), ("p95", 0.95), ("p99", 0.99), ("p999", 0.999)] {
            json.member("\(name)Nanoseconds", round.latencies.quantile(fraction))
        }
        json.member("maxNanoseconds", round.latencies.maxValue)
        if let time = result.serverTimePerOperation {
            json.member("serverNanosecondsPerOperation", time)
        }
        if round.clientTime > 0 { json.member("clientLoad", result.clientLoad) }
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

    /// Formats a number with two decimals: 1.07.
    static func hundredths(_ number: Double) -> String {
        let scaled = Int((number * 100).rounded())
        return "\(scaled / 100)." + String(String(scaled % 100 + 100).suffix(2))
    }

    private static func percent(_ fraction: Double) -> String {
        "\(Int((fraction * 100).rounded())) %"
    }
}
