import GrepvineEngine

extension NodeContext {
    /// Counts a request without a trace context, and returns whether it is sampled.
    @inline(__always)
    mutating func isSampleDue() -> Bool { advanceSampleCountdown() && selectSample() }

    /// Counts a request without a trace context, and returns whether the countdown has ended.
    @inline(__always)
    mutating func advanceSampleCountdown() -> Bool {
        sampler.countdown &-= 1
        return sampler.countdown <= 0
    }
}
