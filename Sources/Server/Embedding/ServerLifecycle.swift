import GrepvineTransport

/// The state of a server that any thread may read or observe.
final class ServerLifecycle: @unchecked Sendable {
    // Sendable: all mutable state is guarded by the lock.
    private let lock = Lock()
    private var isStarted = false
    private var isStopped = false
    private var isOutside = false
    private var reason: String? = "the node has not started"
    private var observers: [UInt64: AsyncStream<ServerStatus>.Continuation] = [:]
    private var lastObserver: UInt64 = 0
    /// The status that the observers got last; nil while a running node has none.
    private var status: ServerStatus?

    /// Marks the server as started. Returns true only for the first call.
    func begin() -> Bool { lock.withLock { !exchange(&isStarted, with: true) } }

    var hasStarted: Bool { lock.withLock { isStarted } }
    var hasStopped: Bool { lock.withLock { isStopped } }
    var hasLeft: Bool { lock.withLock { isOutside } }
    var notReadyReason: String? { lock.withLock { reason } }

    /// Stores the readiness, and returns whether the status has observers.
    func update(notReadyReason: String?) -> Bool {
        lock.withLock {
            reason = notReadyReason
            return !observers.isEmpty
        }
    }

    /// Passes a status to the observers if it differs from the last one.
    func publish(_ new: ServerStatus) {
        let receivers: [AsyncStream<ServerStatus>.Continuation] = lock.withLock {
            guard !observers.isEmpty, !new.events(since: status).isEmpty else { return [] }
            status = new
            return Array(observers.values)
        }
        for receiver in receivers { receiver.yield(new) }
    }

    /// Publishes the last status and ends the observations.
    func end(with last: ServerStatus, hasLeft: Bool) {
        let receivers = lock.withLock {
            isStopped = true
            isOutside = hasLeft
            reason = last.notReadyReason
            status = last
            return Array(observers.values)
        }
        for receiver in receivers {
            receiver.yield(last)
            receiver.finish()
        }
    }

    /// Returns a stream of statuses that buffers only the newest one.
    func observe() -> AsyncStream<ServerStatus> {
        let (stream, observer) = AsyncStream.makeStream(
            of: ServerStatus.self, bufferingPolicy: .bufferingNewest(1))
        let id = lock.withLock { () -> UInt64? in
            // The stream has no consumer yet, so this runs no other code under the lock.
            if let status { observer.yield(status) }
            guard !isStopped else { return nil }
            lastObserver += 1
            observers[lastObserver] = observer
            return lastObserver
        }
        if let id {
            observer.onTermination = { [weak self] _ in self?.removeObserver(id) }
        } else {
            observer.finish()
        }
        return stream
    }

    private func removeObserver(_ id: UInt64) {
        lock.withLock {
            observers[id] = nil
            if observers.isEmpty, !isStopped { status = nil }
        }
    }
}
