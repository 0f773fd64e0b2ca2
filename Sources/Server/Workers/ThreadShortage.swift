package import GrepvineTransport

/// The system's refusal to create a thread.
package struct ThreadShortage: Error, CustomStringConvertible {
    let name: String

    package var description: String {
        "cannot create the thread \(name): the system has no thread to spare; raise the limit on"
            + " processes (ulimit -u, TasksMax=, pids.max) or on memory"
    }
}

extension WorkerThread {
    /// Runs `body` on a new thread, which must be joined.
    package static func start(_ name: String, body: @escaping @Sendable () -> Void)
        throws(ThreadShortage) -> WorkerThread
    {
        guard let thread = WorkerThread(ifPossible: name, body: body) else {
            throw ThreadShortage(name: name)
        }
        return thread
    }
}
