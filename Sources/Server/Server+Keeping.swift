import GrepvineDistCore
import GrepvineEngine
import GrepvineStorage
import GrepvineTransport

/// Keeping records on the disk.
extension Server {
    /// How long acknowledged writes may wait for the disk with the policy `batch`.
    private static let syncInterval = Duration.milliseconds(10)
    /// A disk that takes longer is slow: with `batch` so much more may be lost.
    private static let longSync = Duration.seconds(1)
    /// How long freed segments wait for marks, so that many go together.
    private static let marksInterval = Duration.seconds(2)

    /// Before anything leaves: what was appended is written. When it cannot be, the node ends, and
    /// nobody hears of what was to be acknowledged.
    func keepRecords() -> Bool {
        guard let files = records else { return true }
        guard !hasDiskFailed else { return false }
        if let refusal = files.refusal, refusal.again > now.instant, nextRefusalNote <= now.instant
        {
            nextRefusalNote = now.instant + .seconds(60)
            note(
                LogEvent(
                    .error, "disk-refuses",
                    [
                        "reason": .text(refusal.reason),
                        "hint": "writes are refused until there is room; reads go on",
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

    /// Waits for the disk on the node's own thread.
    func syncNow(_ files: RecordFiles) -> Bool {
        do throws(StateError) {
            try files.sync()
            return true
        } catch {
            diskFailed(error)
            return false
        }
    }

    /// Nothing is written before the marks say that this start may lose something.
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
                    "hint": "this node ends, so that it acknowledges nothing that it could lose",
                ]))
        hasDiskFailed = true
        failure = error.description
        stopDeadline = now.instant
    }

    /// When something is to be done about the disk, unless something else happens before. While the
    /// disk is busy, its report comes first.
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
        // They may only speak of what is in the files. Answers that wait for the disk are not to
        // wait for the marks as well.
        guard keepRecords(), files.policy != .always || syncNow(files) else { return }
        let (marks, gone) = takeMarks(files, isClosed: false)
        let synced = files.takeUnsynced()
        let removed = gone.map { ($0, files.release($0)) }
        post(.marks(marks, after: synced, removing: removed))
    }

    func post(_ job: DiskThread.Job) { isDiskBusy = disk?.post(job) ?? false }

    private func takeMarks(
        _ files: RecordFiles, isClosed: Bool
    ) -> (marks: KeptMarks, freed: [UInt64]) {
        var (marks, freed) = node.takeMarks()
        marks.machineStart = RecordFiles.start
        marks.wasSynced = files.policy == .always
        marks.isClosed = isClosed
        return (marks, freed)
    }

    /// The node has ended in order: everything is on the disk, whatever the policy.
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
