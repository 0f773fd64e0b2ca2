import GrepvineTransport
import Synchronization

/// Lends a node to other threads while its event loop sleeps in the poller (docs/design/client.md).
///
/// At most one thread is inside at a time, and none while the gate is closed. The lock orders their
/// accesses with those of the event loop.
final class NodeGate: Sendable {
    /// How often a thread tries the lock while another is inside. Together the attempts take about
    /// as long as a few reads, and far less than a request through the event loop.
    private static let maxAttempts = 256

    private let lock = Lock()
    private let isOpen = Atomic(false)

    /// Admits other threads. The event loop must not touch the node again before `close`.
    func open() { lock.withLock { isOpen.store(true, ordering: .relaxed) } }

    /// Waits for the thread that is inside, if any. No other enters meanwhile, so readers cannot
    /// starve the event loop.
    func close() {
        isOpen.store(false, ordering: .relaxed)
        lock.withLock {}
    }

    /// Runs `body` with exclusive access to the node. Returns nil instead of blocking.
    func enter<Value>(_ body: () -> Value?) -> Value? {
        for _ in 0..<Self.maxAttempts {
            guard isOpen.load(ordering: .relaxed) else { return nil }
            guard lock.tryLock() else { continue }
            defer { lock.unlock() }
            return isOpen.load(ordering: .relaxed) ? body() : nil
        }
        return nil
    }
}
