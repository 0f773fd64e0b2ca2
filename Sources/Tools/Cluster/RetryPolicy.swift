import Grepvine
import GrepvineDistCore
import GrepvineTransport

/// Repeats an idempotent request after transient failures, with exponential backoff and jitter.
struct RetryPolicy: Sendable {
    /// The time after the first failure at which the request is given up.
    let limit: Duration
    /// Ends the retries early, for example after SIGINT.
    var isStopped: @Sendable () -> Bool = { false }

    /// Runs `attempt` until it succeeds, and throws its last failure otherwise. That is indefinite
    /// if any attempt may have been applied.
    func run<Value>(_ attempt: () async throws(GrepvineError) -> Value)
        async throws(GrepvineError) -> Value
    {
        var deadline: Instant?
        var earlier: GrepvineError?
        var backoff = Backoff(from: .milliseconds(40), to: .milliseconds(1280))
        while true {
            do {
                return try await attempt()
            } catch {
                let now = SystemClock.instant()
                let end = deadline ?? now + limit
                deadline = end
                guard error.isRetryable, now < end, !isStopped(), !Task.isCancelled else {
                    throw error.following(earlier)
                }
                earlier = error.following(earlier)
            }
            try? await Task.sleep(for: backoff.next().jittered(by: 0.5))
        }
    }

    /// Runs `attempt` up to `attempts` times, while it fails in a way that `isTransient` accepts.
    static func run<Value>(
        attempts: Int, while isTransient: (GrepvineError) -> Bool,
        _ attempt: () async throws -> Value
    ) async throws(GrepvineError) -> Value {
        var backoff = Backoff(from: .milliseconds(100), to: .seconds(2))
        var remaining = attempts
        var earlier: GrepvineError?
        while true {
            do throws(GrepvineError) {
                return try await GrepvineError.catching { try await attempt() }
            } catch {
                remaining -= 1
                guard remaining > 0, isTransient(error), !Task.isCancelled else {
                    throw error.following(earlier)
                }
                earlier = error.following(earlier)
            }
            try? await Task.sleep(for: backoff.next())
        }
    }
}
