import Glibc
import GrepvineDistCore
import GrepvineReplication
import GrepvineTransport

/// Worker thread for blocking disk I/O. It syncs write-ahead log files, writes checkpoints and
/// deletes the files that a checkpoint makes obsolete.
final class DiskThread: @unchecked Sendable {
    // Sendable: all state is immutable except `worker`, which only the node's thread uses, and
    // `obsolete`, which only the disk thread uses.
    /// A request from the node's thread to the disk thread.
    enum Job: Sendable {
        case sync([Int32])
        /// Syncs the `after` files and writes the checkpoint. The `removing` files are closed, and
        /// deleted once this checkpoint or a later one is written.
        case checkpoint(
            Checkpoint, after: [Int32], removing: [(serial: UInt64, descriptor: Int32?)])
    }

    private let directory: String
    private let jobs: Mailbox<Job>
    private let reports: Mailbox<Report>
    private var worker: WorkerThread?
    /// Serial numbers of the log files to delete after the next checkpoint that is written.
    private var obsolete: [UInt64] = []
    private let write: Writer

    typealias Writer =
        @Sendable (Checkpoint, _ directory: String) throws(DataDirectoryError) -> Void

    /// The result of a job, sent back to the node's thread.
    enum Report: Sendable {
        case synced(Duration)
        /// A checkpoint is now durable. It includes the node's metadata records (logged state other
        /// than keys and values) up to this sequence number, and the log files below `nextSerial`.
        case checkpointWritten(metadataSequence: UInt64, nextSerial: UInt64)
        /// A checkpoint found no space or descriptor. The log is synced, and no file was deleted.
        case checkpointPostponed(DataDirectoryError, isComplete: Bool)
        case failed(DataDirectoryError)
    }

    init(
        directory: String, reports: Mailbox<Report>,
        write: @escaping Writer = DiskThread.replaceCheckpoint
    ) throws(SocketError) {
        self.write = write
        self.directory = directory
        self.reports = reports
        jobs = Mailbox(capacity: 2, wakeup: try Wakeup())
    }

    static func replaceCheckpoint(_ checkpoint: Checkpoint, in directory: String)
        throws(DataDirectoryError)
    {
        try DurableFile.replace(
            directory, WriteAheadLog.checkpointFileName,
            with: checkpoint.encoded(checksum: WriteAheadLog.checksum), mode: 0o644, isSynced: true)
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
        case .checkpoint(let checkpoint, let files, let removed):
            for file in files { try WriteAheadLog.sync(file, in: directory) }
            for (serial, descriptor) in removed {
                if let descriptor { close(descriptor) }
                obsolete.append(serial)
            }
            do throws(DataDirectoryError) {
                try write(checkpoint, directory)
            } catch {
                guard error.isTransient else { throw error }
                return .checkpointPostponed(error, isComplete: checkpoint.isComplete)
            }
            for serial in obsolete { unlink("\(directory)/\(SegmentFileFormat.name(serial))") }
            obsolete = []
            return .checkpointWritten(
                metadataSequence: checkpoint.metadataSequence, nextSerial: checkpoint.nextSerial)
        }
    }
}
