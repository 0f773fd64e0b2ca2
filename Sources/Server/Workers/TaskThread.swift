import GrepvineTransport

/// Worker thread for computations that would stall the node's thread. One hashes passwords, and
/// another decodes values for reads, so that those cannot delay a login.
final class TaskThread<Output: Sendable>: @unchecked Sendable {
    // Sendable: all state is immutable except `worker`, which only the node's thread uses.
    private let tasks: Mailbox<@Sendable () -> Output>
    private let results: Mailbox<Output>
    private let name: String
    private var worker: WorkerThread?

    /// - Parameter wakeup: Wakes the event loop when there is a result.
    init(_ name: String, capacity: Int, wakeup: Wakeup) throws(SocketError) {
        self.name = name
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
        tasks.serve { batch in
            for task in batch where !tasks.hasClosed { _ = results.post(task()) }
        }
    }
}
