import Glibc
import GrepvineDistCore
import GrepvineReplication
import GrepvineTransport

/// Worker thread for blocking disk I/O. It syncs write-ahead log files, writes checkpoints and
/// deletes the files that a checkpoint makes obsolete.
final class DiskThread: @unchecked Sendable {
    // Sendable: all state is immutable except `worker`, which only the node's thread uses.
    /// A request from the node's thread to the disk thread.
    enum Job: Sendable {
        case sync([Int32])
        /// Syncs the `after` files, then writes the checkpoint, and only then closes and deletes
        /// the `removing` files.
        case checkpoint(
            Checkpoint, after: [Int32], removing: [(serial: UInt64, descriptor: Int32?)])
    }

    private let directory: String
    private let jobs: Mailbox<Job>
    private let reports: Mailbox<Report>
    private var worker: WorkerThread?

    /// The result of a job, sent back to the node's thread.
    enum Report: Sendable {
        case synced(Duration)
        /// A checkpoint is now durable. It includes the node's metadata records (logged state other
        /// than keys and values) up to this sequence number, and the log files below `nextSerial`.
        case checkpointWritten(metadataSequence: UInt64, nextSerial: UInt64)
        case failed(DataDirectoryError)
    }

    init(directory: String, reports: Mailbox<Report>) throws(SocketError) {
        self.directory = directory
        self.reports = reports
        jobs = Mailbox(capacity: 2, wakeup: try Wakeup())
    }

    func start(name: String) { worker = WorkerThread("\(name)-disk") { self.run() } }

    /// Queues a job for the disk thread. The caller must wait for the job's `Report` before posting
    /// the next one.
    func post(_ job: Job) -> Bool { jobs.post(job) }

    /// Finishes the queued jobs and joins the thread.
    func stop() {
        jobs.close()
        worker?.join()
    }

    /// Performs jobs until one fails. A later fsync could succeed although the failed one lost its
    /// data, so no checkpoint or deletion may follow a failure.
    private func run() {
        var hasFailed = false
        jobs.serve { batch in
            for job in batch where !hasFailed {
                do throws(DataDirectoryError) {
                    _ = reports.post(try perform(job))
                } catch {
                    hasFailed = true
                    _ = reports.post(.failed(error))
                }
            }
        }
    }

    private func perform(_ job: Job) throws(DataDirectoryError) -> Report {
        switch job {
        case .sync(let files):
            let start = SystemClock.now().instant
            for file in files { try WriteAheadLog.sync(file, in: directory) }
            return .synced(SystemClock.now().instant - start)
        case .checkpoint(let checkpoint, let files, let obsolete):
            for file in files { try WriteAheadLog.sync(file, in: directory) }
            _ = try DurableFile.replaceUsingReserve(
                directory, WriteAheadLog.checkpointFileName,
                with: checkpoint.encoded(checksum: WriteAheadLog.checksum),
                isSynced: true)
            for (serial, descriptor) in obsolete {
                if let descriptor { close(descriptor) }
                unlink("\(directory)/\(SegmentFileFormat.name(serial))")
            }
            return .checkpointWritten(
                metadataSequence: checkpoint.metadataSequence, nextSerial: checkpoint.nextSerial)
        }
    }
}
