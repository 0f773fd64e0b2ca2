import GrepvineDistCore

/// Selects the requests and background tasks that a node traces, within its rate limits.
package final class TraceSampler {
    /// The reason for a trace. Each has a rate limit of its own, so none can displace another.
    package enum Source: CaseIterable {
        /// A request with a sampled context.
        case client
        /// A request without a context.
        case sampled
        case hints, repair, transfer

        var isBackground: Bool { self != .client && self != .sampled }
    }

    /// The maximum number of traces per second of each kind of background work.
    static let backgroundRate = 5

    /// The number of requests until the next sampled one. Without sampling it never reaches 0. The
    /// front ends decrement it, because a call into this module would cost each request 1 %.
    package var countdown = Int.max
    private var ratio = 0.0
    private var random = SeededGenerator(seed: 0)
    private var budgets: [Source: RequestBudget] = [:]
    package private(set) var limited: [Source: UInt64] = [:]

    /// Until this is called, the sampler selects nothing.
    func start(_ settings: NodeTracingSettings, seed: UInt64, now: Instant) {
        ratio = settings.sampleRatio
        random = SeededGenerator(seed: seed)
        for source in Source.allCases where ratio > 0 || source == .client {
            let rate = source.isBackground ? Self.backgroundRate : settings.maxTracesPerSecond
            budgets[source] = RequestBudget(rate: rate, now: now)
        }
        restart()
    }

    /// Restarts the countdown, which has reached 0. Returns false if the rate limit excludes the
    /// request, as it does most selected requests of a busy node.
    func select(now: Instant) -> Bool {
        restart()
        if budgets[.sampled]?.allowsRequest(now: now) == true { return true }
        limited[.sampled, default: 0] += 1
        return false
    }

    /// Draws a gap with the mean `1 / ratio`. A fixed gap could always select the same command of a
    /// repeated sequence.
    private func restart() {
        guard ratio > 0 else {
            countdown = .max
            return
        }
        let spread = 2 * (1 / min(1, max(ratio, 1e-12)) - 1)
        let gap = spread * Double.random(in: 0..<1, using: &random)
        countdown = 1 + Int(gap + Double.random(in: 0..<1, using: &random))
    }

    /// Counts a selected request or task, and returns whether it may be traced.
    func admit(_ source: Source, hasRoom: Bool, now: Instant) -> Bool {
        guard let budget = budgets[source] else { return false }
        guard hasRoom, budget.take(now: now) else {
            limited[source, default: 0] += 1
            return false
        }
        return true
    }
}
