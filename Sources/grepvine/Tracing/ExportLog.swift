import GrepvineDistCore
import GrepvineReplication

/// Decides which events the span export logs: each kind of warning at most once a minute.
struct ExportLog {
    private static let interval = Duration.seconds(60)

    private var nextProblem = Instant.start
    private var suppressed = 0
    /// Whether a problem was logged and no request has succeeded since.
    private var isFailing = false
    private var nextOverflow = Instant.start
    private var loggedOverflow: UInt64 = 0

    mutating func event(for result: ExportResult, at now: Instant) -> LogEvent? {
        guard let problem = result.problem else {
            defer { isFailing = false }
            return isFailing ? LogEvent(.info, "trace-export-resumed") : nil
        }
        guard now >= nextProblem else {
            suppressed += 1
            return nil
        }
        defer { (nextProblem, suppressed, isFailing) = (now + Self.interval, 0, true) }
        return LogEvent(
            .warning, "trace-export-failed",
            ["reason": .text(problem), "suppressed": .count(suppressed)])
    }

    /// - Parameter overflowed: The total number of spans for which the queues had no room.
    mutating func event(overflowed: UInt64, at now: Instant) -> LogEvent? {
        guard overflowed > loggedOverflow, now >= nextOverflow else { return nil }
        defer { (nextOverflow, loggedOverflow) = (now + Self.interval, overflowed) }
        return LogEvent(
            .warning, "trace-queue-full", ["dropped": .count(overflowed - loggedOverflow)])
    }
}
