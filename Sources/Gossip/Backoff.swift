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

    mutating func advance(from now: Instant, upTo bound: Duration, _ dice: inout SeededGenerator) {
        let pause = min(delay, bound)
        next = now + (pause - pause * Double.random(in: 0..<0.25, using: &dice))
        delay = min(delay * 2, bound)
    }

    /// Moves the next attempt forward to `limit` if it is scheduled later than that.
    mutating func hasten(to bound: Instant) { next = min(next, bound) }
}
