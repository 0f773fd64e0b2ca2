import Glibc
import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineTransport

/// Writes the write-ahead log (WAL) and schedules fsyncs and checkpoints.
extension Server {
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

    /// Loads or creates the node's identity, with a boot epoch (the number of this run) above all
    /// previous ones. The persisted ID is used only if the node has joined a cluster; otherwise the
    /// ID is derived from the cluster and node names.
    static func loadState(
        from directory: String?, _ configuration: NodeConfiguration, now: MonotonicAndWallTime
    ) throws(DataDirectoryError) -> PersistedNodeState {
        let started = UInt64(max(1, now.wall.milliseconds))
        let persisted = try directory.flatMap(StateFile.read(in:))
        if let directory, let cluster = persisted?.topology?.cluster,
            cluster != configuration.cluster
        {
            throw DataDirectoryError(
                description: "\(directory) belongs to the cluster '\(cluster)', not"
                    + " '\(configuration.cluster)'; start with --cluster \(cluster) or with"
                    + " another directory")
        }
        var state =
            persisted?.topology == nil
            ? PersistedNodeState(
                id: .derived(cluster: configuration.cluster, name: configuration.name),
                bootEpoch: 0) : persisted!
        state.bootEpoch = max((persisted?.bootEpoch ?? 0) + 1, started)
        return state
    }

    /// Writes appended records to the WAL. Must be called before any output is sent. On failure it
    /// returns false and stops the node, so that the unwritten records are never acknowledged.
    func writeWAL() -> Bool {
        guard let wal = writeAheadLog else { return true }
        guard !hasDiskFailed else { return false }
        if let allocationFailure = wal.allocationFailure, allocationFailure.retryAt > now.instant,
            nextDiskFullLog <= now.instant
        {
            nextDiskFullLog = now.instant + .seconds(60)
            logEvent(
                LogEvent(
                    .error, "disk-full",
                    [
                        "reason": .text(allocationFailure.reason),
                        "hint": .text(
                            "writes that add data are rejected until disk space is freed; reads and"
                                + " removals are still served"),
                    ]))
        }
        guard node.replica.hasUnpersisted else { return true }
        do throws(DataDirectoryError) {
            try wal.write(&node)
            return true
        } catch {
            handleDiskFailure(error)
            return false
        }
    }

    /// Syncs the WAL on the node's thread. Returns false and stops the node on failure.
    func syncNow(_ wal: WriteAheadLog) -> Bool {
        do throws(DataDirectoryError) {
            try wal.sync()
            return true
        } catch {
            handleDiskFailure(error)
            return false
        }
    }

    /// Writes the startup checkpoint before any request is served. This clears the clean-shutdown
    /// flag on disk, so that the next start can tell if this run crashed. It cannot be postponed:
    /// under the previous checkpoint, the next start could discard the files of this run.
    func openWAL() throws(DataDirectoryError) {
        guard let wal = writeAheadLog else { return }
        nextCheckpoint = now.instant + Self.checkpointInterval
        do throws(DataDirectoryError) {
            try wal.write(&node)
            try wal.sync()
        } catch {
            wal.newFiles.invalidate()
            throw error
        }
        wal.checkpointReserve.fit(promises: node.replica.promises.checkpointBytes, mayGrow: true)
        let (checkpoint, freed) = makeCheckpoint(wal, isClosed: false)
        let deadline = SystemClock.now().instant + Self.startupSpaceTimeout
        repeat {
            wal.beginCheckpoint(checkpoint)
            do throws(DataDirectoryError) {
                try DiskThread.replaceCheckpoint(checkpoint, in: wal.directory)
                for serial in freed { wal.delete(serial) }
                try wal.newFiles.start()
                wal.endCheckpoint(isWritten: true, now: now.instant)
            } catch {
                wal.endCheckpoint(isWritten: false, now: now.instant)
                guard error.isOutOfSpace, SystemClock.now().instant < deadline else { throw error }
                usleep(100_000)
            }
        } while wal.checkpointRetry != nil
    }

    func updateDiskMetrics() {
        writeAheadLog?.recheckFreeSpace()
        node.context.metrics.disk = writeAheadLog?.metrics
    }

    func handleDiskFailure(_ error: DataDirectoryError) {
        logEvent(
            LogEvent(
                .error, "disk-failed",
                [
                    "reason": .text(error.description),
                    "hint": .text(
                        "the node is stopping, so that it does not acknowledge writes"
                            + " that it could lose"),
                ]))
        writeAheadLog?.newFiles.invalidate()
        hasDiskFailed = true
        failure = error.description
        stopDeadline = now.instant
    }

    /// When the next fsync or checkpoint is due. Nothing is due while the disk thread is busy,
    /// because that thread wakes the event loop when it finishes.
    var nextDiskWork: Instant {
        guard let wal = writeAheadLog, !isDiskBusy else { return .distantFuture }
        let sync = wal.policy == .batch && wal.hasUnsynced ? nextSync : .distantFuture
        if let retry = wal.checkpointRetry { return min(sync, retry) }
        if node.replica.needsCheckpoint(node.context) { return now.instant }
        return min(sync, nextRoutineCheckpoint(wal))
    }

    private func nextRoutineCheckpoint(_ wal: WriteAheadLog) -> Instant {
        if node.replica.wantsCheckpoint(node.context) { return nextCheckpoint }
        return wal.policy == .off && wal.hasUnsynced
            ? nextCheckpoint + Self.writebackDelay : .distantFuture
    }

    func runDiskMaintenance() {
        guard let wal = writeAheadLog else { return }
        handleDiskReports(wal)
        if wal.isReserveLow { reclaimDiskSpace(wal) }
        guard !isDiskBusy, failure == nil else { return }
        wal.closeSealedFiles()
        if isCheckpointDue(wal) {
            writeCheckpoint(wal)
        } else if wal.policy == .batch, wal.hasUnsynced, nextSync <= now.instant {
            nextSync = now.instant + Self.syncInterval
            post(.sync(wal.takeUnsyncedFiles()))
        }
    }

    private func isCheckpointDue(_ wal: WriteAheadLog) -> Bool {
        if let retry = wal.checkpointRetry { return retry <= now.instant }
        return node.replica.needsCheckpoint(node.context) || wal.hasTooManySealedFiles
            || wal.newFiles.isLong || nextRoutineCheckpoint(wal) <= now.instant
            || (wal.isOutOfSpace && node.replica.wantsCheckpoint(node.context))
    }

    /// Compacts a log file and deletes it before more requests are served. Otherwise a stream of
    /// removals could use up the reserve, and compaction would have no space to work in.
    private func reclaimDiskSpace(_ wal: WriteAheadLog) {
        waitForDiskThread(wal)
        guard failure == nil, wal.isReserveLow, wal.checkpointRetry == nil else { return }
        node.compactForLogSpace(minDeadBytes: 512 << 10)
        guard node.replica.wantsCheckpoint(node.context) else { return }
        wal.closeSealedFiles()
        writeCheckpoint(wal)
        waitForDiskThread(wal)
    }

    private func waitForDiskThread(_ wal: WriteAheadLog) {
        while isDiskBusy {
            usleep(100)
            handleDiskReports(wal)
        }
    }

    private func handleDiskReports(_ wal: WriteAheadLog) {
        for report in takeDiskReports() {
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
                wal.endCheckpoint(isWritten: restoreNewFileList(wal), now: now.instant)
                wal.recheckFreeSpace()
            case .checkpointPostponed(let error, let isComplete):
                postponeCheckpoint(wal, after: error, isComplete: isComplete)
            case .failed(let error): handleDiskFailure(error)
            }
        }
    }

    /// Schedules another checkpoint. The one on disk may claim a complete replica, so a replica
    /// that is not complete invalidates the list of new files, and recovers after a restart.
    private func postponeCheckpoint(
        _ wal: WriteAheadLog, after error: DataDirectoryError, isComplete: Bool
    ) {
        node.context.warn("checkpoint-postponed", ["reason": .text(error.description)])
        wal.endCheckpoint(isWritten: false, now: now.instant)
        guard !isComplete, wal.newFiles.isValid else { return }
        wal.newFiles.invalidate()
        do throws(DataDirectoryError) {
            try WriteAheadLog.sync(wal.directoryDescriptor, in: wal.directory)
        } catch {
            handleDiskFailure(error)
        }
    }

    /// Rewrites the list if `postponeCheckpoint` has invalidated it. Returns false on failure.
    private func restoreNewFileList(_ wal: WriteAheadLog) -> Bool {
        guard !wal.newFiles.isValid, !hasDiskFailed else { return true }
        do throws(DataDirectoryError) {
            try wal.newFiles.start()
        } catch {
            if !error.isOutOfSpace { handleDiskFailure(error) }
        }
        return wal.newFiles.isValid
    }

    private func takeDiskReports() -> [DiskThread.Report] {
        var reports: [DiskThread.Report] = []
        diskReports?.drain(into: &reports)
        return reports
    }

    private func writeCheckpoint(_ wal: WriteAheadLog) {
        nextCheckpoint = now.instant + Self.checkpointInterval
        // A checkpoint may refer only to records that are already in the WAL. With `--fsync
        // always`, sync first, so that replies waiting for an fsync do not also wait for the
        // checkpoint.
        guard writeWAL(), wal.policy != .always || syncNow(wal) else { return }
        post(checkpointJob(wal, isClosed: false))
    }

    private func checkpointJob(_ wal: WriteAheadLog, isClosed: Bool) -> DiskThread.Job {
        let (checkpoint, obsolete) = makeCheckpoint(wal, isClosed: isClosed)
        wal.checkpointReserve.fit(promises: node.replica.promises.checkpointBytes, mayGrow: false)
        wal.beginCheckpoint(checkpoint)
        // The obsolete files are synced too, because they remain if the checkpoint finds no space.
        let unsynced = wal.takeUnsyncedFiles()
        let removed = obsolete.map { ($0, wal.release($0)) }
        return .checkpoint(checkpoint, after: unsynced, removing: removed)
    }

    func post(_ job: DiskThread.Job) { isDiskBusy = diskThread?.post(job) ?? false }

    private func makeCheckpoint(
        _ wal: WriteAheadLog, isClosed: Bool
    ) -> (checkpoint: Checkpoint, freed: [UInt64]) {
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
    func closeWAL() {
        guard let wal = writeAheadLog else { return }
        if !isKilled, writeWAL() {
            _ = diskThread?.post(checkpointJob(wal, isClosed: failure == nil))
        }
        diskThread?.stop()
        for report in takeDiskReports() {
            switch report {
            case .synced: break
            case .checkpointWritten: wal.endCheckpoint(isWritten: true, now: now.instant)
            case .checkpointPostponed(let error, let isComplete):
                postponeCheckpoint(wal, after: error, isComplete: isComplete)
            case .failed(let error): handleDiskFailure(error)
            }
        }
    }
}
