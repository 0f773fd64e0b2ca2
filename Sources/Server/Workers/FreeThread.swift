import GrepvineTransport
import Synchronization

/// The worker that frees large values, such as the memory of a flush. It has no other work and runs
/// at normal priority, because the node already counts that memory as free.
final class FreeThread: Sendable {
    /// The values are not part of a job, because the node's thread could be the last to release that.
    private let discarded = Mutex<[any Sendable]>([])
    private let worker: TaskThread<Void>

    init(name: String, wakeup: Wakeup) throws(SocketError) {
        worker = try Worker("\(name)-free", wakeup: wakeup) { tasks, _ in
            tasks.serve { batch in for task in batch { task() } }
        }
    }

    /// Takes the values and frees them. The caller must have no other reference to them.
    func discard(_ values: inout [any Sendable]) {
        discarded.withLock { $0 += exchange(&values, with: []) }
        _ = worker.post { [self] in
            _ = discarded.withLock { exchange(&$0, with: []) }
        }
    }

    func start() throws(ThreadShortage) { try worker.start() }

    func stop() { worker.stop() }
}
