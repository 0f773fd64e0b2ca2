/// Exponential backoff: a delay that doubles after each failure, up to a limit.
///
/// Call `next()` and `reset()`, or `delay(doublings:)` if the failures are counted elsewhere.
package struct Backoff: Hashable, Sendable {
    private let first: Duration
    private let limit: Duration
    /// The delay that `next()` will return.
    package private(set) var current: Duration

    package init(from first: Duration, to limit: Duration) {
        self.first = min(first, limit)
        self.limit = limit
        current = self.first
    }

    /// Returns the current delay and doubles it.
    package mutating func next() -> Duration {
        defer { current = delay(doublings: 1, of: current) }
        return current
    }

    package mutating func reset() { current = first }

    /// Returns the first delay, doubled the given number of times but at most 30 times.
    package func delay(doublings: Int) -> Duration { delay(doublings: doublings, of: first) }

    private func delay(doublings: Int, of start: Duration) -> Duration {
        let factor: Int = 1 << min(doublings, 30)
        return min(start * factor, limit)
    }
}

extension Duration {
    /// Returns the delay shortened at random by up to `fraction` of it, so that callers that failed
    /// together do not retry together.
    package func jittered(by fraction: Double, using random: inout SeededGenerator) -> Duration {
        self - self * Double.random(in: 0..<fraction, using: &random)
    }
}
