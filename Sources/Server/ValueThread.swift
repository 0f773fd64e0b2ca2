import GrepvineStorage
import GrepvineTransport

/// Reads values from the disk for the node's thread, which goes on with other clients meanwhile.
final class ValueThread: @unchecked Sendable {
    // Sendable: what it holds never changes but for `worker`, which only the node's thread uses.
    struct Job: Sendable {
        /// Who waits.
        let session: UInt64
        let values: [ColdValue]
    }

    private let jobs: Mailbox<Job>
    private let reports: Mailbox<UInt64>
    private var worker: WorkerThread?

    /// Sessions that wait at once. Others read for themselves.
    static let capacity = 4096

    init(reports: Mailbox<UInt64>) throws(SocketError) {
        self.reports = reports
        jobs = Mailbox(capacity: Self.capacity, wakeup: try Wakeup())
    }

    func start(name: String) { worker = WorkerThread("\(name)-values") { self.run() } }

    /// False when too many wait already.
    func post(_ job: Job) -> Bool { jobs.post(job) }

    func stop() {
        jobs.close()
        worker?.join()
    }

    private func run() {
        jobs.serve { batch in
            // The disk does many at once.
            for job in batch { for value in job.values { value.fetch() } }
            for job in batch where !jobs.isOver {
                for value in job.values { value.wait() }
                _ = reports.post(job.session)
            }
        }
    }
}
