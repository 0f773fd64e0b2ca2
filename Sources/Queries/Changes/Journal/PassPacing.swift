import GrepvineDistCore

/// The interval between passes over the journal while greps are followed. A pass wakes the match
/// thread, which costs as much as dozens of writes, so the interval grows with the rate of writes.
struct PassPacing {
    private(set) var interval = Self.minInterval
    /// The start of the period over which the rate is measured, and the journal's head then.
    private var start = (time: Instant.start, head: UInt64(0))

    /// The interval up to 15,000 entries a second, and the one from 40,000.
    static let minInterval = Duration.milliseconds(3)
    static let maxInterval = Duration.milliseconds(8)
    private static let period = Duration.milliseconds(25)

    mutating func update(head: UInt64, now: Instant) {
        let elapsed = now - start.time
        guard elapsed >= Self.period else { return }
        let perMillisecond = Int64(head - start.head) / elapsed.wholeMilliseconds
        interval = min(max(Self.minInterval, .microseconds(200 * perMillisecond)), Self.maxInterval)
        start = (now, head)
    }
}
