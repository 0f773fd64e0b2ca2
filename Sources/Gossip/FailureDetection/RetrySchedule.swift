import GrepvineDistCore

/// The times at which a dead member is probed: exponential backoff with up to 25% jitter.
struct RetrySchedule: Hashable, Sendable {
    private(set) var next: Instant
    private(set) var delay: Duration

    mutating func advance(from now: Instant, upTo limit: Duration, _ random: inout SeededGenerator)
    {
        var backoff = Backoff(from: delay, to: limit)
        next = now + backoff.next().jittered(by: 0.25, using: &random)
        delay = backoff.current
    }

    /// Reschedules the next attempt to the time `limit` if it would otherwise be later.
    mutating func expedite(to limit: Instant) { next = min(next, limit) }
}
