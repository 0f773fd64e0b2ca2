import GrepvineDistCore
import GrepvineEngine
import GrepvineStorage
import GrepvineTransport

#if canImport(Darwin)
    import Darwin
#else
    import Glibc
#endif

/// Worker thread for blocking disk I/O. It syncs write-ahead log files, writes checkpoints and
/// deletes the files that a checkpoint makes obsolete.
final class DiskThread: @unchecked Sendable {
    // Sendable: all state is immutable except `worker`, which only the node's thread uses.
    /// A request from the node's thread to the disk thread.
    enum Job: Sendable {
        case sync([Int32])
        /// Syncs the `after` files, then writes the checkpoint, and only then closes and deletes
        /// the `removing` files.
        case marks(KeptMarks, after: [Int32], removing: [(serial: UInt64, descriptor: Int32?)])
    }

    private let directory: String
    private let jobs: Mailbox<Job>
    private let reports: Mailbox<Report>
    private var worker: WorkerThread?

    /// The result of a job, sent back to the node's thread.
    enum Report: Sendable {
        case synced(Duration)
        /// A checkpoint is durable. It covers the metadata records up to this sequence number.
        case keptMarks(noted: UInt64)
        case failed(StateError)
    }

    init(directory: String, reports: Mailbox<Report>) throws(SocketError) {
        self.directory = directory
        self.reports = reports
        jobs = Mailbox(capacity: 2, wakeup: try Wakeup())
    }

    func start(name: String) { worker = WorkerThread("\(name)-disk") { self.run() } }

    /// Queues a job. The caller must wait for its report before posting the next one.
    func post(_ job: Job) -> Bool { jobs.post(job) }

    /// Finishes the queued jobs and joins the thread.
    func stop() {
        jobs.close()
        worker?.join()
    }

    private func run() {
        jobs.serve { batch in
            for job in batch {
                do throws(StateError) {
                    _ = reports.post(try carryOut(job))
                } catch {
                    _ = reports.post(.failed(error))
                }
            }
        }
    }

    private func carryOut(_ job: Job) throws(StateError) -> Report {
        switch job {
        case .sync(let files):
            let start = SystemClock.now().instant
            for file in files { try RecordFiles.sync(file, in: directory) }
            return .synced(SystemClock.now().instant - start)
        case .marks(let marks, let files, let gone):
            for file in files { try RecordFiles.sync(file, in: directory) }
            _ = try DurableFile.replaceForCertain(
                directory, RecordFiles.marks, with: marks.encoded(checksum: RecordFiles.checksum),
                isSynced: true)
            for (serial, descriptor) in gone {
                if let descriptor { close(descriptor) }
                unlink("\(directory)/\(KeptFile.name(serial))")
            }
            return .keptMarks(noted: marks.noted)
        }
    }
}
