import CLinux
import Glibc
import GrepvineScan
import GrepvineTransport

/// Lowest-priority worker thread that builds the trigram indexes of segments, one at a time. It
/// communicates with the node's thread through two bounded queues.
final class IndexThread: @unchecked Sendable {
    // Sendable: all state is immutable except `worker`, which only the node's thread uses.
    private let tasks: Mailbox<(task: TrigramIndexTask, directory: String?)>
    private let reports: Mailbox<IndexBuildResult>
    private var worker: WorkerThread?

    /// Queue capacity. The node requests only one index at a time.
    static let capacity = 2

    /// Creates the index thread's task queue.
    init(reports: Mailbox<IndexBuildResult>) throws(SocketError) {
        self.reports = reports
        tasks = Mailbox(capacity: Self.capacity, wakeup: try Wakeup())
    }

    func start(name: String) { worker = WorkerThread("\(name)-index") { self.run() } }

    /// Queues a task. Returns false if the queue is full.
    ///
    /// - Parameter directory: Where to store the index as a file to save memory; nil keeps it in
    ///   memory.
    func index(_ task: TrigramIndexTask, directory: String?) -> Bool {
        tasks.post((task, directory))
    }

    /// Cancels the index build in progress and joins the thread.
    func stop() {
        tasks.close()
        worker?.join()
    }

    private func run() {
        grepvine_lower_thread_priority(39)
        grepvine_shorten_time_slice()
        var hasFreedMemory = false
        func releaseBuffers() {
            guard hasFreedMemory else { return }
            hasFreedMemory = false
            grepvine_trim_heap()
        }
        tasks.serve(idle: releaseBuffers) { batch in
            for (task, directory) in batch where !tasks.hasClosed {
                hasFreedMemory = true
                let report = task.run(directory: directory) {
                    // A search that yields to this thread would otherwise wait for the kernel's
                    // next scheduler tick.
                    sched_yield()
                    return tasks.hasClosed
                }
                _ = reports.post(report)
            }
        }
    }
}
