import GrepvineDistCore

/// Exponential backoff with an upper limit. Each delay is shortened by a random jitter of up to 25%
/// so that nodes do not retry in lockstep.
struct Backoff: Hashable, Sendable {
    private(set) var next: Instant
    private var delay: Duration

    init(first: Instant, delay: Duration) {
        next = first
        self.delay = delay
    }

    mutating func advance(from now: Instant, upTo limit: Duration, _ random: inout SeededGenerator)
    {
        let wait = min(delay, limit)
        next = now + (wait - wait * Double.random(in: 0..<0.25, using: &random))
        delay = min(delay * 2, limit)
    }

    /// Reschedules the next attempt to the time `limit` if it would otherwise be later.
    mutating func expedite(to limit: Instant) { next = min(next, limit) }
}
