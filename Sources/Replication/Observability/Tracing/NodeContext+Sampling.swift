extension NodeContext {
    /// Counts a request without a trace context, and returns whether it is sampled.
    @inline(__always)
    package mutating func isSampleDue() -> Bool { advanceSampleCountdown() && selectSample() }

    /// Counts a request without a trace context, and returns whether the countdown has ended.
    @inline(__always)
    package mutating func advanceSampleCountdown() -> Bool {
        sampler.countdown &-= 1
        return sampler.countdown <= 0
    }
}
