package import GrepvineDistCore

/// Schedules the anti-entropy comparisons between two replicas: soon after a difference, and with
/// exponential backoff up to ten minutes while they agree (rule A1).
package struct AntiEntropySchedule: Hashable, Sendable {
    private var backoff: Backoff
    package private(set) var next: Instant

    package static let maxInterval = Duration.seconds(600)

    package init(minInterval: Duration) {
        backoff = Backoff(from: minInterval, to: max(minInterval, Self.maxInterval))
        next = .start
    }

    /// Schedules the next comparison after one that found no difference, and doubles the interval.
    package mutating func recordInSync(now: Instant, jitter: UInt64) {
        schedule(after: backoff.next(), now: now, jitter: jitter)
    }

    /// Resets the interval to its minimum after a comparison that found a difference or got no
    /// reply.
    package mutating func recordDifference(now: Instant, jitter: UInt64) {
        backoff.reset()
        schedule(after: backoff.current, now: now, jitter: jitter)
    }

    /// Resets the interval and moves the next comparison to `latest` at the latest.
    package mutating func expedite(_ latest: Instant) {
        backoff.reset()
        next = min(next, latest)
    }

    /// Applies ±25 % jitter, so that nodes that started together do not compare at the same time.
    private mutating func schedule(after interval: Duration, now: Instant, jitter: UInt64) {
        let span = interval.wholeNanoseconds / 2
        let shift = span > 0 ? Int64(jitter % UInt64(span)) - span / 2 : 0
        next = now + interval + .nanoseconds(shift)
    }
}
