import GrepvineClient
import GrepvineDistCore
import GrepvineTransport

/// Repeats an idempotent request after transient failures, with exponential backoff and jitter.
struct RetryPolicy: Sendable {
    /// The time after the first failure at which the request is given up.
    let limit: Duration
    /// Ends the retries early, for example after SIGINT.
    var isStopped: @Sendable () -> Bool = { false }

    /// Runs `attempt` until it succeeds, and throws its last failure otherwise.
    func run<Value>(_ attempt: () async throws(GrepvineFailure) -> Value)
        async throws(GrepvineFailure) -> Value
    {
        var deadline: Instant?
        var backoff = Backoff(from: .milliseconds(40), to: .milliseconds(1280))
        while true {
            do {
                return try await attempt()
            } catch {
                let now = SystemClock.instant()
                let end = deadline ?? now + limit
                deadline = end
                guard error.isRetryable, now < end, !isStopped(), !Task.isCancelled else {
                    throw error
                }
            }
            try? await Task.sleep(for: backoff.next().jittered(by: 0.5))
        }
    }

    /// Runs `attempt` up to `attempts` times, while it fails in a way that `isTransient` accepts.
    static func run<Value>(
        attempts: Int, while isTransient: (GrepvineFailure) -> Bool,
        _ attempt: () async throws -> Value
    ) async throws(GrepvineFailure) -> Value {
        var backoff = Backoff(from: .milliseconds(100), to: .seconds(2))
        for _ in 1..<attempts {
            do throws(GrepvineFailure) {
                return try await GrepvineFailure.catching { try await attempt() }
            } catch {
                guard isTransient(error), !Task.isCancelled else { throw error }
            }
            try? await Task.sleep(for: backoff.next())
        }
        return try await GrepvineFailure.catching { try await attempt() }
    }
}
