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
    func run<Value>(_ attempt: () async throws(Failure) -> Value) async throws(Failure) -> Value {
        var deadline: Instant?
        var count = 0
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
            let longest = 40 << min(count, 5)
            try? await Task.sleep(for: .milliseconds(Int.random(in: longest / 2...longest)))
            count += 1
        }
    }
}
