package import GrepvineDistCore

#if canImport(Darwin)
    import Darwin
#else
    import Glibc
#endif

/// Reads the operating system's monotonic and wall clocks.
package enum SystemClock {
    package static func now() -> MonotonicAndWallTime {
        MonotonicAndWallTime(instant: instant(), wall: wall())
    }

    /// Returns the current time of the monotonic clock.
    package static func instant() -> Instant { Instant(nanoseconds: read(CLOCK_MONOTONIC)) }

    /// Returns the wall-clock time, which can jump when the system time is set.
    package static func wall() -> WallTime {
        WallTime(milliseconds: read(CLOCK_REALTIME) / 1_000_000)
    }

    private static func read(_ clock: clockid_t) -> Int64 {
        var time = timespec()
        clock_gettime(clock, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }
}
