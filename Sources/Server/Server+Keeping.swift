import GrepvineDistCore
import GrepvineEngine
import GrepvineStorage
import GrepvineTransport

/// Writes the write-ahead log (WAL) and schedules fsyncs and checkpoints.
extension Server {
    /// Interval between fsyncs with the `batch` policy.
    private static let syncInterval = Duration.milliseconds(10)
    /// An fsync that takes longer than this is logged as slow. With the `batch` policy it widens
    /// the window of writes that a power failure can lose.
    private static let longSync = Duration.seconds(1)
    /// Interval between routine checkpoints, so that one checkpoint lets many freed segments be
    /// deleted.
    private static let marksInterval = Duration.seconds(2)

    /// Writes appended records to the WAL. Must be called before any output is sent. On failure it
    /// returns false and stops the node, so that the unwritten records are never acknowledged.
    func keepRecords() -> Bool {
        guard let files = records else { return true }
        guard !hasDiskFailed else { return false }
        if let refusal = files.refusal, refusal.again > now.instant, nextRefusalNote <= now.instant
        {
            nextRefusalNote = now.instant + .seconds(60)
            note(
                LogEvent(
                    .error, "disk-full",
                    [
                        "reason": .text(refusal.reason),
                        "hint": .text("writes are rejected until disk space is freed; reads are"
                            + " still served"),
                    ]))
        }
        guard node.hasUnkept else { return true }
        do throws(StateError) {
            try files.write(&node)
            return true
        } catch {
            diskFailed(error)
            return false
        }
    }

    /// Syncs the WAL on the node's thread. Returns false and stops the node on failure.
    func syncNow(_ files: RecordFiles) -> Bool {
        do throws(StateError) {
            try files.sync()
            return true
        } catch {
            diskFailed(error)
            return false
        }
    }

    /// Writes the startup checkpoint before any request is served. It clears the clean-shutdown
    /// flag, so that a crash of this boot is detected.
    func openRecords() throws(StateError) {
        guard let files = records else { return }
        nextMarks = now.instant + Self.marksInterval
        try files.write(&node)
        try files.sync()
        let (marks, freed) = takeMarks(files, isClosed: false)
        _ = try DurableFile.replaceForCertain(
            files.directory, RecordFiles.marks,
            with: marks.encoded(checksum: RecordFiles.checksum), isSynced: true)
        for serial in freed { files.delete(serial) }
    }

    func countRecords() { node.context.metrics.disk = records?.metrics }

    private func diskFailed(_ error: StateError) {
        note(
            LogEvent(
                .error, "disk-failed",
                [
                    "reason": .text(error.description),
                    "hint": .text("the node is stopping, so that it does not acknowledge writes"
                        + " that it could lose"),
                ]))
        hasDiskFailed = true
        failure = error.description
        stopDeadline = now.instant
    }

    /// The time of the next fsync or checkpoint. There is none while the disk thread is busy,
    /// because its report wakes the loop.
    var nextDiskWork: Instant {
        guard let files = records, !isDiskBusy else { return .distantFuture }
        if node.needsMarks { return now.instant }
        let sync = files.policy == .batch && files.hasUnsynced ? nextSync : .distantFuture
        return min(sync, node.wantsMarks ? nextMarks : .distantFuture)
    }

    func tendDisk() {
        guard let files = records else { return }
        for report in takeDiskReports() {
            isDiskBusy = false
            switch report {
            case .synced(let time):
                files.noteSync(time)
                sendSynced()
                if time > Self.longSync {
                    node.context.warn("disk-slow", ["sync": .duration(time)])
                }
            case .keptMarks(let noted): node.marksWereKept(noted)
            case .failed(let error): diskFailed(error)
            }
        }
        guard !isDiskBusy, failure == nil else { return }
        files.closeFinished()
        if node.needsMarks || files.hasManyFinished
            || (node.wantsMarks && nextMarks <= now.instant)
        {
            keepMarks(files)
        } else if files.policy == .batch, files.hasUnsynced, nextSync <= now.instant {
            nextSync = now.instant + Self.syncInterval
            post(.sync(files.takeUnsynced()))
        }
    }

    private func takeDiskReports() -> [DiskThread.Report] {
        var reports: [DiskThread.Report] = []
        diskReports?.drain(into: &reports)
        return reports
    }

    private func keepMarks(_ files: RecordFiles) {
        nextMarks = now.instant + Self.marksInterval
        // A checkpoint may refer only to records that are already in the WAL. With the `always`
        // policy, sync first so that held replies do not also wait for the checkpoint.
        guard keepRecords(), files.policy != .always || syncNow(files) else { return }
        let (marks, gone) = takeMarks(files, isClosed: false)
        let synced = files.takeUnsynced()
        let removed = gone.map { ($0, files.release($0)) }
        post(.marks(marks, after: synced, removing: removed))
    }

    func post(_ job: DiskThread.Job) { isDiskBusy = disk?.post(job) ?? false }

    private func takeMarks(
        _ files: RecordFiles, isClosed: Bool
    ) -> (checkpoint: KeptMarks, freed: [UInt64]) {
        var (marks, freed) = node.takeMarks()
        marks.machineStart = RecordFiles.start
        marks.wasSynced = files.policy == .always
        marks.isClosed = isClosed
        return (marks, freed)
    }

    /// Syncs the WAL and writes the shutdown checkpoint, regardless of the fsync policy.
    func closeRecords() {
        guard let files = records else { return }
        do throws(StateError) {
            try files.write(&node)
            let (marks, gone) = takeMarks(files, isClosed: failure == nil)
            let removed = gone.map { ($0, files.release($0)) }
            _ = disk?.post(.marks(marks, after: files.takeUnsynced(), removing: removed))
        } catch {
            diskFailed(error)
        }
        disk?.stop()
        for case .failed(let error) in takeDiskReports() { diskFailed(error) }
    }
}
