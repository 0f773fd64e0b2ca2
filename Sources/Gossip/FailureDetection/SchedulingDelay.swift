import GrepvineDistCore

/// The longest time by which this node's timers have recently been late.
///
/// Lifeguard's local health rises only after probes have failed. Late timers show a shortage of CPU
/// time before that (docs/design/membership.md).
///
/// Probes, suspicions and handshakes get 32 times this delay as a grace period, so that a cluster
/// that is short of CPU time is slow, but not wrong.
struct SchedulingDelay: Sendable {
    /// A delay is remembered for one to two periods.
    private static let period = Duration.seconds(10)
    /// Shorter delays also occur on an idle machine.
    private static let threshold = Duration.milliseconds(10)

    private var current = Duration.zero
    private var previous = Duration.zero
    private var periodEnd = Instant.start

    var longest: Duration { max(current, previous) }

    mutating func record(_ delay: Duration, at now: Instant) {
        if periodEnd <= now {
            previous = current
            current = .zero
            periodEnd = now + Self.period
        }
        if delay >= Self.threshold { current = max(current, delay) }
    }
}
