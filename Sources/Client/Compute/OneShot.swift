import GrepvineDistCore
import GrepvineTransport

/// A value that is set once, and for which one task can wait with a deadline.
final class OneShot<Value: Sendable>: @unchecked Sendable {
    // Sendable: all mutable state is guarded by the lock.
    private let lock = Lock()
    private var value: Value?
    private var timer: Task<Void, Never>?

    /// The runtime keeps the memory of a cancelled sleep until its time has passed.
    private static var maxSleep: Duration { .seconds(1) }

    /// Sets the value unless it is set already.
    func set(_ new: Value) {
        let sleeping = lock.withLock {
            if value == nil { value = new }
            return timer
        }
        sleeping?.cancel()
    }

    /// Returns the value, or nil if the deadline passes or the task is cancelled first.
    func wait(until deadline: Instant) async -> Value? {
        defer { keepCallerIsolation() }
        while !Task.isCancelled, SystemClock.instant() < deadline {
            let duration = min(deadline - SystemClock.instant(), Self.maxSleep)
            let sleeping = lock.withLock {
                timer = value == nil ? Task { try? await Task.sleep(for: duration) } : nil
                return timer
            }
            guard let sleeping else { break }
            await withTaskCancellationHandler {
                await sleeping.value
            } onCancel: {
                sleeping.cancel()
            }
        }
        return lock.withLock { value }
    }
}
