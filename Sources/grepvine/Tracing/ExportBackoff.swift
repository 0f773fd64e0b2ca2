import GrepvineDistCore

/// The retry policy of the span export: exponential backoff with jitter, and `Retry-After`.
struct ExportBackoff {
    /// The time after its first attempt at which a request is no longer repeated.
    static let retryLimit = Duration.seconds(60)
    /// The longest pause that `Retry-After` can ask for.
    static let maxRetryAfter = Duration.seconds(300)

    private var random: SeededGenerator
    /// Grows with consecutive attempts, of any request, that found the collector unavailable.
    private var backoff = Backoff(from: .seconds(1), to: .seconds(16))

    init(seed: UInt64) { random = SeededGenerator(seed: seed) }

    /// Returns the pause before the next attempt, and whether that attempt repeats this request.
    ///
    /// - Parameter elapsed: The time since the request's first attempt.
    mutating func next(after result: ExportResult, elapsed: Duration)
        -> (pause: Duration, retries: Bool)
    {
        guard case .unavailable(_, let retryAfter) = result else {
            backoff.reset()
            return (.zero, false)
        }
        let delay = backoff.next().jittered(by: 0.5, using: &random)
        let pause = max(delay, min(retryAfter, Self.maxRetryAfter))
        return (pause, elapsed + pause <= Self.retryLimit)
    }
}
