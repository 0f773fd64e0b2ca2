import GrepvineEngine

extension Node {
    /// Counts a request without a trace context, and returns whether it is sampled.
    @inline(__always)
    mutating func isSampleDue() -> Bool { advanceSampleCountdown() && context.selectSample() }

    /// Counts a request without a trace context, and returns whether the countdown has ended.
    @inline(__always)
    mutating func advanceSampleCountdown() -> Bool {
        context.sampler.countdown &-= 1
        return context.sampler.countdown <= 0
    }
}
