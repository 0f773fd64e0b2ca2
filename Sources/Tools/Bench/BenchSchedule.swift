/// The schedule of a paced round: bursts of concurrent calls at fixed intervals. Times are
/// nanoseconds.
///
/// A timer can be late by more than a call takes, so a call is timed from when it is really sent.
/// To avoid coordinated omission, `backlog` is then added. It follows from the durations of the
/// bursts alone (Lindley's recursion), so the timer's lateness is no part of it.
struct BenchSchedule {
    /// The default load, as a percentage of the slower mode's throughput. Nearer to saturation,
    /// latency would mostly be queueing in that mode.
    static let loadPercent = 25

    let interval: Int64
    let bursts: Int64
    /// How long the next burst would wait for the earlier ones if the timer were exact.
    private(set) var backlog: Int64 = 0

    /// `rate` is in calls per second, and `calls` is the size of a burst.
    init(rate: Int, calls: Int, duration: Int64) {
        interval = Int64(calls) * 1_000_000_000 / Int64(rate)
        bursts = max(1, duration / interval)
    }

    /// Returns the default load for modes with these throughputs, in calls per second.
    static func rate(below throughputs: [Double]) -> Int {
        max(1, Int(throughputs.min() ?? 0) * loadPercent / 100)
    }

    mutating func recordBurst(lasting duration: Int64) {
        backlog = max(0, backlog + duration - interval)
    }
}
