import GrepvineDistCore

/// The latencies and error counts measured in one benchmark round.
struct BenchRoundMeasurements: Sendable {
    /// The latency of each reply.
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

    /// Counts an unexpected reply and keeps the first one for the report.
    mutating func recordError(_ error: String) {
        errors += 1
        if firstError == nil { firstError = error }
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
