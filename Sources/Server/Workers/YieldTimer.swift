import Glibc
import GrepvineDistCore
import GrepvineTransport

/// Makes a searching thread yield the CPU every 50 µs. Without yielding, the node's thread could
/// wake up and then wait milliseconds for the kernel's next scheduler tick.
struct YieldTimer {
    private static let interval = Duration.microseconds(50)
    private var lastYield = SystemClock.instant()

    /// Yields if the interval has passed, and returns the current time.
    mutating func yieldIfDue() -> Instant {
        let now = SystemClock.instant()
        guard now - lastYield > Self.interval else { return now }
        sched_yield()
        lastYield = SystemClock.instant()
        return lastYield
    }
}
