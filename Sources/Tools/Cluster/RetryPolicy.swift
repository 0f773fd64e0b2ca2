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
        var backoff = Backoff(from: .milliseconds(40), to: .milliseconds(1280))
        return try await Self.retry(attempt) { failure in
            let now = SystemClock.instant()
            let end = deadline ?? now + limit
            deadline = end
            guard failure.isRetryable, now < end, !isStopped() else { return nil }
            return backoff.next().jittered(by: 0.5)
        }
    }

    /// Runs `attempt` up to `attempts` times, while it fails in a way that `isTransient` accepts.
    static func run<Value>(
        attempts: Int, while isTransient: (GrepvineError) -> Bool,
        _ attempt: () async throws -> Value
    ) async throws(GrepvineError) -> Value {
        var backoff = Backoff(from: .milliseconds(100), to: .seconds(2))
        var remaining = attempts
        return try await retry(attempt) { failure in
            remaining -= 1
            return remaining > 0 && isTransient(failure) ? backoff.next() : nil
        }
    }

    /// Repeats `attempt` while `pause` returns a time to wait after its failure.
    private static func retry<Value>(
        _ attempt: () async throws -> Value, pause: (GrepvineError) -> Duration?
    ) async throws(GrepvineError) -> Value {
        var earlier: GrepvineError?
        while true {
            do { return try await GrepvineError.catching(attempt) } catch {
                let failure = error.following(earlier)
                guard let time = pause(error), !Task.isCancelled else { throw failure }
                earlier = failure
                try? await Task.sleep(for: time)
            }
        }
    }
}
