import GrepvineDistCore
import GrepvineNodeCore

/// Decides which events the span export logs: each kind of warning at most once a minute.
struct ExportLog {
    private enum Warning { case problem, overflow }

    private var limiter = LogLimiter<Warning>(interval: .seconds(60))
    /// Whether a problem was logged and no request has succeeded since.
    private var isFailing = false
    private var loggedOverflow: UInt64 = 0

    mutating func event(for result: ExportResult, at now: Instant) -> LogEvent? {
        guard let problem = result.problem else {
            defer { isFailing = false }
            return isFailing ? LogEvent(.info, "trace-export-resumed") : nil
        }
        guard let suppressed = limiter.admit(.problem, now: now) else { return nil }
        isFailing = true
        return LogEvent(
            .warning, "trace-export-failed",
            ["reason": .text(problem), "suppressed": .count(suppressed)])
    }

    /// - Parameter overflowed: The total number of spans for which the queues had no room.
    mutating func event(overflowed: UInt64, at now: Instant) -> LogEvent? {
        guard overflowed > loggedOverflow, limiter.admit(.overflow, now: now) != nil else {
            return nil
        }
        defer { loggedOverflow = overflowed }
        return LogEvent(
            .warning, "trace-queue-full", ["dropped": .count(overflowed - loggedOverflow)])
    }
}
