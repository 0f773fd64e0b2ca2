import CPOSIX
package import GrepvineDistCore

/// Reads the operating system's monotonic and wall clocks.
package enum SystemClock {
    /// Reads both clocks, and again if the thread was preempted in between, which would look like a
    /// step of the wall clock.
    package static func now() -> MonotonicAndWallTime {
        var monotonic: Instant
        var nanoseconds: Int64
        repeat {
            monotonic = instant()
            nanoseconds = grepvine_wall_time()
        } while instant().nanoseconds - monotonic.nanoseconds > 20_000_000
        let fraction: Int64 = nanoseconds % 1_000_000 * 65_536 / 1_000_000
        return MonotonicAndWallTime(
            instant: monotonic, wall: GrepvineTime(milliseconds: nanoseconds / 1_000_000),
            wallFraction: UInt16(clamping: fraction))
    }

    /// Returns the current time of the monotonic clock, which also runs while the machine sleeps.
    package static func instant() -> Instant { Instant(nanoseconds: grepvine_monotonic_time()) }

    /// Returns monotonic nanoseconds that are cheap to read, and accurate to a few milliseconds.
    package static func coarseTime() -> Int64 { grepvine_coarse_time() }

    /// Returns the wall clock minus the monotonic clock, in nanoseconds. Of three readings it takes
    /// the highest, because a pause between the two clocks makes the difference too low.
    package static func wallOffset() -> Int64 {
        func reading() -> Int64 { grepvine_wall_time() &- grepvine_monotonic_time() }
        return max(reading(), reading(), reading())
    }

    /// Returns the wall-clock time, which can jump when the system time is set.
    package static func wall() -> GrepvineTime {
        GrepvineTime(milliseconds: grepvine_wall_time() / 1_000_000)
    }
}
