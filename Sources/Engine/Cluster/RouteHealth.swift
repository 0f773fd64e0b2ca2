package import GrepvineDistCore
import GrepvineGossip

/// Latency estimate and circuit breaker for requests to one peer. It is local and never gossiped,
/// so a slow peer is deprioritised immediately, even while gossip considers it alive (S4).
///
/// The breaker opens after several consecutive timeouts and allows a trial request after a backoff,
/// which doubles with each failed trial.
package struct RouteHealth: Hashable, Sendable {
    /// Number of consecutive timeouts that open the breaker.
    static let patience = 3
    static let shortestPause = Duration.milliseconds(500)
    static let longestPause = Duration.seconds(10)

    /// Moving average of the reply latency; nil before the first reply.
    package private(set) var latency: Duration?
    /// Estimate of the tail latency, which determines when a read is hedged (R3).
    package var tail = TailLatency()
    /// Base-2 logarithm of the latency in microseconds. All latencies up to about a millisecond
    /// share the lowest bucket.
    private var step = Self.lowestStep
    private static let lowestStep = 10
    private var silences = 0
    private var pause = Self.shortestPause
    private var closedUntil: Instant?

    /// Whether the backoff is still running, during which the peer is tried last.
    package func isAvoided(at now: Instant) -> Bool { closedUntil.map { now < $0 } ?? false }

    /// Whether the breaker is open or half-open (waiting for a trial request to succeed).
    package var isOpen: Bool { closedUntil != nil }

    mutating func answered(after time: Duration) {
        let earlier = (latency ?? time).wholeNanoseconds
        let smoothed = earlier + (time.wholeNanoseconds - earlier) / 8
        latency = Duration(wholeNanoseconds: smoothed)
        let microseconds = max(1, smoothed / 1000)
        step = max(Self.lowestStep, 63 - microseconds.leadingZeroBitCount)
        tail.note(time)
        silences = 0
        pause = Self.shortestPause
        closedUntil = nil
    }

    /// Records a request that timed out. Returns true if this opens the breaker, in which case the
    /// failure detector should probe the peer.
    mutating func wasSilent(at now: Instant) -> Bool {
        silences += 1
        guard silences >= Self.patience, !isAvoided(at: now) else { return false }
        closedUntil = now + pause
        pause = min(pause * 2, Self.longestPause)
        return true
    }

    /// Sort key among reachable peers, lowest first: by latency bucket, with avoided peers last.
    /// Buckets keep small latency differences from overriding the topology's preference order.
    func rank(at now: Instant) -> Int { (isAvoided(at: now) ? 64 : 0) + step }
}

extension WriteCoordinator.Reply {
    /// Whether the reply came from the replica, as opposed to a locally detected delivery failure.
    var isAnswer: Bool { self != .unreachable && self != .lost }
}
