import GrepvineTransport

/// A thread-safe event list on which tests can await a condition instead of sleeping. The suite's
/// time limit is the deadline.
final class Journal<Entry: Sendable>: @unchecked Sendable {
    // Sendable: both arrays are guarded by `lock`.
    private struct Waiter {
        var isMet: @Sendable ([Entry]) -> Bool
        var continuation: CheckedContinuation<[Entry], Never>
    }

    private let lock = Lock()
    private var entries: [Entry] = []
    private var waiters: [Waiter] = []

    var all: [Entry] { lock.withLock { entries } }

    func add(_ entry: Entry) {
        lock.lock()
        entries.append(entry)
        let snapshot = entries
        let met = waiters.filter { $0.isMet(snapshot) }
        waiters.removeAll { $0.isMet(snapshot) }
        lock.unlock()
        for waiter in met { waiter.continuation.resume(returning: snapshot) }
    }

    /// Returns all entries once they satisfy `isMet` or any waiting task is cancelled.
    @discardableResult
    func first(_ isMet: @escaping @Sendable ([Entry]) -> Bool) async -> [Entry] {
        await withTaskCancellationHandler {
            await wait(until: isMet)
        } onCancel: {
            let (all, snapshot) = lock.withLock {
                defer { waiters = [] }
                return (waiters, entries)
            }
            for waiter in all { waiter.continuation.resume(returning: snapshot) }
        }
    }

    private func wait(until isMet: @escaping @Sendable ([Entry]) -> Bool) async -> [Entry] {
        await withCheckedContinuation { continuation in
            lock.lock()
            let snapshot = entries
            let isDone = isMet(snapshot) || Task.isCancelled
            if !isDone { waiters.append(Waiter(isMet: isMet, continuation: continuation)) }
            lock.unlock()
            if isDone { continuation.resume(returning: snapshot) }
        }
    }

    @discardableResult
    func count(_ count: Int) async -> [Entry] { await first { $0.count >= count } }
}
