import CPOSIX

/// A mutex built on pthread_mutex. It is about a nanosecond slower than the standard library's, but
/// Thread Sanitizer understands it.
package final class Lock: @unchecked Sendable {
    // Sendable: a pthread mutex is thread-safe, and its address never changes.
    private let mutex: OpaquePointer

    package init() {
        guard let mutex = grepvine_mutex_create() else { fatalError("out of memory") }
        self.mutex = mutex
    }

    deinit { grepvine_mutex_destroy(mutex) }

    package func lock() {
        let code = grepvine_mutex_lock(mutex)
        precondition(code == 0, "pthread_mutex_lock: \(code)")
    }

    /// Takes the lock if it is free, and returns whether it did.
    package func tryLock() -> Bool { grepvine_mutex_try_lock(mutex) == 0 }

    package func unlock() {
        let code = grepvine_mutex_unlock(mutex)
        precondition(code == 0, "pthread_mutex_unlock: \(code)")
    }

    @inlinable
    package func withLock<Result, Failure: Error>(
        _ body: () throws(Failure) -> Result
    ) throws(Failure) -> Result {
        lock()
        defer { unlock() }
        return try body()
    }
}
