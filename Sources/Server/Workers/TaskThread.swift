import CLinux
import GrepvineTransport

/// Worker thread for computations that would stall the node's thread. Password hashes, decoded
/// reads and compression have one each, so that none delays another.
final class TaskThread<Output: Sendable>: @unchecked Sendable {
    // Sendable: all state is immutable except `worker`, which only the node's thread uses.
    private let tasks: Mailbox<@Sendable () -> Output>
    private let results: Mailbox<Output>
    private let name: String
    /// Whether the thread has the lowest priority, and releases its free memory when idle.
    private let isBackground: Bool
    private var worker: WorkerThread?

    /// - Parameter wakeup: Wakes the event loop when there is a result.
    init(_ name: String, capacity: Int, isBackground: Bool = false, wakeup: Wakeup)
        throws(SocketError)
    {
        (self.name, self.isBackground) = (name, isBackground)
        results = Mailbox(capacity: .max, wakeup: wakeup)
        tasks = Mailbox(capacity: capacity, wakeup: try Wakeup())
    }

    /// Queues a task, or returns false if the queue is full. The thread starts with the first one.
    func post(_ task: @escaping @Sendable () -> Output) -> Bool {
        if worker == nil { worker = WorkerThread(name) { self.run() } }
        return tasks.post(task)
    }

    func takeResults() -> [Output] {
        var batch: [Output] = []
        results.drain(into: &batch)
        return batch
    }

    func stop() {
        tasks.close()
        worker?.join()
    }

    private func run() {
        if isBackground { grepvine_lower_thread_priority(39) }
        var hasWorked = false
        func trimHeap() {
            if hasWorked, isBackground { grepvine_trim_heap() }
            hasWorked = false
        }
        tasks.serve(idle: trimHeap) { batch in
            hasWorked = true
            for task in batch where !tasks.hasClosed { _ = results.post(task()) }
        }
    }
}
