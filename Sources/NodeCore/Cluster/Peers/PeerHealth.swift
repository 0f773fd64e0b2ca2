package import GrepvineDistCore

/// Latency estimate and circuit breaker for requests to one peer. It is local and never gossiped,
/// so a slow peer is deprioritised immediately, even while gossip considers it alive (rule S4).
///
/// The breaker opens after several consecutive timeouts and allows a trial request after a backoff,
/// which doubles with each failed trial.
///
/// If the timeouts continue, the node probes the peer, and suspects it if the probes fail.
package struct PeerHealth: Hashable, Sendable {
    /// Number of consecutive timeouts that open the breaker.
    static let failureThreshold = 3

    /// Moving average of the reply latency; nil before the first reply.
    package private(set) var latency: Duration?
    /// Estimate of the tail latency, which determines when a read is hedged (rule R3).
    package var tail = TailLatencyEstimator()
    /// Base-2 logarithm of the latency in microseconds. All latencies up to about a millisecond
    /// share the lowest bucket.
    private var latencyBucket = Self.minLatencyBucket
    private static let minLatencyBucket = 10
    private var consecutiveTimeouts = 0
    private var backoff = Backoff(from: .milliseconds(500), to: .seconds(10))
    private var openUntil: Instant?
    /// Whether the peer sends nothing at all, not even the reply to a time request. It then gets no
    /// trial requests.
    var isSilent = false

    package init() {}

    /// Whether the peer is tried last, because it is silent or the circuit breaker's backoff is
    /// still running.
    package func isAvoided(at now: Instant) -> Bool { isSilent || isBackingOff(at: now) }

    private func isBackingOff(at now: Instant) -> Bool { openUntil.map { now < $0 } ?? false }

    /// Whether the breaker is open or half-open (waiting for a trial request to succeed). Silence
    /// opens it too.
    package var isBreakerOpen: Bool { isSilent || openUntil != nil }

    mutating func recordReply(after time: Duration) {
        let previous = (latency ?? time).wholeNanoseconds
        let smoothed = previous + (time.wholeNanoseconds - previous) / 8
        latency = Duration(wholeNanoseconds: smoothed)
        let microseconds = max(1, smoothed / 1000)
        latencyBucket = max(Self.minLatencyBucket, 63 - microseconds.leadingZeroBitCount)
        tail.record(time)
        consecutiveTimeouts = 0
        backoff.reset()
        openUntil = nil
    }

    /// Records a request that timed out. Returns true if this opens the breaker, in which case the
    /// failure detector should probe the peer.
    mutating func recordTimeout(at now: Instant) -> Bool {
        consecutiveTimeouts += 1
        guard consecutiveTimeouts >= Self.failureThreshold, !isBackingOff(at: now) else {
            return false
        }
        openUntil = now + backoff.next()
        return true
    }

    /// Sort key among reachable peers, lowest first: by latency in power-of-two buckets, with peers
    /// in circuit-breaker backoff last. Buckets keep small latency differences from overriding the
    /// topology's preference order.
    func rank(at now: Instant) -> Int { (isAvoided(at: now) ? 64 : 0) + latencyBucket }
}

extension WriteCoordinator.Reply {
    /// Whether the reply came from the replica, as opposed to a locally detected delivery failure.
    var isFromReplica: Bool { self != .unreachable && self != .lost }
}
