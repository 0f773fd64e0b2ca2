import CLinux
import GrepvineScan
import GrepvineSearch
import GrepvineTransport

/// Makes the indexes of segments, one at a time, with what the other threads leave of the
/// processor. Exchanges values with the node's thread through two bounded queues.
final class IndexThread: @unchecked Sendable {
    // Sendable: what it holds never changes but for `worker`, which only the node's thread uses.
    private let tasks: Mailbox<IndexTask>
    private let reports: Mailbox<IndexReport>
    private let directory: String?
    private var worker: WorkerThread?

    /// The node wants one index at a time.
    static let capacity = 2

    /// - Parameter directory: for indexes that must take no memory; nil when they may.
    init(reports: Mailbox<IndexReport>, directory: String?) throws(SocketError) {
        self.directory = directory
        self.reports = reports
        tasks = Mailbox(capacity: Self.capacity, wakeup: try Wakeup())
    }

    func start(name: String) { worker = WorkerThread("\(name)-index") { self.run() } }

    /// False when the queue is full.
    func index(_ task: IndexTask) -> Bool { tasks.post(task) }

    /// The index that is being made is given up.
    func stop() {
        tasks.close()
        worker?.join()
    }

    private func run() {
        grepvine_lower_thread_priority(39)
        // Kept between indexes that follow one another.
        var workspace: IndexWorkspace?
        func forget() {
            guard workspace != nil else { return }
            workspace = nil
            grepvine_trim_heap()
        }
        tasks.serve(idle: forget) { batch in
            for task in batch where !tasks.isOver {
                let room = workspace ?? IndexWorkspace()
                workspace = room
                _ = reports.post(task.run(in: room, directory: directory) { tasks.isOver })
            }
        }
    }
}
