/// A point on the process's monotonic clock. Only differences between instants are meaningful.
package struct Instant: Hashable, Comparable, Sendable {
    package let nanoseconds: Int64

    package init(nanoseconds: Int64) { self.nanoseconds = nanoseconds }

    // Computed, because another module reads a stored constant through a call.
    package static var start: Instant { Instant(nanoseconds: 0) }
    package static var distantFuture: Instant { Instant(nanoseconds: .max) }

    package static func < (left: Instant, right: Instant) -> Bool {
        left.nanoseconds < right.nanoseconds
    }

    /// Saturates instead of overflowing.
    package static func + (left: Instant, right: Duration) -> Instant {
        let (sum, overflow) = left.nanoseconds.addingReportingOverflow(right.wholeNanoseconds)
        return Instant(nanoseconds: overflow ? (right < .zero ? .min : .max) : sum)
    }

    package static func - (left: Instant, right: Duration) -> Instant { left + (.zero - right) }

    package static func - (left: Instant, right: Instant) -> Duration {
        Duration(wholeNanoseconds: left.nanoseconds &- right.nanoseconds)
    }
}

/// A wall-clock time with millisecond resolution, as used for expiry times. Times that come from
/// different machines are subject to clock skew.
public struct GrepvineTime: Hashable, Comparable, Sendable, Codable {
    /// Milliseconds since the Unix epoch (1970-01-01 00:00:00 UTC).
    package let milliseconds: Int64

    package init(milliseconds: Int64) { self.milliseconds = milliseconds }

    /// Returns whether `left` is earlier than `right`.
    public static func < (left: GrepvineTime, right: GrepvineTime) -> Bool {
        left.milliseconds < right.milliseconds
    }

    /// Adds a duration, truncated to whole milliseconds. The result saturates instead of
    /// overflowing.
    package static func + (left: GrepvineTime, right: Duration) -> GrepvineTime {
        let (sum, overflow) = left.milliseconds.addingReportingOverflow(right.wholeMilliseconds)
        return GrepvineTime(milliseconds: overflow ? (right < .zero ? .min : .max) : sum)
    }

    /// Returns the duration from `right` to `left`, which is negative if `left` is earlier.
    package static func - (left: GrepvineTime, right: GrepvineTime) -> Duration {
        .milliseconds(
            left.milliseconds.subtractingReportingOverflow(right.milliseconds).partialValue)
    }
}

/// The time of an event on both clocks: monotonic for timeouts, and wall clock for versions and
/// expiry.
package struct MonotonicAndWallTime: Hashable, Sendable {
    package let instant: Instant
    package let wall: GrepvineTime
    /// The time since `wall`, in 1/65,536 of a millisecond; 0 if it is unknown.
    package let wallFraction: UInt16

    package init(instant: Instant, wall: GrepvineTime, wallFraction: UInt16 = 0) {
        self.instant = instant
        self.wall = wall
        self.wallFraction = wallFraction
    }
}

extension Duration {
    /// A faster equivalent of `.nanoseconds(_:)` that needs a single multiplication.
    package init(wholeNanoseconds: Int64) {
        self.init(attoseconds: Int128(wholeNanoseconds) &* 1_000_000_000)
    }

    /// The duration, limited to a hundred years in either direction. Adding, printing or sleeping
    /// for a much longer one can trap.
    package var clamped: Duration {
        min(max(self, .seconds(-3_155_760_000)), .seconds(3_155_760_000))
    }

    /// The duration in nanoseconds, truncated towards zero. Saturates at about ±292 years.
    package var wholeNanoseconds: Int64 {
        // Durations up to about nine seconds avoid a 128-bit division.
        if let short = Int64(exactly: attoseconds) { return short / 1_000_000_000 }
        return Int64(clamping: attoseconds / 1_000_000_000)
    }

    /// The duration in microseconds, truncated towards zero.
    package var wholeMicroseconds: Int64 { Int64(clamping: attoseconds / 1_000_000_000_000) }

    /// The duration in milliseconds, truncated towards zero.
    package var wholeMilliseconds: Int64 {
        if let short = Int64(exactly: attoseconds) { return short / 1_000_000_000_000_000 }
        return Int64(clamping: attoseconds / 1_000_000_000_000_000)
    }
}
