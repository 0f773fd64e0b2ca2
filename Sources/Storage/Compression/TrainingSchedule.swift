/// Decides which probes train a dictionary, which takes about 15 ms. The interval doubles each time
/// that the new dictionary is no better.
struct TrainingSchedule {
    private var interval = 0
    private var remainingBytes = 0
    private var hasSucceeded = false

    private static let maxInterval = 4 << 20

    var isDue: Bool { remainingBytes <= 0 }

    mutating func recordSuccess(of bytes: Int, hasImproved: Bool) {
        if hasImproved { interval = 0 }
        if hasSucceeded { advance(by: bytes) } else { remainingBytes = 0 }
        hasSucceeded = true
    }

    /// Records values that did not shrink. Returns false if the data has just changed, so that the
    /// probe should be repeated with training.
    mutating func recordFailure(of bytes: Int) -> Bool {
        guard bytes > 0 else { return true }
        let isFinal = isDue || !hasSucceeded
        if isFinal { advance(by: bytes / 64) } else { remainingBytes = 0 }
        hasSucceeded = false
        return isFinal
    }

    private mutating func advance(by bytes: Int) {
        if isDue {
            interval = min(Self.maxInterval, 2 * interval + bytes)
            remainingBytes = interval
        }
        remainingBytes -= bytes
    }
}
