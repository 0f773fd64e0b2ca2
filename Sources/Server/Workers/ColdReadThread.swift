import GrepvineStorage
import GrepvineTransport

/// Worker thread that pages in cold values (those spilled to disk) while the node's thread serves
/// other clients.
final class ColdReadThread: @unchecked Sendable {
    // Sendable: all state is immutable except `worker`, which only the node's thread uses.
    /// The values on disk that one session is waiting for.
    struct Job: Sendable {
        /// ID of the waiting session.
        let session: UInt64
        let values: [ColdValueLocation]
    }

    private let jobs: Mailbox<Job>
    private let reports: Mailbox<UInt64>
    private var worker: WorkerThread?

    /// Maximum number of queued jobs. Further sessions read their values on the node's thread.
    static let capacity = 4096

    init(reports: Mailbox<UInt64>) throws(SocketError) {
        self.reports = reports
        jobs = Mailbox(capacity: Self.capacity, wakeup: try Wakeup())
    }

    func start(name: String) { worker = WorkerThread("\(name)-values") { self.run() } }

    /// Queues a job. Returns false if the queue is full.
    func post(_ job: Job) -> Bool { jobs.post(job) }

    func stop() {
        jobs.close()
        worker?.join()
    }

    private func run() {
        jobs.serve { batch in
            // Start all reads before waiting for any, so that the disk serves them concurrently.
            for job in batch { for value in job.values { value.fetch() } }
            for job in batch where !jobs.hasClosed {
                for value in job.values { value.wait() }
                _ = reports.post(job.session)
            }
        }
    }
}
