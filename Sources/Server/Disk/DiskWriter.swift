import Glibc
import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineTransport

/// Writes the write-ahead log (WAL), schedules fsyncs and checkpoints, and decides when a reply is
/// durable (rule D1). Only the node's thread calls it.
///
/// The disk thread has at most one job until `close`. After a failure, no record or checkpoint is
/// written.
final class DiskWriter {
    /// An outcome on which the server must act before it sends more output.
    enum Event {
        case log(LogEvent)
        /// More of the session's output is durable, and may be sent.
        case released(ServerSession)
        /// The node must stop.
        case failed(DataDirectoryError)
    }

    /// Interval between fsyncs with the `batch` policy.
    private static let syncInterval = Duration.milliseconds(10)
    /// An fsync that takes longer than this is logged as slow. With the `batch` policy it widens
    /// the window of writes that a power failure can lose.
    private static let slowSyncThreshold = Duration.seconds(1)
    /// Interval between routine checkpoints. The log file of a freed segment is deleted only after
    /// a checkpoint, so waiting lets one checkpoint cover many such files.
    private static let checkpointInterval = Duration.seconds(2)
    /// How long a starting node waits for space if the reserves cannot hold its checkpoint.
    private static let startupSpaceTimeout = Duration.seconds(10)

    /// How much longer a checkpoint waits if it only marks the log as synced, with the `off`
    /// policy. Damage before that mark does not end the log after a power failure.
    private static let writebackDelay = Duration.seconds(28)

    let wal: WriteAheadLog
    private let thread: DiskThread
    private let reports: Mailbox<DiskThread.Report>
    @exclusivity(unchecked) private var events: [Event] = []
    /// Whether the node has stopped with a fatal error.
    @exclusivity(unchecked) private var isHalted = false
    /// Whether the disk thread was given a job (an fsync or a checkpoint) and has not yet reported
    /// its result.
    @exclusivity(unchecked) private var isDiskBusy = false
    /// Whether a disk write or fsync has failed. No further output is sent after that.
    @exclusivity(unchecked) private(set) var hasFailed = false
    /// Sessions whose replies wait for an fsync that has not started yet.
    @exclusivity(unchecked) private var sessionsAwaitingSync: [ServerSession] = []
    /// Sessions covered by the fsync in progress, each with the output offset that it may send
    /// afterwards.
    @exclusivity(unchecked) private var syncingSessions: [(session: ServerSession, end: UInt64)] =
        []
    @exclusivity(unchecked) private var nextSync = Instant.start
    @exclusivity(unchecked) private var nextCheckpoint = Instant.start
    /// The earliest time at which `disk-full` may be logged again.
    private var nextDiskFullLog = Instant.start

    /// - Parameter wakeup: Wakes the event loop when the disk thread has finished a job.
    init(_ wal: WriteAheadLog, wakeup: Wakeup) throws(SocketError) {
        self.wal = wal
        reports = Mailbox(capacity: 64, wakeup: wakeup)
        thread = try DiskThread(directory: wal.directory, reports: reports)
    }

    func start(name: String) { thread.start(name: name) }

    /// Ends routine fsyncs and checkpoints. The shutdown will not count as clean.
    func halt() { isHalted = true }

    /// Records a failed write to the data directory. Every later `write` returns false.
    func fail(_ error: DataDirectoryError) {
        wal.newFiles.invalidate()
        hasFailed = true
        events.append(.failed(error))
    }

    /// Passes on the events since the last call, in order. `handle` must not cause further ones.
    @inline(__always)
    func drainEvents(_ handle: (Event) -> Void) {
        guard !events.isEmpty else { return }
        for event in events { handle(event) }
        events.removeAll(keepingCapacity: true)
    }

    /// Writes appended records to the WAL. Must be called before any output is sent. On failure it
    /// returns false and stops the node, so that the unwritten records are never acknowledged.
    func write(_ node: inout Node, now: Instant) -> Bool {
        guard !hasFailed else { return false }
        if let allocationFailure = wal.allocationFailure, allocationFailure.retryAt > now,
            nextDiskFullLog <= now
        {
            nextDiskFullLog = now + .seconds(60)
            let event = LogEvent(
                .error, wal.isOutOfDescriptors ? "out-of-descriptors" : "disk-full",
                [
                    "reason": .text(allocationFailure.reason.description),
                    "hint": .text(
                        "writes that add data are rejected until a file can be created; reads and"
                            + " removals are still served"),
                ])
            events.append(.log(event))
        }
        guard node.replica.hasUnpersisted else { return true }
        do throws(DataDirectoryError) {
            try wal.write(&node)
            return true
        } catch {
            fail(error)
            return false
        }
    }

    /// Syncs the WAL on the node's thread. Returns false and stops the node on failure.
    private func syncNow() -> Bool {
        do throws(DataDirectoryError) {
            try wal.sync()
            return true
        } catch {
            fail(error)
            return false
        }
    }

    /// Writes the startup checkpoint before any request is served. This clears the clean-shutdown
    /// flag on disk, so that the next start can tell if this run crashed. It cannot be postponed:
    /// under the previous checkpoint, the next start could discard the files of this run.
    func open(_ node: inout Node, now: Instant) throws(DataDirectoryError) {
        nextCheckpoint = now + Self.checkpointInterval
        do throws(DataDirectoryError) {
            try wal.write(&node)
            try wal.sync()
        } catch {
            wal.newFiles.invalidate()
            throw error
        }
        wal.checkpointReserve.fit(promises: node.replica.promises.checkpointBytes, mayGrow: true)
        let (checkpoint, freed) = makeCheckpoint(isClosed: false, &node)
        let deadline = SystemClock.now().instant + Self.startupSpaceTimeout
        repeat {
            wal.beginCheckpoint(checkpoint)
            do throws(DataDirectoryError) {
                try DiskThread.replaceCheckpoint(checkpoint, in: wal.directory)
                for serial in freed { wal.delete(serial) }
                try wal.newFiles.start()
                wal.endCheckpoint(isWritten: true, now: now)
            } catch {
                wal.endCheckpoint(isWritten: false, now: now)
                guard error.isOutOfSpace, SystemClock.now().instant < deadline else { throw error }
                usleep(100_000)
            }
        } while wal.checkpointRetry != nil
    }

    /// When the next fsync or checkpoint is due. Nothing is due while the disk thread is busy,
    /// because that thread wakes the event loop when it finishes.
    func nextWork(_ node: borrowing Node, now: Instant) -> Instant {
        guard !isDiskBusy else { return .distantFuture }
        let sync = wal.policy == .batch && wal.hasUnsynced ? nextSync : .distantFuture
        if let retry = wal.checkpointRetry { return min(sync, retry) }
        if node.replica.needsCheckpoint(node.context) { return now }
        return min(sync, nextRoutineCheckpoint(node))
    }

    private func nextRoutineCheckpoint(_ node: borrowing Node) -> Instant {
        if node.replica.wantsCheckpoint(node.context) { return nextCheckpoint }
        return wal.policy == .off && wal.hasUnsynced
            ? nextCheckpoint + Self.writebackDelay : .distantFuture
    }

    /// Handles the reports of the disk thread, and starts the fsync or checkpoint that is due.
    func maintain(_ node: inout Node, now: Instant) {
        handleDiskReports(&node, now: now)
        if wal.isReserveLow { reclaimDiskSpace(&node, now: now) }
        guard !isDiskBusy, !hasFailed, !isHalted else { return }
        wal.closeSealedFiles()
        if isCheckpointDue(node, now: now) {
            writeCheckpoint(&node, now: now)
        } else if wal.policy == .batch, wal.hasUnsynced, nextSync <= now {
            nextSync = now + Self.syncInterval
            post(.sync(wal.takeUnsyncedFiles()))
        }
    }

    private func isCheckpointDue(_ node: borrowing Node, now: Instant) -> Bool {
        if let retry = wal.checkpointRetry { return retry <= now }
        return node.replica.needsCheckpoint(node.context) || wal.hasTooManyOpenFiles
            || wal.newFiles.isLong || nextRoutineCheckpoint(node) <= now
            || (wal.isOutOfSpace && node.replica.wantsCheckpoint(node.context))
    }

    /// Compacts a log file and deletes it before more requests are served. Otherwise a stream of
    /// removals could use up the reserve, and compaction would have no space to work in.
    private func reclaimDiskSpace(_ node: inout Node, now: Instant) {
        waitForDiskThread(&node, now: now)
        guard !hasFailed, !isHalted, wal.isReserveLow, wal.checkpointRetry == nil else { return }
        node.compactForLogSpace(minDeadBytes: 512 << 10)
        guard node.replica.wantsCheckpoint(node.context) else { return }
        wal.closeSealedFiles()
        writeCheckpoint(&node, now: now)
        waitForDiskThread(&node, now: now)
    }

    private func waitForDiskThread(_ node: inout Node, now: Instant) {
        while isDiskBusy {
            usleep(100)
            handleDiskReports(&node, now: now)
        }
    }

    private func handleDiskReports(_ node: inout Node, now: Instant) {
        for report in reports.takeAll() {
            isDiskBusy = false
            switch report {
            case .synced(let time):
                wal.recordSync(time)
                releaseSyncedReplies()
                if time > Self.slowSyncThreshold {
                    node.context.warn("disk-slow", ["sync": .duration(time)])
                }
            case .checkpointWritten(let metadataSequence, let nextSerial):
                node.checkpointWasWritten(metadataSequence)
                wal.newFiles.removeFiles(before: nextSerial)
                wal.endCheckpoint(isWritten: restoreNewFileList(), now: now)
                wal.recheckFreeSpace()
            case .checkpointPostponed(let error, let isComplete):
                postponeCheckpoint(after: error, isComplete: isComplete, &node, now: now)
            case .failed(let error): fail(error)
            }
        }
    }

    /// Schedules another checkpoint. The one on disk may claim a complete replica, so a replica
    /// that is not complete invalidates the list of new files, and recovers after a restart.
    private func postponeCheckpoint(
        after error: DataDirectoryError, isComplete: Bool, _ node: inout Node, now: Instant
    ) {
        node.context.warn("checkpoint-postponed", ["reason": .text(error.description)])
        wal.endCheckpoint(isWritten: false, now: now)
        guard !isComplete, wal.newFiles.isValid else { return }
        wal.newFiles.invalidate()
        do throws(DataDirectoryError) {
            try WriteAheadLog.sync(wal.directoryDescriptor, in: wal.directory)
        } catch {
            fail(error)
        }
    }

    /// Rewrites the list if `postponeCheckpoint` has invalidated it. Returns false on failure.
    private func restoreNewFileList() -> Bool {
        guard !wal.newFiles.isValid, !hasFailed else { return true }
        do throws(DataDirectoryError) {
            try wal.newFiles.start()
        } catch {
            if !error.isTransient { fail(error) }
        }
        return wal.newFiles.isValid
    }

    private func writeCheckpoint(_ node: inout Node, now: Instant) {
        nextCheckpoint = now + Self.checkpointInterval
        // A checkpoint may refer only to records that are already in the WAL. With `--fsync
        // always`, sync first, so that replies waiting for an fsync do not also wait for the
        // checkpoint.
        guard write(&node, now: now), wal.policy != .always || syncNow() else { return }
        post(checkpointJob(isClosed: false, &node))
    }

    private func checkpointJob(isClosed: Bool, _ node: inout Node) -> DiskThread.Job {
        let (checkpoint, obsolete) = makeCheckpoint(isClosed: isClosed, &node)
        wal.checkpointReserve.fit(promises: node.replica.promises.checkpointBytes, mayGrow: false)
        wal.beginCheckpoint(checkpoint)
        // The obsolete files are synced too, because they remain if the checkpoint finds no space.
        let unsynced = wal.takeUnsyncedFiles()
        let removed = obsolete.map { ($0, wal.release($0)) }
        return .checkpoint(checkpoint, after: unsynced, removing: removed)
    }

    private func post(_ job: DiskThread.Job) { isDiskBusy = thread.post(job) }

    private func makeCheckpoint(isClosed: Bool, _ node: inout Node) -> (
        checkpoint: Checkpoint, freed: [UInt64]
    ) {
        var (checkpoint, freed) = node.makeCheckpoint()
        checkpoint.machineBootID = WriteAheadLog.machineBootID
        checkpoint.wasSynced = wal.policy == .always
        checkpoint.wasCleanShutdown = isClosed
        return (checkpoint, freed)
    }

    /// Syncs the WAL and writes the shutdown checkpoint, regardless of the fsync policy. After a
    /// disk failure the previous checkpoint stays: a new one would mark durable records as dead in
    /// favour of records that may never have reached the disk. It also stays if there is no space,
    /// and the next start then finds a synced log without the clean-shutdown flag.
    func close(isKilled: Bool, _ node: inout Node, now: Instant) {
        if !isKilled, write(&node, now: now) {
            _ = thread.post(checkpointJob(isClosed: !isHalted, &node))
        }
        thread.stop()
        for report in reports.takeAll() {
            switch report {
            case .synced: break
            case .checkpointWritten: wal.endCheckpoint(isWritten: true, now: now)
            case .checkpointPostponed(let error, let isComplete):
                postponeCheckpoint(after: error, isComplete: isComplete, &node, now: now)
            case .failed(let error): fail(error)
            }
        }
    }
}

/// Group commit for `--fsync always`. Replies are held until their records are synced. During a
/// slow fsync the node continues to serve requests, and the next fsync covers all of them.
extension DiskWriter {
    /// Returns the offset in a session's output (see `Connection.outputEnd`) up to which replies
    /// may be sent without waiting for an fsync. If there are replies beyond it, the session is
    /// queued for the next fsync.
    func durableOutputEnd(of session: ServerSession) -> UInt64 {
        guard wal.policy == .always else { return .max }
        let end = session.connection.outputEnd
        if !wal.hasUnsynced, syncingSessions.isEmpty {
            session.durableEnd = end
        } else if session.durableEnd < end, !session.isAwaitingSync {
            session.isAwaitingSync = true
            sessionsAwaitingSync.append(session)
        }
        return session.durableEnd
    }

    /// Whether the WAL has records that no reply may reveal before an fsync.
    var awaitsSync: Bool { wal.policy == .always && (wal.hasUnsynced || !syncingSessions.isEmpty) }

    /// Whether any replies are waiting for an fsync.
    var hasRepliesAwaitingSync: Bool { !sessionsAwaitingSync.isEmpty || !syncingSessions.isEmpty }

    /// Starts the next fsync, unless one is in progress.
    func beginGroupCommit(_ node: inout Node, now: Instant) {
        guard !sessionsAwaitingSync.isEmpty, syncingSessions.isEmpty, write(&node, now: now) else {
            return
        }
        for session in sessionsAwaitingSync {
            session.isAwaitingSync = false
            syncingSessions.append((session, session.connection.outputEnd))
        }
        sessionsAwaitingSync.removeAll(keepingCapacity: true)
        // Leave the fsync to the disk thread only if the disk is slow and that thread is idle.
        // Otherwise sync here: a fast fsync takes no longer than waking the thread, and a busy
        // thread may be deleting files.
        if wal.hasUnsynced, !wal.isSyncFast, !isDiskBusy {
            post(.sync(wal.takeUnsyncedFiles()))
        } else if !wal.hasUnsynced || syncNow() {
            releaseSyncedReplies()
        }
    }

    /// Releases the replies covered by the completed fsync. They are sent in this loop iteration.
    private func releaseSyncedReplies() {
        for (session, end) in syncingSessions {
            session.durableEnd = end
            events.append(.released(session))
        }
        syncingSessions.removeAll(keepingCapacity: true)
    }
}
