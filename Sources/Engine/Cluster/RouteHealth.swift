package import GrepvineDistCore
import GrepvineGossip

/// How well data calls to one peer go lately: local evidence, never gossiped, so that a slow peer
/// is asked last at once while everybody still believes that it is alive (S4).
///
/// A breaker opens after some calls in a row without an answer, and lets one try through when its
/// time is over; each failed try doubles the time.
package struct RouteHealth: Hashable, Sendable {
    /// Calls in a row without an answer that open the breaker.
    static let patience = 3
    static let shortestPause = Duration.milliseconds(500)
    static let longestPause = Duration.seconds(10)

    /// Smoothed time until an answer; nil before the first.
    package private(set) var latency: Duration?
    /// What answers seldom take longer than (R3).
    package var tail = TailLatency()
    /// The latency's bucket, in powers of two of a microsecond. All below a millisecond are equal.
    private var step = Self.lowestStep
    private static let lowestStep = 10
    private var silences = 0
    private var pause = Self.shortestPause
    private var closedUntil: Instant?

    /// True while the peer is to be asked last.
    package func isAvoided(at now: Instant) -> Bool { closedUntil.map { now < $0 } ?? false }

    /// The breaker is open, or waits for a try to succeed.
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

    /// A call went without an answer for as long as one waits. True when the breaker opens: the
    /// peer deserves a probe.
    mutating func wasSilent(at now: Instant) -> Bool {
        silences += 1
        guard silences >= Self.patience, !isAvoided(at: now) else { return false }
        closedUntil = now + pause
        pause = min(pause * 2, Self.longestPause)
        return true
    }

    /// Order among reachable peers: avoided ones last, then by latency in powers of two, so that
    /// small differences leave the topology's own order alone.
    func rank(at now: Instant) -> Int { (isAvoided(at: now) ? 64 : 0) + step }
}

extension WriteCoordinator.Reply {
    /// The owner itself said something.
    var isAnswer: Bool { self != .unreachable && self != .lost }
}
