import GrepvineDistCore

/// The latencies and error counts measured in one benchmark round.
struct BenchRoundMeasurements: Sendable {
    var latencies = LatencyHistogram(.fine)
    /// Nanoseconds from the first command to the last reply.
    var elapsed: Int64 = 0
    /// The number of "no such key" replies.
    var misses = 0
    /// The number of failed requests.
    var errors = 0
    /// The number of checked values that did not belong to the requested key.
    var wrongValues = 0
    private(set) var firstError: String?

    var operations: Int { Int(latencies.count) }

    var operationsPerSecond: Double {
        elapsed > 0 ? Double(operations) * 1e9 / Double(elapsed) : 0
    }

    /// Counts a call, and keeps the first error for the report. A failed call has no latency,
    /// because a quick refusal would improve the figures.
    mutating func record(_ outcome: BenchOutcome, latency: Int64) {
        switch outcome {
        case .correct, .counted: break
        case .miss: misses += 1
        case .wrongValue: wrongValues += 1
        case .error(let text):
            errors += 1
            firstError = firstError ?? text
            return
        }
        latencies.record(latency)
    }

    /// Adds the measurements of another concurrent task of the same round.
    mutating func merge(_ other: BenchRoundMeasurements) {
        latencies.merge(other.latencies)
        misses += other.misses
        errors += other.errors
        wrongValues += other.wrongValues
        firstError = firstError ?? other.firstError
    }
}

/// How one call of a benchmark ended.
enum BenchOutcome: Sendable {
    case correct, miss, wrongValue
    /// An increment returned this value, which is above the counter's earlier ones.
    case counted(Int64)
    case error(String)
}
