import Glibc
import GrepvineDistCore
import GrepvineNodeCore
import GrepvineStorage
import GrepvineTransport
import Synchronization

/// Worker thread for blocking disk I/O. It syncs write-ahead log files, writes the node's state and
/// checkpoints, and deletes the files that a checkpoint makes obsolete.
final class DiskThread: @unchecked Sendable {
    // Sendable: all state is immutable except `worker`, which only `start` and `stop` use, and
    // `obsolete` and `spares`, which only the disk thread uses.
    /// A request from the node's thread to the disk thread.
    enum Job: Sendable {
        case sync([Int32])
        /// Syncs the list of new files and its directory, but no records.
        case syncList([Int32])
        case state(PersistedNodeState, StateFile, JoinIDFile?)
        case keyring(KeyringMaterial, KeyringFile)
        /// Syncs the `after` files and writes the checkpoint. The `removing` files are closed, and
        /// deleted once this checkpoint or a later one is written.
        case checkpoint(
            Checkpoint, after: [Int32], removing: [(serial: UInt64, descriptor: Int32?)])
    }

    private let directory: String
    private let jobs: Mailbox<Job>
    let reports: Mailbox<Report>
    private var worker: WorkerThread?
    /// Serial numbers of the log files to delete after the next checkpoint that is written.
    private var obsolete: [UInt64] = []
    /// Descriptors that are held only to be closed when the state finds no others.
    private var spares: [Int32] = []
    private let write: Writer
    private let stepStartTime = Atomic<Int64>(Int64.max)

    /// Shorter than the time after which the disk counts as hung, so that the error has the cause.
    private static let descriptorTimeout = Duration.seconds(25)

    typealias Writer =
        @Sendable (Checkpoint, _ directory: String, _ progress: () -> Void)
        throws(DataDirectoryError) -> Void

    /// The result of a job, sent back to the node's thread.
    enum Report: Sendable {
        case synced(Duration)
        case listSynced
        case stateWritten
        case keyringWritten(failure: DataDirectoryError?)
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
        jobs = Mailbox(capacity: 3, wakeup: try Wakeup())
        takeSpares()
    }

    deinit { releaseSpares() }

    /// Holds the two descriptors that a state needs at a time: for its file and for its reserve.
    private func takeSpares() {
        while spares.count < 2 {
            let spare: Int32 = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
            guard spare >= 0 else { return }
            spares.append(spare)
        }
    }

    private func releaseSpares() {
        for spare in exchange(&spares, with: []) { close(spare) }
    }

    static func replaceCheckpoint(
        _ checkpoint: Checkpoint, in directory: String, progress: () -> Void
    )
        throws(DataDirectoryError)
    {
        try DurableFile.replace(
            directory, WriteAheadLog.checkpointFileName,
            with: checkpoint.encoded(checksum: WriteAheadLog.checksum), progress: progress)
    }

    func start(name: String) throws(ThreadShortage) {
        worker = try WorkerThread.start("\(name)-disk") { self.run() }
    }

    /// When the running sync, write or deletion began; the distant future if the thread is idle.
    var stepStart: Instant { Instant(nanoseconds: stepStartTime.load(ordering: .relaxed)) }

    private func beginStep() {
        stepStartTime.store(SystemClock.instant().nanoseconds, ordering: .relaxed)
    }

    /// Queues a job for the disk thread. At most three jobs may be without a `Report`.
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

    private func sync(_ files: [Int32]) throws(DataDirectoryError) {
        for file in files {
            try WriteAheadLog.sync(file, in: directory)
            beginStep()
        }
    }

    /// Uses the spare descriptors if there are no others, and waits if those are taken from it,
    /// since a state that is not written stops the node.
    private func writeState(
        _ state: PersistedNodeState, to file: StateFile, _ joinIDFile: JoinIDFile?
    ) throws(DataDirectoryError) {
        let deadline = SystemClock.instant() + Self.descriptorTimeout
        defer { takeSpares() }
        while true {
            do throws(DataDirectoryError) {
                try file.write(state, progress: beginStep)
                try joinIDFile?.record(state, progress: beginStep)
                return
            } catch {
                guard error.shortage == .descriptors, SystemClock.instant() < deadline else {
                    throw error
                }
                if spares.isEmpty { usleep(20_000) } else { releaseSpares() }
            }
        }
    }

    private func perform(_ job: Job) throws(DataDirectoryError) -> Report {
        beginStep()
        defer { stepStartTime.store(Int64.max, ordering: .relaxed) }
        switch job {
        case .sync(let files):
            let start = SystemClock.now().instant
            try sync(files)
            return .synced(SystemClock.now().instant - start)
        case .syncList(let files):
            try sync(files)
            return .listSynced
        case .state(let state, let file, let joinIDFile):
            try writeState(state, to: file, joinIDFile)
            return .stateWritten
        case .keyring(let keys, let file):
            do throws(DataDirectoryError) {
                try file.write(keys, progress: beginStep)
                return .keyringWritten(failure: nil)
            } catch {
                return .keyringWritten(failure: error)
            }
        case .checkpoint(let checkpoint, let files, let removed):
            try sync(files)
            for (serial, descriptor) in removed {
                if let descriptor { close(descriptor) }
                obsolete.append(serial)
            }
            do throws(DataDirectoryError) {
                try write(checkpoint, directory, beginStep)
            } catch {
                guard error.isTransient else { throw error }
                return .checkpointPostponed(error, isComplete: checkpoint.isComplete)
            }
            for serial in obsolete {
                unlink("\(directory)/\(SegmentFileFormat.name(serial))")
                beginStep()
            }
            obsolete = []
            return .checkpointWritten(
                metadataSequence: checkpoint.metadataSequence, nextSerial: checkpoint.nextSerial)
        }
    }
}
