/// Streaming estimate of one peer's 95th-percentile reply latency, used as the delay before a
/// hedged request (rule R3). It tracks roughly the last hundred replies without storing them.
///
/// A slower reply raises the estimate by 21 % and any other reply lowers it by 1 %, so it converges
/// where one reply in twenty is slower.
package struct TailLatencyEstimator: Hashable, Sendable {
    /// Lower bound of the estimate: timers have no finer resolution, and a faster reply needs no
    /// hedge.
    package static let minEstimate = Duration.milliseconds(1)
    /// The bounds of the tail latency estimate, in nanoseconds.
    private static let range = minEstimate.wholeNanoseconds...10_000_000_000

    /// The peer's estimated 95th-percentile reply latency, initially 10 ms.
    package private(set) var nanoseconds: Int64 = 10_000_000

    package init() {}

    package var value: Duration { Duration(wholeNanoseconds: nanoseconds) }

    package mutating func record(_ latency: Duration) {
        guard latency.wholeNanoseconds <= nanoseconds else { return recordSlowReply() }
        nanoseconds = max(Self.range.lowerBound, nanoseconds - nanoseconds / 100)
    }

    /// Raises the estimate for a reply that is slower than it. The reply need not have arrived yet.
    package mutating func recordSlowReply() {
        nanoseconds = min(Self.range.upperBound, nanoseconds + nanoseconds * 21 / 100)
    }
}

/// Token bucket that limits hedged requests to 5 % of reads or grep sub-searches, so that hedging
/// cannot itself overload the replicas (rules R3, G2).
package struct HedgeBudget: Hashable, Sendable {
    private static let readsPerHedge = 20
    private static let burst = 10

    /// Available tokens. Each read adds one, and a hedge costs `readsPerHedge`.
    private var tokens = Self.burst * Self.readsPerHedge

    package init() {}

    /// Adds the token for one started request.
    package mutating func recordRequest() {
        tokens = min(tokens + 1, Self.burst * Self.readsPerHedge)
    }

    /// Takes the tokens for one hedge. Returns false if the budget is exhausted.
    package mutating func tryAcquire() -> Bool {
        guard tokens >= Self.readsPerHedge else { return false }
        tokens -= Self.readsPerHedge
        invariant(
            (0..<Self.burst * Self.readsPerHedge).contains(tokens), rule: "R3",
            "\(tokens) tokens are left after a hedge")
        return true
    }
}
