package import GrepvineDistCore

/// A token bucket that holds one second of requests. All connections of an account share it, on the
/// node's thread.
package final class RequestBudget {
    package let rate: Int
    private var available: Double
    private var refilledAt: Instant

    package init(rate: Int, now: Instant) {
        self.rate = rate
        available = Double(rate)
        refilledAt = now
    }

    /// Returns whether `take` would succeed.
    func allowsRequest(now: Instant) -> Bool {
        let seconds = Double(now.nanoseconds - refilledAt.nanoseconds) / 1e9
        available = min(Double(rate), available + seconds * Double(rate))
        refilledAt = now
        return available >= 1
    }

    package func take(now: Instant) -> Bool {
        guard allowsRequest(now: now) else { return false }
        available -= 1
        return true
    }
}
