package import GrepvineDistCore

/// Rate limiter for log lines: allows one line per subject per interval, for at most 64 subjects at
/// a time, so that a flood of bad input cannot flood the log.
package struct LogLimiter<Subject: Hashable & Sendable>: Sendable {
    private struct Entry {
        var end: Instant
        var suppressed = 0
    }

    private static var capacity: Int { 64 }
    private let interval: Duration
    /// Subjects that were logged recently. Behaviour does not depend on the iteration order.
    private var recent: [Subject: Entry] = [:]

    package init(interval: Duration = .seconds(10)) { self.interval = interval }

    /// Returns nil if a log line about `subject` must be suppressed now, otherwise the number of
    /// its lines suppressed since one was last logged.
    package mutating func admit(_ subject: Subject, now: Instant) -> Int? {
        if let entry = recent[subject], now < entry.end {
            recent[subject]?.suppressed += 1
            return nil
        }
        let suppressed = recent.removeValue(forKey: subject)?.suppressed ?? 0
        if recent.count >= Self.capacity { recent = recent.filter { now < $0.value.end } }
        guard recent.count < Self.capacity else { return nil }
        recent[subject] = Entry(end: now + interval)
        return suppressed
    }
}

/// Identifies a recurring warning about a peer, for rate limiting.
struct PeerWarningKey: Hashable, Sendable {
    let peer: NodeID
    /// The name of the log event.
    let name: String
}
