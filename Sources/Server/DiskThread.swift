import GrepvineDistCore
import GrepvineEngine
import GrepvineStorage
import GrepvineTransport

#if canImport(Darwin)
    import Darwin
#else
    import Glibc
#endif

/// Waits for the disk in place of the node's thread: syncs files, writes marks, and deletes what
/// they make superfluous.
final class DiskThread: @unchecked Sendable {
    // Sendable: what it holds never changes but for `worker`, which only the node's thread uses.
    enum Job: Sendable {
        case sync([Int32])
        /// Files are synced, then the marks are there, and only then those others go, which may be
        /// open.
        case marks(KeptMarks, after: [Int32], removing: [(serial: UInt64, descriptor: Int32?)])
    }

    private let directory: String
    private let jobs: Mailbox<Job>
    private let reports: Mailbox<Report>
    private var worker: WorkerThread?

    enum Report: Sendable {
        case synced(Duration)
        /// Marks with so many notes are there.
        case keptMarks(noted: UInt64)
        case failed(StateError)
    }

    init(directory: String, reports: Mailbox<Report>) throws(SocketError) {
        self.directory = directory
        self.reports = reports
        jobs = Mailbox(capacity: 2, wakeup: try Wakeup())
    }

    func start(name: String) { worker = WorkerThread("\(name)-disk") { self.run() } }

    /// One job at a time: the next one after its report.
    func post(_ job: Job) -> Bool { jobs.post(job) }

    /// What was posted is done first.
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
