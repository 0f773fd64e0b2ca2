import Glibc
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineSessions
import GrepvineStorage
import GrepvineTransport

/// Writes the write-ahead log (WAL), schedules fsyncs and checkpoints, and decides when a reply is
/// durable (rule D1). Only the node's thread calls it.
///
/// The commit thread does what output waits for: it writes the state and the keyring, and syncs the
/// log with `--fsync always`. The background thread does other syncs and checkpoints, one job at a
/// time. After a failure, no record is written and no job is started.
///
/// The node's thread waits for these threads in two cases. A node that replaces a member waits for
/// its new ID, which the headers of its files must match. On a full disk whose reserve is low, it
/// waits for the checkpoint that frees a file, because further removals would take the space that
/// compaction needs.
///
/// Each sync and deletion is timed by itself, so neither a long checkpoint nor a pause of the
/// process counts as a failed disk. After such a failure the node stops without joining the thread,
/// and the directory stays locked until that thread or the process has ended.
final class DiskWriter {
    /// An outcome on which the server must act before it sends more output.
    enum Event {
        case log(LogEvent)
        /// More of the session's output is durable, and may be sent.
        case released(ServerSession)
        /// The node must stop.
        case failed(DataDirectoryError)
    }

    private enum SmallFile { case state, keyring }

    /// Interval between fsyncs with the `batch` policy.
    private static let syncInterval = Duration.milliseconds(10)
    /// An fsync that takes longer than this is logged as slow. With the `batch` policy it widens
    /// the window of writes that a power failure can lose.
    private static let slowSyncThreshold = Duration.seconds(1)
    /// The disk has failed if a single sync, write or deletion takes this long.
    private static let hangTimeout = Duration.seconds(30)
    /// Interval between routine checkpoints. The log file of a freed segment is deleted only after
    /// a checkpoint, so waiting lets one checkpoint cover many such files.
    private static let checkpointInterval = Duration.seconds(2)
    /// How long a starting node waits for space if the reserves cannot hold its checkpoint.
    private static let startupSpaceTimeout = Duration.seconds(10)

    /// How much longer a checkpoint waits if it only marks the log as synced, with the `off`
    /// policy. Damage before that mark does not end the log after a power failure.
    private static let writebackDelay = Duration.seconds(28)

    let wal: WriteAheadLog
    let stateFile: StateFile
    private let joinIDFile: JoinIDFile?
    private let backgroundThread: DiskThread
    private let commitThread: DiskThread
    private var isStarted = false
    /// The latest state and keyring, until a commit takes them.
    private var unwritten: [SmallFile: DiskThread.Job] = [:]
    /// The jobs of the running commit that have not been reported yet.
    private var commitJobs = 0
    /// The cluster settings in the latest state, in the running commit and on disk.
    private var settings:
        (latest: ClusterSettings?, committing: ClusterSettings?, durable: ClusterSettings?)
    /// A checkpoint that depends on the running commit.
    private var heldCheckpoint: DiskThread.Job?
    /// The period in which `checkProgress` has been called without a long gap.
    private var watched = (since: Instant.start, until: Instant.start)
    private var isHung = false
    private var events: [Event] = []
    /// Whether the node has stopped with a fatal error.
    private var isHalted = false
    /// Whether the background thread has a job that it has not reported yet, or will get
    /// `heldCheckpoint`.
    private var isDiskBusy = false
    /// Whether a disk write or fsync has failed. No further output is sent after that.
    private(set) var hasFailed = false
    /// Sessions whose replies wait for an fsync that has not started yet.
    private var sessionsAwaitingSync: [ServerSession] = []
    /// Sessions covered by the fsync in progress, each with the output offset that it may send
    /// afterwards.
    private var syncingSessions: [(session: ServerSession, end: UInt64)] = []
    private var nextSync = Instant.start
    private var nextCheckpoint = Instant.start
    /// The earliest time at which `disk-full` may be logged again.
    private var nextDiskFullLog = Instant.start

    /// - Parameter wakeup: Wakes the event loop when the disk thread has finished a job.
    init(_ wal: WriteAheadLog, stateFile: StateFile, joinIDFile: JoinIDFile?, wakeup: Wakeup)
        throws(SocketError)
    {
        self.wal = wal
        self.stateFile = stateFile
        self.joinIDFile = joinIDFile
        backgroundThread = try DiskThread(
            directory: wal.directory, reports: Mailbox(capacity: 64, wakeup: wakeup))
        commitThread = try DiskThread(
            directory: wal.directory, reports: Mailbox(capacity: 64, wakeup: wakeup))
    }

    func start(name: String) throws(ThreadShortage) {
        try backgroundThread.start(name: name)
        try commitThread.start(name: name)
        isStarted = true
    }

    /// Ends routine fsyncs and checkpoints. The shutdown will not count as clean.
    func halt() { isHalted = true }

    /// Ends all writes and all output, as a failure does, although the disk works.
    func freeze() { hasFailed = true }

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
    func write(_ node: Node, now: Instant) -> Bool {
        guard !hasFailed else { return false }
        if let allocationFailure = wal.allocationFailure, allocationFailure.retryAt > now,
            nextDiskFullLog <= now
        {
            nextDiskFullLog = now + .seconds(60)
            let name =
                switch wal.shortage {
                case .descriptors?: "out-of-descriptors"
                case .mappings?: "out-of-mappings"
                case .diskSpace?, nil: "disk-full"
                }
            let event = LogEvent(
                .error, name, ["reason": .text(allocationFailure.reason.description)],
                hint: "writes that add data are rejected until a file can be created; reads and"
                    + " removals are still served")
            events.append(.log(event))
        }
        guard node.replica.hasUnpersisted else { return true }
        do throws(DataDirectoryError) {
            try wal.write(node)
            return true
        } catch {
            fail(error)
            return false
        }
    }

    /// Returns the age of the oldest running disk operation, and fails the disk at `hangTimeout`.
    /// Call it every second. A long gap restarts the count, since the process may have been paused.
    func checkProgress(now: Instant) -> Duration {
        if now - watched.until > Self.hangTimeout / 3 { watched.since = now }
        watched.until = now
        let start = min(backgroundThread.stepStart, commitThread.stepStart, now)
        let age: Duration = now - max(start, watched.since)
        if age >= Self.hangTimeout, !isHung {
            isHung = true
            let seconds = age.components.seconds
            fail(
                DataDirectoryError(
                    description: "a sync in \(stateFile.directory) has not ended after \(seconds) s"
                ))
        }
        return age
    }

    /// Writes the startup checkpoint before any request is served. This clears the clean-shutdown
    /// flag on disk, so that the next start can tell if this run crashed. It cannot be postponed:
    /// under the previous checkpoint, the next start could discard the files of this run.
    func open(_ node: Node, now: Instant) throws(DataDirectoryError) {
        nextCheckpoint = now + Self.checkpointInterval
        do throws(DataDirectoryError) {
            try wal.write(node)
            try wal.sync()
        } catch {
            wal.newFiles.invalidate()
            throw error
        }
        wal.checkpointReserve.fit(promises: node.replica.promises.checkpointBytes, mayGrow: true)
        let (checkpoint, freed) = makeCheckpoint(isClosed: false, node)
        let deadline = SystemClock.now().instant + Self.startupSpaceTimeout
        repeat {
            wal.beginCheckpoint(checkpoint)
            do throws(DataDirectoryError) {
                try DiskThread.replaceCheckpoint(checkpoint, in: wal.directory, progress: {})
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
    func nextWork(_ node: Node, now: Instant) -> Instant {
        guard !isDiskBusy else { return .distantFuture }
        let sync = wal.policy == .batch && wal.hasUnsynced ? nextSync : .distantFuture
        guard commitJobs == 0 else { return sync }
        if let retry = wal.checkpointRetry { return min(sync, retry) }
        if node.replica.needsCheckpoint(node.context) { return now }
        return min(sync, nextRoutineCheckpoint(node))
    }

    private func nextRoutineCheckpoint(_ node: Node) -> Instant {
        if node.replica.wantsCheckpoint(node.context) { return nextCheckpoint }
        return wal.policy == .off && wal.hasUnsynced
            ? nextCheckpoint + Self.writebackDelay : .distantFuture
    }

    /// Handles the reports of the disk thread, and starts the fsync or checkpoint that is due.
    func maintain(_ node: Node, now: Instant) {
        handleDiskReports(node, now: now)
        if wal.isReserveLow { reclaimDiskSpace(node, now: now) }
        guard !isDiskBusy, !hasFailed, !isHalted else { return }
        if commitJobs == 0, isCheckpointDue(node, now: now), announcedState(node) == nil {
            writeCheckpoint(node, now: now)
        } else if wal.policy == .batch, wal.hasUnsynced, nextSync <= now {
            nextSync = now + Self.syncInterval
            post(.sync(wal.takeUnsyncedFiles()))
        }
    }

    /// The latest state among the effects that the server has yet to perform. A checkpoint must
    /// not precede it, because it may lack the partitions that the older state assigns to the node.
    private func announcedState(_ node: Node) -> PersistedNodeState? {
        let effects = node.context.effects
        for case .persist(let state) in effects.reversed() { return state }
        return nil
    }

    private func isCheckpointDue(_ node: Node, now: Instant) -> Bool {
        if let retry = wal.checkpointRetry { return retry <= now }
        return node.replica.needsCheckpoint(node.context) || wal.hasTooManyOpenFiles
            || wal.newFiles.isLong || nextRoutineCheckpoint(node) <= now
            || (wal.isOutOfSpace && node.replica.wantsCheckpoint(node.context))
    }

    /// Compacts a log file and deletes it before more requests are served. Otherwise a stream of
    /// removals could use up the reserve, and compaction would have no space to work in.
    private func reclaimDiskSpace(_ node: Node, now: Instant) {
        waitForDiskThreads(node, now: now)
        guard !hasFailed, !isHalted, wal.isReserveLow, wal.checkpointRetry == nil else { return }
        node.replica.compactForLogSpace(minDeadBytes: 512 << 10)
        guard node.replica.wantsCheckpoint(node.context), announcedState(node) == nil else {
            return
        }
        writeCheckpoint(node, now: now)
        waitForDiskThreads(node, now: now)
    }

    /// Blocks until both threads are idle, or the disk is hung.
    private func waitForDiskThreads(_ node: Node, now: Instant) {
        while isDiskBusy || commitJobs > 0, !isHung {
            usleep(100)
            handleDiskReports(node, now: now)
            _ = checkProgress(now: SystemClock.instant())
        }
    }

    private func handleDiskReports(_ node: Node, now: Instant) {
        if commitJobs > 0 {
            for report in commitThread.reports.takeAll() {
                // A thread skips the jobs after one that fails.
                if case .failed = report { commitJobs = 0 } else { commitJobs -= 1 }
                handle(report, node, now: now)
            }
            if commitJobs == 0 { endCommit() }
        }
        for report in backgroundThread.reports.takeAll() {
            isDiskBusy = false
            handle(report, node, now: now)
        }
        let isSyncingLog = wal.policy == .always ? commitJobs > 0 : isDiskBusy
        if !isSyncingLog { wal.closeSealedFiles() }
    }

    private func handle(_ report: DiskThread.Report, _ node: Node, now: Instant) {
        switch report {
        case .synced(let time):
            wal.recordSync(time)
            if time > Self.slowSyncThreshold {
                node.warn("disk-slow", ["sync": .duration(time)])
            }
        case .listSynced: break
        case .stateWritten:
            settings.durable = settings.committing
            node.metrics.stateWrites = stateFile.writes
        case .keyringWritten(let failure):
            guard let reason = failure?.description else { return }
            events.append(.log(LogEvent(.error, "keyring-write-failed", ["reason": .text(reason)])))
        case .checkpointWritten(let metadataSequence, let nextSerial):
            node.checkpointWasWritten(metadataSequence)
            wal.newFiles.removeFiles(before: nextSerial)
            wal.endCheckpoint(isWritten: restoreNewFileList(), now: now)
            wal.recheckFreeSpace()
        case .checkpointPostponed(let error, let isComplete):
            postponeCheckpoint(after: error, isComplete: isComplete, node, now: now)
        case .failed(let error): fail(error)
        }
    }

    /// Schedules another checkpoint. The one on disk may claim a complete replica, so a replica
    /// that is not complete invalidates the list of new files, and recovers after a restart.
    private func postponeCheckpoint(
        after error: DataDirectoryError, isComplete: Bool, _ node: Node, now: Instant
    ) {
        node.warn("checkpoint-postponed", ["reason": .text(error.description)])
        wal.endCheckpoint(isWritten: false, now: now)
        guard !isComplete, wal.newFiles.isValid else { return }
        wal.newFiles.invalidate()
        post(.syncList(wal.listDescriptors))
    }

    /// Rewrites the list if `postponeCheckpoint` has invalidated it. Returns false on failure.
    private func restoreNewFileList() -> Bool {
        guard !wal.newFiles.isValid, !hasFailed else { return true }
        do throws(DataDirectoryError) {
            // A power failure before the sync leaves no valid list, as before this call.
            try wal.newFiles.start(isSynced: false)
            post(.syncList(wal.listDescriptors))
        } catch {
            if !error.isTransient { fail(error) }
        }
        return wal.newFiles.isValid
    }

    /// Takes a checkpoint. Both threads must be idle.
    private func writeCheckpoint(isClosed: Bool = false, _ node: Node, now: Instant) {
        nextCheckpoint = now + Self.checkpointInterval
        // A checkpoint may refer only to records and to a topology that are on disk before it.
        guard write(node, now: now) else { return }
        invariant(
            !isDiskBusy, rule: "D2",
            "a checkpoint begins after the last sync or checkpoint has ended")
        beginCommit(node)
        let (checkpoint, obsolete) = makeCheckpoint(isClosed: isClosed, node)
        wal.checkpointReserve.fit(promises: node.replica.promises.checkpointBytes, mayGrow: false)
        wal.beginCheckpoint(checkpoint)
        // The obsolete files are synced too, because they remain if the checkpoint finds no space.
        let unsynced = wal.takeUnsyncedFiles()
        let removed = obsolete.map { ($0, wal.release($0)) }
        let job = DiskThread.Job.checkpoint(checkpoint, after: unsynced, removing: removed)
        guard commitJobs > 0 else { return post(job) }
        heldCheckpoint = job
        isDiskBusy = true
    }

    private func post(_ job: DiskThread.Job) {
        isDiskBusy = !hasFailed && backgroundThread.post(job)
    }

    private func makeCheckpoint(isClosed: Bool, _ node: Node) -> (
        checkpoint: Checkpoint, freed: [UInt64]
    ) {
        var (checkpoint, freed) = node.replica.makeCheckpoint(node.context)
        costlyInvariant(
            freed.allSatisfy { checkpoint.deadRecords[$0] == nil }, rule: "D2",
            "a checkpoint needs none of the files \(freed) that are deleted after it")
        checkpoint.machineBootID = WriteAheadLog.machineBootID
        checkpoint.wasSynced = wal.policy == .always
        checkpoint.wasCleanShutdown = isClosed
        checkpoint.recordLengths(wal.lengths)
        return (checkpoint, freed)
    }

    /// Syncs the WAL and writes the shutdown checkpoint, regardless of the fsync policy. After a
    /// disk failure the previous checkpoint stays: a new one would mark durable records as dead in
    /// favour of records that may never have reached the disk. It also stays if there is no space,
    /// and the next start then finds a synced log without the clean-shutdown flag.
    ///
    /// The directory is unlocked when the threads have ended, which a hung disk delays beyond this
    /// call.
    func close(isKilled: Bool, _ node: Node, now: Instant) {
        if isStarted {
            waitForDiskThreads(node, now: now)
            if !isKilled {
                if let state = announcedState(node) { persist(state, node, now: now) }
                writeCheckpoint(isClosed: !isHalted, node, now: now)
                waitForDiskThreads(node, now: now)
            }
        }
        let unlock: @Sendable () -> Void = { [backgroundThread, commitThread, wal, stateFile] in
            backgroundThread.stop()
            commitThread.stop()
            // The log owns the descriptors that the threads were using.
            withExtendedLifetime(wal) { stateFile.unlock() }
        }
        if !isHung || !WorkerThread.detach("disk-unlock", body: unlock) { unlock() }
    }
}

/// Group commit. Output is held until the state, the keyring and, with `--fsync always`, the
/// records that precede it are synced. During a commit the node continues to serve requests, and
/// the next commit covers all of them.
extension DiskWriter {
    /// Adds the state to the next commit, in place of any older one.
    func persist(_ state: PersistedNodeState, _ node: Node, now: Instant) {
        unwritten[.state] = DiskThread.Job.state(state, stateFile, joinIDFile)
        settings.latest = state.topology?.settings
        guard state.id != wal.owner else { return }
        // The node replaces a member, and does not serve yet. It must create no log file until the
        // new ID is durable, because a restart refuses the files of another ID.
        waitForDiskThreads(node, now: now)
        beginGroupCommit(node, now: now)
        waitForDiskThreads(node, now: now)
        wal.owner = state.id
    }

    func persist(_ keys: KeyringMaterial, in file: KeyringFile) {
        unwritten[.keyring] = DiskThread.Job.keyring(keys, file)
    }

    /// Returns the offset in a session's output (see `Connection.outputEnd`) up to which replies
    /// may be sent without waiting for an fsync. If there are replies beyond it, the session is
    /// queued for the next fsync.
    func durableOutputEnd(of session: ServerSession) -> UInt64 {
        let end = session.connection.outputEnd
        guard awaitsSync, dependsOnCommit(session) else {
            session.socket.durableEnd = end
            return .max
        }
        if session.socket.durableEnd < end, !session.socket.isAwaitingSync {
            session.socket.isAwaitingSync = true
            sessionsAwaitingSync.append(session)
        }
        return session.socket.durableEnd
    }

    /// Only peers and Swift clients rely on this node's votes and epoch. Other clients rely on its
    /// records, and on the settings and users that they have changed.
    private func dependsOnCommit(_ session: ServerSession) -> Bool {
        session.frontend == .rpc || wal.policy == .always || hasFailed
            || settings.durable != settings.latest
    }

    /// Whether the node has records or state that no reply may reveal before an fsync.
    var awaitsSync: Bool {
        commitJobs > 0 || !unwritten.isEmpty || hasFailed
            || (wal.policy == .always && wal.hasUnsynced)
    }

    /// Whether any replies are waiting for an fsync.
    var hasRepliesAwaitingSync: Bool { !sessionsAwaitingSync.isEmpty || !syncingSessions.isEmpty }

    /// Starts the next commit, unless one is in progress.
    func beginGroupCommit(_ node: Node, now: Instant) {
        guard commitJobs == 0, !sessionsAwaitingSync.isEmpty || !unwritten.isEmpty,
            write(node, now: now)
        else { return }
        beginCommit(node)
    }

    private func beginCommit(_ node: Node) {
        invariant(
            commitJobs == 0 && syncingSessions.isEmpty, rule: "D1", "one commit runs at a time")
        invariant(!node.store.hasUnpersisted, rule: "D1", "a commit covers all records so far")
        for session in sessionsAwaitingSync {
            session.socket.isAwaitingSync = false
            syncingSessions.append((session, session.connection.outputEnd))
        }
        sessionsAwaitingSync.removeAll(keepingCapacity: true)
        var jobs = Array(unwritten.values)
        unwritten = [:]
        settings.committing = settings.latest
        if wal.policy == .always, wal.hasUnsynced { jobs.append(.sync(wal.takeUnsyncedFiles())) }
        for job in jobs {
            let isQueued = commitThread.post(job)
            invariant(isQueued, rule: "D1", "the commit thread takes all \(jobs.count) jobs")
        }
        commitJobs = jobs.count
        if jobs.isEmpty { endCommit() }
    }

    /// Releases what has waited for the commit. The replies are sent in this loop iteration.
    private func endCommit() {
        if let job = heldCheckpoint.take() { post(job) }
        guard !hasFailed else { return }
        for (session, end) in syncingSessions {
            session.socket.durableEnd = max(session.socket.durableEnd, end)
            events.append(.released(session))
        }
        syncingSessions.removeAll(keepingCapacity: true)
    }
}
