import GrepvineDistCore

/// Measures the turns of the event loop. A turn lasts from one wait for I/O to the next, and every
/// client of the node waits for its end (docs/design/node.md).
struct TurnMonitor {
    /// The parts of a turn, in their order.
    enum Phase: String {
        /// Input from peers and from clients other than Redis's, and the results of workers.
        case input
        /// The commands of Redis clients.
        case commands
        /// Timeouts and the background work of the store.
        case timers
        /// The log, checkpoints, and the work that is due once a second.
        case maintenance
        /// The writing of replies and frames.
        case output
        /// The commands that have waited for a time slice or for memory.
        case backlog
    }

    /// A turn that has taken longer than `slowTurn`.
    struct SlowTurn: Equatable {
        let duration: Duration
        let slowestPhase: Phase
        let phaseDuration: Duration
    }

    // Times are in nanoseconds, because arithmetic on a `Duration` is too slow for every turn.
    private var start: Int64 = 0
    private var phaseStart: Int64 = 0
    private var slowest: (phase: Phase, length: Int64) = (.input, 0)
    private var longestOfSecond: Int64 = 0
    /// The longest turn in each of the last seconds, oldest first.
    private var history: [Int64] = []

    private static let slowTurn: Int64 = 100_000_000
    /// Longer than the usual interval at which metrics are scraped, so that no turn is missed.
    private static let historySeconds = 60

    /// - Parameter coarseTime: A reading of the cheaper clock by which the phases are timed.
    mutating func begin(at now: Instant, coarseTime: Int64) {
        start = now.nanoseconds
        phaseStart = coarseTime
        slowest.length = 0
    }

    mutating func finish(_ phase: Phase, coarseTime: Int64) {
        if coarseTime - phaseStart > slowest.length { slowest = (phase, coarseTime - phaseStart) }
        phaseStart = coarseTime
    }

    /// Ends the turn, and returns it if it was slow.
    mutating func end(at now: Instant) -> SlowTurn? {
        let length = now.nanoseconds - start
        longestOfSecond = max(longestOfSecond, length)
        guard length > Self.slowTurn else { return nil }
        return SlowTurn(
            duration: .nanoseconds(length), slowestPhase: slowest.phase,
            phaseDuration: .nanoseconds(slowest.length))
    }

    /// Returns the longest turn of the last minute. Call once a second.
    mutating func finishSecond() -> Duration {
        history.append(exchange(&longestOfSecond, with: 0))
        if history.count > Self.historySeconds { history.removeFirst() }
        return .nanoseconds(history.reduce(0, max))
    }
}
